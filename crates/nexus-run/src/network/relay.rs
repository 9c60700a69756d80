//! Copies the bytes of a connection, and reads the name of the host that its first bytes ask for.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::{Shutdown, sockopt};
use rustix::pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice};
use rustls::server::Acceptor;
use tokio::io::Interest;
use tokio::net::TcpStream;

/// The size of the pipe that a connection gets once it has filled a default one.
const PIPE_BYTES: usize = 1 << 20;
const DEFAULT_PIPE_BYTES: usize = 64 << 10;
const GREETING_BYTES_MAX: usize = 64 << 10;
/// How long the rest of a greeting is waited for on a port that may use another protocol.
const GREETING_WITHIN: Duration = Duration::from_millis(250);
pub(super) const TLS_HANDSHAKE: u8 = 0x16;

/// Makes the connection end with a reset when it is dropped, so that its program sees a failure.
pub(super) fn reset(stream: &TcpStream) {
    // Otherwise the connection ends normally, which is only less clear.
    let _ = sockopt::set_socket_linger(stream, Some(Duration::ZERO));
}

/// Makes the kernel notice a peer that is gone, which would otherwise keep a connection for ever.
pub(super) fn keep_alive(stream: &TcpStream) -> io::Result<()> {
    sockopt::set_tcp_keepidle(stream, Duration::from_secs(60))?;
    Ok(sockopt::set_socket_keepalive(stream, true)?)
}

/// Copies bytes inside the kernel until `from` ends, and then ends `to`.
pub(super) async fn pump(from: &TcpStream, to: &TcpStream, count: &AtomicU64) -> io::Result<()> {
    from.readable().await?;
    let (outlet, inlet) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
    let (flags, mut is_large) = (SpliceFlags::MOVE | SpliceFlags::NONBLOCK, false);
    loop {
        let fill = || match splice(from, None, &inlet, None, PIPE_BYTES, flags) {
            // `splice` stops at TCP's urgent mark, and only an ordinary read gets past it.
            Ok(0) | Err(Errno::AGAIN) => {
                let mut bytes = [0; 512];
                let length = rustix::io::read(from, &mut bytes)?;
                Ok(rustix::io::write(&inlet, &bytes[..length])?)
            }
            moved => Ok(moved?),
        };
        let mut left = from.async_io(Interest::READABLE, fill).await?;
        if left == 0 {
            return Ok(rustix::net::shutdown(to, Shutdown::Write)?);
        }
        count.fetch_add(left as u64, Ordering::Relaxed);
        if left >= DEFAULT_PIPE_BYTES / 2 && !std::mem::replace(&mut is_large, true) {
            // A user may have only so many large pipes, and a small one works too.
            let _ = fcntl_setpipe_size(&inlet, PIPE_BYTES);
        }
        while left > 0 {
            left -= to
                .async_io(Interest::WRITABLE, || {
                    Ok(splice(&outlet, None, to, None, left, flags)?)
                })
                .await?;
        }
    }
}

pub(super) async fn write_all(to: &TcpStream, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        let send = || {
            Ok(rustix::net::send(
                to,
                bytes,
                rustix::net::SendFlags::NOSIGNAL,
            )?)
        };
        let sent = to.async_io(Interest::WRITABLE, send).await?;
        bytes = &bytes[sent..];
    }
    Ok(())
}

/// What the first bytes of a connection say.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Greeting {
    Incomplete,
    /// They are not a well-formed TLS handshake or HTTP request.
    Other,
    /// The hosts that they name.
    Names(Vec<String>),
}

/// Reads the first bytes that a program sends. With `is_web`, they must be TLS or HTTP, so the rest of
/// them is waited for without a limit.
pub(super) async fn read_greeting(
    from: &TcpStream,
    is_web: bool,
) -> io::Result<(Vec<u8>, Greeting)> {
    let mut bytes = Vec::with_capacity(4096);
    loop {
        let is_patient = is_web || bytes.is_empty();
        let read = from.async_io(Interest::READABLE, || {
            bytes.reserve(4096);
            Ok(rustix::io::read(
                from,
                rustix::buffer::spare_capacity(&mut bytes),
            )?)
        });
        let length = match is_patient {
            true => read.await?,
            false => tokio::time::timeout(GREETING_WITHIN, read)
                .await
                .unwrap_or(Ok(0))?,
        };
        let greeting = parse(&bytes);
        if greeting != Greeting::Incomplete || length == 0 || bytes.len() >= GREETING_BYTES_MAX {
            return Ok((bytes, greeting));
        }
    }
}

fn parse(mut bytes: &[u8]) -> Greeting {
    if bytes.first() == Some(&TLS_HANDSHAKE) {
        let mut acceptor = Acceptor::default();
        while !bytes.is_empty() && acceptor.read_tls(&mut bytes).is_ok() {
            match acceptor.accept() {
                Ok(Some(hello)) => {
                    return Greeting::Names(Vec::from_iter(
                        hello.client_hello().server_name().map(str::to_owned),
                    ));
                }
                Ok(None) => {}
                Err(_) => return Greeting::Other,
            }
        }
        return Greeting::Incomplete;
    }
    let mut headers = [httparse::EMPTY_HEADER; 128];
    let mut request = httparse::Request::new(&mut headers);
    match request.parse(bytes) {
        Ok(httparse::Status::Partial) => Greeting::Incomplete,
        Err(_) => Greeting::Other,
        Ok(httparse::Status::Complete(_)) => {
            let hosts = request
                .headers
                .iter()
                .filter(|header| header.name.eq_ignore_ascii_case("host"));
            let hosts = hosts.map(|header| String::from_utf8_lossy(header.value).into_owned());
            let target = request
                .path
                .and_then(|path| Some(path.parse::<hyper::Uri>().ok()?.host()?.to_owned()));
            Greeting::Names(
                hosts
                    .chain(
                        target.filter(|_| {
                            request.method != Some("OPTIONS") || request.path != Some("*")
                        }),
                    )
                    .collect(),
            )
        }
    }
}
