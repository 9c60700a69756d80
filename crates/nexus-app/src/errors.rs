//! The errors that several modules return.

use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::RETRY_AFTER_MS;

pub(crate) fn offered<T>(service: Option<T>, otherwise: &'static str) -> Result<T> {
    service.ok_or_else(|| Error::unsupported(otherwise))
}

pub(crate) fn stopping() -> Error {
    Error::unavailable("the node is stopping, or passing the zone to another; retry the request")
}

/// Returns an error for a request that has not begun, and can therefore be sent again.
pub(crate) fn turned_away(message: &'static str) -> Error {
    Error::unavailable(message).with(RETRY_AFTER_MS, 100)
}

pub(crate) fn is_turned_away(error: &Error) -> bool {
    error.kind() == Kind::Unavailable && error.fact(RETRY_AFTER_MS).is_some()
}

pub(crate) fn moving() -> Error {
    turned_away("the zone is passing to another node; retry the request")
}

/// Returns an error without its facts, for a call that another request made.
pub(crate) fn in_zone(name: &str, error: &Error) -> Error {
    Error::new(error.kind(), error.message().to_owned()).with("zone", name)
}
