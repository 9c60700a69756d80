//! The TLS handshake on the node's port.

use std::io;

pub(crate) use nexus_app::Tls;
use nexus_kernel::Error;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

/// The first byte of a client that speaks TLS (RFC 8446, section 5.1).
const HANDSHAKE: u8 = 22;

/// A connection, encrypted or not.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// Does the handshake, if the port has a certificate. The flag says that the connection is in the clear where it must not
/// be: its requests are told so, and nothing else.
pub(crate) async fn open(
    tls: Option<&Tls>,
    stream: TcpStream,
) -> io::Result<(Box<dyn Stream>, bool)> {
    let mut first = [0];
    if let Some(tls) = tls {
        stream.peek(&mut first).await?;
        if first == [HANDSHAKE] {
            let encrypted = Box::pin(TlsAcceptor::from(tls.config()).accept(stream)).await?;
            return Ok((Box::new(encrypted) as Box<dyn Stream>, false));
        }
    }
    Ok((Box::new(stream) as Box<dyn Stream>, tls.is_some()))
}

/// What a request in the clear is told.
pub(crate) fn required() -> Error {
    Error::invalid(
        "this node speaks TLS only; write https:// in its URL, and replace a key that has just crossed a network in the clear",
    )
}
