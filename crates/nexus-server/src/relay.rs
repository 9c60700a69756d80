//! A listener that forwards its connections to be served elsewhere, for programs that embed a
//! cluster in which one member serves all zones. A node uses the [gateway](crate::gateway) instead.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use axum::BoxError;
use futures::future::{BoxFuture, ok};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use nexus_kernel::{Error, Result};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::Limits;
use crate::following::{self, Reader};
use crate::protocol::Protocol;
use crate::read_barrier::{as_member, reject_unhandled};
use crate::serve::{accept, builder};
use crate::tls::{self, Stream, Tls};
use crate::upstream::Upstream;

/// How long a connection that cannot be served is kept open to return the error. The client then
/// reconnects, and may succeed.
const REFUSED_FOR: Duration = Duration::from_millis(500);
const PIPE_BYTES: usize = 128 << 10;

/// Forwards connections to the server that handles them.
#[async_trait]
pub trait Relay: Send + Sync + 'static {
    /// Forwards a decrypted connection, or returns it with the reason for the failure.
    async fn pass_on(&self, connection: Box<dyn Stream>) -> Result<(), (Box<dyn Stream>, Error)>;

    /// Returns a future if this node should serve the reads of a new connection itself. The future
    /// completes when the node should stop serving them.
    async fn follows(&self) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Returns the reader that serves those reads, if one is open.
    fn reader(&self) -> Option<Reader> {
        None
    }
}

/// Accepts connections and forwards them until the future is dropped. Connections that were already
/// accepted continue.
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

/// Serves a connection as a follower. If forwarding to the leader fails, the client is made to
/// reconnect, which takes it to another node if it knows one.
async fn follow(
    client: Box<dyn Stream>,
    to: Arc<dyn Relay>,
    until: BoxFuture<'static, ()>,
    silence_max: Duration,
) -> Result<(), BoxError> {
    let (relay, refused) = (Arc::clone(&to), CancellationToken::new());
    let closes = refused.clone();
    let leader = Upstream::new(Box::new(move || {
        let (own, other) = tokio::io::duplex(PIPE_BYTES);
        let (relay, refused) = (Arc::clone(&relay), refused.clone());
        tokio::spawn(async move {
            if let Err((stream, why)) = relay.pass_on(Box::new(other)).await {
                refused.cancel();
                // The client gets an error even if this internal connection fails.
                drop(refuse(stream, why, silence_max).await);
            }
        });
        Box::pin(ok(Box::new(own) as Box<dyn Stream>))
    }));
    following::serve(client, to, leader, until, closes, silence_max).await
}

pub(crate) async fn refuse(
    stream: Box<dyn Stream>,
    why: Error,
    silence_max: Duration,
) -> Result<(), BoxError> {
    let why = Arc::new(why);
    let refuse = tower::service_fn(move |request: http::Request<_>| {
        ok::<_, Infallible>(as_member(reject_unhandled(
            Protocol::of_request(&request),
            &why,
        )))
    });
    let builder = builder(silence_max);
    let refusing = builder.serve_connection(TokioIo::new(stream), TowerToHyperService::new(refuse));
    tokio::time::timeout(REFUSED_FOR, refusing).await?
}
