//! Why a broker did not store a message.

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
    let why = "NATS did not answer in time; check that it runs, and that the user may publish to \
               the subject and subscribe to _INBOX.>";
    failed(address, why)
}

pub(crate) fn no_stream(address: &Address) -> Error {
    let why = "no stream of NATS stores this subject; start the server with --jetstream, and make \
               one with `nats stream add NAME --subjects SUBJECT --defaults`";
    failed(address, why)
}

pub(crate) fn not_connected(address: &Address, cause: ConnectError) -> Error {
    let why = match cause.kind() {
        ConnectErrorKind::Authentication | ConnectErrorKind::AuthorizationViolation => {
            "NATS refuses the credentials; check the user and password, or the token, in the address"
        }
        ConnectErrorKind::Tls => "TLS with NATS fails; check that it has TLS, and its certificate",
        _ => "NATS cannot be reached; check its address, and that it runs",
    };
    failed(address, why).because(cause)
}

pub(crate) fn not_stored(address: &Address, cause: PublishError) -> Error {
    let error = match cause.kind() {
        PublishErrorKind::StreamNotFound => no_stream(address),
        PublishErrorKind::TimedOut => silent(address),
        PublishErrorKind::MaxPayloadExceeded => failed(
            address,
            "a message is larger than NATS takes; raise max_payload in its settings",
        ),
        _ => failed(
            address,
            "NATS did not store a message; check that it runs, and the limits of the stream",
        ),
    };
    match cause.source() {
        Some(said) => error.with("cause", said),
        None => error,
    }
}
