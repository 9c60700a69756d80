//! Errors for failures to connect to NATS or to publish a message.

use std::error::Error as _;

use async_nats::jetstream::context::{PublishError, PublishErrorKind};
use async_nats::{ConnectError, ConnectErrorKind};
use nexus_kernel::Error;

use crate::config::Address;

fn failed(address: &Address, why: &'static str) -> Error {
    Error::unavailable(why)
        .with("server", &address.server)
        .with("subject", &address.subject)
}

pub(crate) fn silent(address: &Address) -> Error {
    let why = "the NATS request timed out; check that the server is running, and that the user may \
         publish to the subject and subscribe to _INBOX.>";
    failed(address, why)
}

pub(crate) fn no_stream(address: &Address) -> Error {
    let why = "no NATS stream stores this subject; start the server with --jetstream, and create a \
         stream with `nats stream add NAME --subjects SUBJECT --defaults`";
    failed(address, why)
}

pub(crate) fn not_connected(address: &Address, cause: ConnectError) -> Error {
    let why = match cause.kind() {
        ConnectErrorKind::Authentication | ConnectErrorKind::AuthorizationViolation => {
            "NATS rejected the credentials; check the user name and password, or the \
             token, in the URL"
        }
        ConnectErrorKind::Tls => {
            "the TLS connection to NATS failed; check that the server has TLS enabled and a \
             valid certificate"
        }
        _ => "cannot connect to NATS; check the URL and that the server is running",
    };
    failed(address, why).because(cause)
}

pub(crate) fn not_stored(address: &Address, cause: PublishError) -> Error {
    let error = match cause.kind() {
        PublishErrorKind::StreamNotFound => no_stream(address),
        PublishErrorKind::TimedOut => silent(address),
        PublishErrorKind::MaxPayloadExceeded => failed(
            address,
            "the message exceeds the NATS size limit; raise max_payload in the NATS \
             server's configuration",
        ),
        _ => failed(
            address,
            "NATS did not store the message; check the stream's limits and that the \
             server is running",
        ),
    };
    match cause.source() {
        Some(said) => error.with("cause", said),
        None => error,
    }
}
