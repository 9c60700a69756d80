//! A port whose connections are served elsewhere, as on a node that does not lead its cluster.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use axum::BoxError;
use futures::FutureExt;
use futures::future::{BoxFuture, ok, select};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use nexus_kernel::{Error, Result};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::Limits;
use crate::door::Door;
use crate::following::{self, Reader, Upstream};
use crate::gate::{as_member, turn_away};
use crate::serve::{accept, builder};
use crate::tls::{self, Stream, Tls};

/// How long a connection is told why it is not served. Its client then makes another, which may be.
const REFUSED_FOR: Duration = Duration::from_millis(500);

/// Takes connections to where they are served.
#[async_trait]
pub trait Relay: Send + Sync + 'static {
    /// Hands a connection on, decrypted, or gives it back with the reason.
    async fn pass_on(&self, connection: Box<dyn Stream>) -> Result<(), (Box<dyn Stream>, Error)>;

    /// If this node is to answer the reads of a new connection itself: what is ready when it no longer is.
    async fn follows(&self) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// What answers them, if anything is open for that.
    fn reader(&self) -> Option<Reader> {
        None
    }
}

/// Accepts connections and hands them on, until it is dropped. Those that it has accepted go on.
pub async fn relay(
    listener: TcpListener,
    tls: Option<Tls>,
    limits: Limits,
    to: Arc<dyn Relay>,
) -> Infallible {
    let (permits, silence_max) = (
        Arc::new(Semaphore::new(limits.connections_max)),
        limits.silence_max,
    );
    loop {
        let permit = Arc::clone(&permits).acquire_owned().await;
        let (stream, tls, to) = (accept(&listener).await, tls.clone(), Arc::clone(&to));
        tokio::spawn(async move {
            if let Err(error) = Box::pin(take(stream, tls, silence_max, to)).await {
                tracing::debug!(%error, "a connection failed");
            }
            drop(permit);
        });
    }
}

async fn take(
    stream: TcpStream,
    tls: Option<Tls>,
    silence_max: Duration,
    to: Arc<dyn Relay>,
) -> Result<(), BoxError> {
    let opening = tls::open(tls.as_ref(), stream);
    let (stream, is_refused) = tokio::time::timeout(silence_max, opening).await??;
    if is_refused {
        return refuse(stream, tls::required(), silence_max).await;
    }
    match to.follows().await {
        Some(until) => follow(stream, to, until, silence_max).await,
        None => match to.pass_on(stream).await {
            Ok(()) => Ok(()),
            Err((stream, why)) => refuse(stream, why, silence_max).await,
        },
    }
}

/// A client that is refused is asked to connect anew, which brings it to another node if it knows any.
async fn follow(
    client: Box<dyn Stream>,
    to: Arc<dyn Relay>,
    until: BoxFuture<'static, ()>,
    silence_max: Duration,
) -> Result<(), BoxError> {
    let (relay, refused) = (Arc::clone(&to), CancellationToken::new());
    let until = select(until, Box::pin(refused.clone().cancelled_owned()))
        .map(drop)
        .boxed();
    let leader = Upstream::new(move |stream| {
        let (relay, refused) = (Arc::clone(&relay), refused.clone());
        tokio::spawn(async move {
            if let Err((stream, why)) = relay.pass_on(stream).await {
                refused.cancel();
                // The client is told whatever becomes of this connection.
                drop(refuse(stream, why, silence_max).await);
            }
        });
    });
    following::serve(client, move || to.reader(), leader, until, silence_max).await
}

async fn refuse(
    stream: Box<dyn Stream>,
    why: Error,
    silence_max: Duration,
) -> Result<(), BoxError> {
    let why = Arc::new(why);
    let refuse = tower::service_fn(move |request: http::Request<_>| {
        ok::<_, Infallible>(as_member(turn_away(Door::of(request.uri().path()), &why)))
    });
    let builder = builder(silence_max);
    let refusing = builder.serve_connection(TokioIo::new(stream), TowerToHyperService::new(refuse));
    tokio::time::timeout(REFUSED_FOR, refusing).await?
}
