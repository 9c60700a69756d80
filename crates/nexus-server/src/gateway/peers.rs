//! The outgoing connections to other members.
//!
//! One connection to each member carries the calls, and is pinged. When it ends, so do the tunnels
//! of forwarded requests to that member, because a hung member would keep their clients waiting.

use std::collections::HashMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use async_trait::async_trait;
use axum::body::{Body, to_bytes};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::OptionFuture;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use nexus_app::member::Link;
use nexus_kernel::{Error, Kind, Result};
use nexus_placement::{NodeId, shown};
use nexus_service_api::Principal;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf, duplex};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use super::requests::{CALL_BYTES_MAX, CALL_PATH};
use super::{Gateway, Lane};
use crate::tls::Stream;

const PING_EVERY: Duration = Duration::from_secs(1);
const PING_WITHIN: Duration = Duration::from_secs(3);
/// How long tunnels outlast their member, so that its last responses arrive.
const GRACE: Duration = Duration::from_millis(500);
const PIPE_BYTES: usize = 256 << 10;

#[derive(Default)]
pub(super) struct Peers(parking_lot::Mutex<HashMap<NodeId, Arc<Mutex<Slot>>>>);

#[derive(Default)]
struct Slot {
    peer: Option<Peer>,
    /// When connecting last failed. Callers that waited for that attempt do not repeat it.
    failed_at: Option<Instant>,
}

#[derive(Clone)]
struct Peer {
    /// `None` for a member of an older version, which takes no calls.
    calls: Option<SendRequest<Body>>,
    gone: CancellationToken,
}

fn unreachable(node: NodeId) -> Error {
    Error::unavailable(
        "the node that leads the zone cannot be reached; retry, and see `nexus zones placement`",
    )
    .with("node", shown(node))
}

impl Gateway {
    async fn peer(self: &Arc<Self>, node: NodeId) -> Result<Peer> {
        let (asked, slot) = (
            Instant::now(),
            Arc::clone(self.peers.0.lock().entry(node).or_default()),
        );
        let mut slot = slot.lock().await;
        let is_open = |it: &Peer| {
            !it.gone.is_cancelled() && !it.calls.as_ref().is_some_and(SendRequest::is_closed)
        };
        match slot.peer.clone().filter(is_open) {
            Some(peer) => Ok(peer),
            None if slot.failed_at > Some(asked) => Err(unreachable(node)),
            None => {
                let dialed = self.dial(node).await;
                (slot.peer, slot.failed_at) = (
                    dialed.as_ref().ok().cloned(),
                    dialed.is_err().then(Instant::now),
                );
                dialed
            }
        }
    }

    #[nexus_macros::compile_once]
    async fn dial(self: &Arc<Self>, node: NodeId) -> Result<Peer> {
        let (calls, lasting) = match self.transport.connect(node, Lane::Members).await {
            Ok(stream) => {
                let (calls, connection) = Builder::new(TokioExecutor::new())
                    .timer(TokioTimer::new())
                    .keep_alive_interval(PING_EVERY)
                    .keep_alive_timeout(PING_WITHIN)
                    .max_local_error_reset_streams(None)
                    .keep_alive_while_idle(true)
                    .handshake(TokioIo::new(stream))
                    .await
                    .map_err(|why| unreachable(node).because(why))?;
                (Some(calls), connection.map(drop).boxed())
            }
            // An older version serves clients only while it leads the root zone.
            Err(error) if error.kind() == Kind::Unsupported => {
                let cluster = Arc::clone(&self.member.cluster);
                let leading = async move {
                    while cluster.leader() == Some(node) {
                        sleep(GRACE / 5).await;
                    }
                };
                (None, leading.boxed())
            }
            Err(error) if error.fact("refused").is_some() => {
                return Err(unreachable(node).with("refused", true));
            }
            Err(error) => return Err(unreachable(node).with("cause", error)),
        };
        let gone = CancellationToken::new();
        let (guard, this) = (
            gone.clone().drop_guard(),
            calls.is_some().then(|| Arc::clone(self)),
        );
        self.spawn(Box::pin(async move {
            lasting.await;
            // A rotation of keys ends the connection to a member that is still there.
            let again = OptionFuture::from(this.as_ref().map(|it| timeout(GRACE, it.peer(node))));
            if let (Some(Ok(Ok(peer))), ()) = tokio::join!(again, sleep(GRACE)) {
                peer.gone.cancelled().await;
            }
            drop(guard);
            Ok(())
        }));
        Ok(Peer { calls, gone })
    }

    /// Opens a connection for forwarded requests.
    pub(super) async fn tunnel(
        self: Arc<Self>,
        node: NodeId,
        lane: Lane,
    ) -> Result<Box<dyn Stream>> {
        let gone = Box::pin(self.peer(node).await?.gone.child_token().cancelled_owned());
        let stream = self.transport.connect(node, lane).await;
        let stream = stream.map_err(|why| unreachable(node).because(why))?;
        Ok(Box::new(Tunnel { stream, gone }))
    }
}

#[async_trait]
impl Link for Gateway {
    async fn call(self: Arc<Self>, node: NodeId, message: Bytes) -> Result<Bytes> {
        let old = || {
            Error::unsupported("the node runs an older version; upgrade it")
                .with("node", shown(node))
        };
        let mut calls = self.peer(node).await?.calls.ok_or_else(old)?;
        let request = http::Request::post(format!("http://member{CALL_PATH}")).body(message.into());
        let lost = || unreachable(node).outcome_unknown();
        match calls.send_request(request.expect("the URL is valid")).await {
            Ok(answer) if answer.status().is_success() => {
                to_bytes(Body::new(answer.into_body()), CALL_BYTES_MAX)
                    .await
                    .map_err(|why| lost().because(why))
            }
            Ok(answer) => Err(unreachable(node).with("status", answer.status())),
            Err(why) => Err(lost().because(why)),
        }
    }

    fn connect(self: Arc<Self>) -> DuplexStream {
        let (client, server) = duplex(PIPE_BYTES);
        self.spawn(
            Arc::clone(&self)
                .serve_connection(Box::new(server), Some(Lane::Members))
                .boxed(),
        );
        client
    }

    async fn authenticate_in_replica(&self, secret: &str) -> Option<Principal> {
        let root = self.readers.reader(true)?.root;
        root.services.gate.as_ref()?.pass().await.ok()?;
        root.authenticate(secret).await.ok()
    }
}

/// A connection that fails once its member is gone.
///
/// Write errors are ignored. The member may respond and close while a request is still being sent,
/// and that response must be read; if there is none, reading fails.
struct Tunnel {
    stream: Box<dyn Stream>,
    gone: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl Tunnel {
    fn unless_gone<T>(
        &mut self,
        polled: Poll<io::Result<T>>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<T>> {
        match polled {
            Poll::Pending => self
                .gone
                .poll_unpin(context)
                .map(|()| Err(io::ErrorKind::TimedOut.into())),
            ready => ready,
        }
    }
}

impl AsyncRead for Tunnel {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_read(context, buffer);
        self.unless_gone(polled, context)
    }
}

impl AsyncWrite for Tunnel {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.unless_gone(polled.map(|written| written.or(Ok(bytes.len()))), context)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_flush(context);
        self.unless_gone(polled.map(|_| Ok(())), context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_shutdown(context);
        self.unless_gone(polled, context)
    }
}
