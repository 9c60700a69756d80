//! A port whose connections are served elsewhere, as on a node that does not lead its cluster.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use axum::response::Response;
use futures::future::ok;
use http::HeaderValue;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::RETRY_AFTER_MS;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

use crate::app::Limits;
use crate::door::Door;
use crate::serve::{accept, builder};
use crate::tls::{self, Stream, Tls};

/// How long a connection is told why it is not served. Its client then makes another, which may be.
const REFUSED_FOR: Duration = Duration::from_millis(500);

/// Asked before each request, by a node whose memory of the zone holds only while no other node has taken over.
#[async_trait]
pub trait Gate: Send + Sync + 'static {
    /// Whether a request that has arrived by now may be answered.
    async fn pass(&self) -> Result<()>;
}

/// Marks the answers of a cluster's member. A client that finds it knows that a change may be sent again.
const MEMBER: &str = "x-nexus-cluster";

pub(crate) fn as_member(mut response: Response) -> Response {
    response
        .headers_mut()
        .insert(MEMBER, HeaderValue::from_static("member"));
    response
}

/// For a request that has come to no door, and so may be sent again whatever it is.
pub(crate) fn turn_away(path: &str, why: &Error) -> Response {
    let error = Error::new(why.kind(), why.message().to_owned());
    Door::of(path).refuse(match why.kind() {
        Kind::Unavailable => error.with(RETRY_AFTER_MS, 100),
        _ => error,
    })
}

/// Takes connections to where they are served.
#[async_trait]
pub trait Relay: Send + Sync + 'static {
    /// Hands a connection on, decrypted, or gives it back with the reason.
    async fn pass_on(&self, connection: Box<dyn Stream>) -> Result<(), (Box<dyn Stream>, Error)>;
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
            if let Err(error) = pass_on(stream, tls, silence_max, to).await {
                tracing::debug!(%error, "a connection failed");
            }
            drop(permit);
        });
    }
}

async fn pass_on(
    stream: TcpStream,
    tls: Option<Tls>,
    silence_max: Duration,
    to: Arc<dyn Relay>,
) -> std::io::Result<()> {
    let opened = tokio::time::timeout(silence_max, tls::open(tls.as_ref(), stream)).await??;
    let passed = match opened.is_refused {
        true => Err((opened.stream, tls::required())),
        false => to.pass_on(opened.stream).await,
    };
    let Err((stream, why)) = passed else {
        return Ok(());
    };
    let why = Arc::new(why);
    let refuse = tower::service_fn(move |request: http::Request<_>| {
        ok::<_, Infallible>(as_member(turn_away(request.uri().path(), &why)))
    });
    let builder = builder(silence_max);
    let refusing = builder.serve_connection(TokioIo::new(stream), TowerToHyperService::new(refuse));
    tokio::time::timeout(REFUSED_FOR, refusing)
        .await?
        .map_err(std::io::Error::other)
}
