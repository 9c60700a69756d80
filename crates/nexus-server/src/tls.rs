//! The TLS handshake on the node's port.

use std::io;

pub(crate) use nexus_app::Tls;
use nexus_kernel::Error;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

/// The first byte that a TLS client sends (RFC 8446, section 5.1).
const HANDSHAKE: u8 = 22;

/// A connection, which may or may not be encrypted.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// Performs the TLS handshake if the port has a certificate. The returned flag is true if the
/// client connected in plain text although TLS is required; every request on such a connection must
/// be rejected with [`required`].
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

/// Returns the error for a plain-text request to a TLS port.
pub(crate) fn required() -> Error {
    Error::invalid(
        "this node accepts TLS only; use https:// in its URL, and replace any key that \
         was just sent over a network unencrypted",
    )
}
