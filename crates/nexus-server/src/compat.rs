//! The released relay of whole connections, for programs that embed a cluster in which one member
//! serves all zones. A node does not use it: its [gateway](crate::gateway) forwards each request.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use axum::BoxError;
use futures::future::{BoxFuture, ok};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use hyper_util::service::TowerToHyperService;
use nexus_kernel::{Error, Result};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, Semaphore};
use tokio_util::sync::CancellationToken;

use crate::connection::{accept, builder, client_io, refuse};
use crate::following::Reader;
use crate::protocol::Protocol;
use crate::read_barrier::{as_member, reject_unhandled};
use crate::request_body::complete_or_failing;
use crate::request_class::RequestClass;
use crate::serve::{IncomingConnection, serve_all};
use crate::tls::{self, Stream, Tls};
use crate::upstream::Upstream;
use crate::{App, Limits, Services};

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

/// Like [`serve_with`](crate::serve_with), for connections that a [`relay`] has accepted.
pub async fn serve_relayed(
    connections: BoxStream<'static, Box<dyn Stream>>,
    app: App,
    services: Services,
    shutdown: impl Future<Output = ()>,
) {
    let relayed = connections.map(IncomingConnection::Relayed);
    serve_all(relayed.boxed(), app, services, shutdown).await;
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
    serve(client, to, leader, until, closes, silence_max).await
}

/// Serves a connection. It is shut down gracefully, so that the client reconnects, when `closes` is
/// cancelled or with the first request after `until` has completed.
async fn serve(
    client: Box<dyn Stream>,
    relay: Arc<dyn Relay>,
    leader: Upstream,
    until: BoxFuture<'static, ()>,
    closes: CancellationToken,
    silence_max: Duration,
) -> Result<(), BoxError> {
    let (leader, requested) = (Arc::new(leader), Arc::new(Notify::new()));
    // If an idle connection were closed, a request that is already on its way would be lost.
    let until = until.then({
        let requested = Arc::clone(&requested);
        |()| requested.notified_owned()
    });
    let service = tower::service_fn(move |request: http::Request<_>| {
        requested.notify_waiters();
        let (mut request, leader) = (complete_or_failing(request), Arc::clone(&leader));
        let class = RequestClass::of(&request);
        let reader = (class == RequestClass::Read)
            .then(|| relay.reader())
            .flatten();
        async move {
            if let Some(reader) = reader {
                match Box::pin(reader.answer(request)).await {
                    Ok(answer) => return Ok(answer),
                    Err(unanswered) => request = *unanswered,
                }
            }
            let (protocol, forwarded) = (
                Protocol::of_request(&request),
                leader.forward(request, class).await,
            );
            Ok::<_, Infallible>(
                forwarded.unwrap_or_else(|it| as_member(reject_unhandled(protocol, &it.1))),
            )
        }
    });
    let (builder, client) = (builder(silence_max), client_io(client, silence_max));
    let mut connection =
        pin!(builder.serve_connection_with_upgrades(client, TowerToHyperService::new(service)));
    tokio::select! {
        ended = connection.as_mut() => return ended,
        _ = closes.run_until_cancelled(until) => connection.as_mut().graceful_shutdown(),
    }
    connection.await
}
