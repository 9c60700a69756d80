//! Accepts and configures the HTTP connections of clients.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::BoxError;
use futures::future::ok;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use nexus_kernel::Error;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};

use crate::fair_writes::FairWrites;
use crate::handshake_timeout::HandshakeTimeout;
use crate::protocol::Protocol;
use crate::read_barrier::{as_member, reject_unhandled};
use crate::tls::Stream;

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
/// How long a connection that cannot be served is kept open to return the error. The client then
/// reconnects, and may succeed.
const REFUSED_FOR: Duration = Duration::from_millis(500);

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
