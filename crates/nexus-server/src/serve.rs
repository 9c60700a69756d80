//! The accept loop: serves all protocols on a listener, with connection limits and graceful
//! shutdown.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::BoxError;
use futures::StreamExt;
use futures::future::{Either, ok};
use futures::stream::{self, BoxStream};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::server::graceful::{GracefulShutdown, Watcher};
use hyper_util::service::TowerToHyperService;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::fair_writes::FairWrites;
use crate::front::dispatch;
use crate::handshake_timeout::HandshakeTimeout;
use crate::protocol::Protocol;
use crate::request_body::complete_or_failing;
use crate::shared::Shared;
use crate::tls;
use crate::{App, Services};

/// How long a connection may be idle before TCP keepalive probes start.
const PROBE_EVERY: Duration = Duration::from_secs(30);
/// The interval between pings on an idle HTTP/2 connection.
const PING_EVERY: Duration = Duration::from_secs(30);
/// The maximum number of concurrent requests on one HTTP/2 connection.
pub(crate) const STREAMS_MAX: u32 = 1_000;
/// The HTTP/2 flow-control window, which is large enough to keep a fast link busy. A small memory
/// budget lowers it.
const WINDOW_BYTES: u32 = 4 << 20;
/// An upload that waits for memory fills its own window, and must not stall the uploads that it waits for.
const WINDOWS_PER_CONNECTION: u32 = 16;
/// The largest HTTP/2 frame that a client may send. The default of 16 KiB costs a system call each.
const FRAME_BYTES_MAX: u32 = 256 << 10;
/// The pause after `accept` fails, for example because too many files are open.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves `app` on `listener` until `shutdown` completes. It then stops accepting connections, ends
/// open-ended streams, and returns when the requests in flight have finished. Drop the future to
/// abort those requests too.
///
/// A failed connection is logged, and does not affect other connections.
pub async fn serve(listener: TcpListener, app: App, shutdown: impl Future<Output = ()>) {
    serve_with(listener, app, Services::default(), shutdown).await;
}

/// Like [`serve`], with additional services.
pub async fn serve_with(
    listener: TcpListener,
    app: App,
    services: Services,
    shutdown: impl Future<Output = ()>,
) {
    let accepted = stream::unfold(listener, async |listener| {
        Some((
            IncomingConnection::Accepted(accept(&listener).await),
            listener,
        ))
    });
    serve_all(accepted.boxed(), app, services, shutdown).await;
}

/// Like [`serve_with`], for connections that a [`relay`](crate::relay) has accepted.
pub async fn serve_relayed(
    connections: BoxStream<'static, Box<dyn tls::Stream>>,
    app: App,
    services: Services,
    shutdown: impl Future<Output = ()>,
) {
    let relayed = connections.map(IncomingConnection::Relayed);
    serve_all(relayed.boxed(), app, services, shutdown).await;
}

enum IncomingConnection {
    Accepted(TcpStream),
    Relayed(Box<dyn tls::Stream>),
}

async fn serve_all(
    mut arriving: BoxStream<'static, IncomingConnection>,
    app: App,
    services: Services,
    shutdown: impl Future<Output = ()>,
) {
    let closing = app.closing.clone();
    let silence_max = app.limits.silence_max;
    let permits = Arc::new(Semaphore::new(app.limits.connections_max));
    let shared = Shared::new(app, services);
    let port = Arc::new(Port {
        root: shared.clone(),
        builder: builder(silence_max),
    });
    let connections = GracefulShutdown::new();
    let cut_off = CancellationToken::new();
    let _when_dropped = cut_off.clone().drop_guard();
    shared.start(cut_off.clone());
    let forwarded = crate::replicas::serve(
        Clone::clone(&shared.common),
        shared.replicas(),
        builder(silence_max),
    );
    tokio::spawn(cut_off.clone().run_until_cancelled_owned(forwarded));
    tokio::pin!(shutdown);
    loop {
        let accepted = async {
            let permit = Arc::clone(&permits).acquire_owned().await;
            (
                permit.expect("the semaphore is never closed"),
                arriving.next().await,
            )
        };
        let (permit, stream) = tokio::select! {
            accepted = accepted => accepted,
            () = &mut shutdown => break,
        };
        let Some(stream) = stream else { break };
        let connection = Arc::clone(&port).serve(stream, connections.watcher());
        let cut_off = cut_off.clone();
        tokio::spawn(async move {
            if let Some(Err(error)) = cut_off.run_until_cancelled(connection).await {
                tracing::debug!(error, "a connection failed");
            }
            drop(permit);
        });
    }
    drop(arriving);
    closing.cancel();
    connections.shutdown().await;
    shared.stop().await;
}

/// The state shared by all connections.
struct Port {
    root: Shared,
    builder: Builder<TokioExecutor>,
}

impl Port {
    #[nexus_macros::compile_once]
    async fn serve(
        self: Arc<Self>,
        stream: IncomingConnection,
        watcher: Watcher,
    ) -> Result<(), BoxError> {
        let (app, tls) = (&self.root.app, self.root.services.tls.as_ref());
        let (stream, is_refused) = match stream {
            IncomingConnection::Accepted(stream) => tokio::select! {
                biased;
                opened = tokio::time::timeout(app.limits.silence_max, tls::open(tls, stream)) => opened??,
                () = app.closing.cancelled() => return Ok(()),
            },
            IncomingConnection::Relayed(stream) => (stream, false),
        };
        let root = self.root.clone();
        let service = tower::service_fn(move |request: http::Request<_>| match is_refused {
            true => Either::Left(ok(Protocol::of_request(&request).refuse(tls::required()))),
            false => Either::Right(dispatch(root.clone(), complete_or_failing(request), None)),
        });
        let stream = client_io(stream, app.limits.silence_max);
        let service = TowerToHyperService::new(service);
        let connection = self.builder.serve_connection_with_upgrades(stream, service);
        watcher.watch(connection.into_owned()).await
    }
}

pub(crate) fn builder(silence_max: Duration) -> Builder<TokioExecutor> {
    let affordable = nexus_resources::memory::budget().map_or(u64::MAX, |budget| budget >> 10);
    let window = affordable.min(WINDOW_BYTES.into()) as u32;
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(silence_max);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(PING_EVERY)
        .max_concurrent_streams(STREAMS_MAX)
        .max_frame_size(FRAME_BYTES_MAX)
        .initial_stream_window_size(window)
        .initial_connection_window_size(WINDOWS_PER_CONNECTION * window);
    builder
}

pub(crate) async fn accept(listener: &TcpListener) -> TcpStream {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                if let Err(error) = tune(&stream) {
                    tracing::debug!(%error, "could not set the socket options of a connection");
                }
                return stream;
            }
            Err(error) => {
                tracing::warn!(%error, "could not accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Disables Nagle's algorithm, and enables TCP keepalive to detect peers that have vanished.
fn tune(stream: &TcpStream) -> io::Result<()> {
    let probes = TcpKeepalive::new()
        .with_time(PROBE_EVERY)
        .with_interval(PROBE_EVERY / 3);
    SockRef::from(stream).set_tcp_keepalive(&probes)?;
    stream.set_nodelay(true)
}

/// Prepares a client's stream for hyper.
pub(crate) fn client_io<S>(
    stream: S,
    silence_max: Duration,
) -> TokioIo<HandshakeTimeout<FairWrites<S>>> {
    TokioIo::new(HandshakeTimeout::new(FairWrites(stream), silence_max))
}
