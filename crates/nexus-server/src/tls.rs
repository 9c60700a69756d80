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

/// A connection that HTTP can begin on.
pub(crate) struct Opened {
    pub(crate) stream: Box<dyn Stream>,
    /// It is in the clear where it must not be: its requests are told so, and nothing else.
    pub(crate) is_refused: bool,
}

/// Does the handshake, if the port has a certificate.
pub(crate) async fn open(tls: Option<&Tls>, stream: TcpStream) -> io::Result<Opened> {
    let mut first = [0];
    if let Some(tls) = tls {
        stream.peek(&mut first).await?;
        if first == [HANDSHAKE] {
            return Ok(Opened {
                stream: Box::new(Box::pin(TlsAcceptor::from(tls.config()).accept(stream)).await?),
                is_refused: false,
            });
        }
    }
    Ok(Opened {
        stream: Box::new(stream),
        is_refused: tls.is_some(),
    })
}

/// What a request in the clear is told.
pub(crate) fn required() -> Error {
    Error::invalid(
        "this node speaks TLS only; write https:// in its URL, and replace a key that has just crossed a network in the clear",
    )
}
