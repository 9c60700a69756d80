//! The row keys of the data that services store in a zone.

use bytes::Bytes;
use nexus_kernel::{KeyRange, Revision};
use nexus_service_api::Service;

use super::{Key, just_after};

fn of(tag: u8, service: Service, name: &str) -> Key {
    let key = Key::tag(tag, 11 + service.name.len() + name.len());
    key.bytes(&[service.secret.into()])
        .text(service.name)
        .zero()
        .text(name)
}

pub fn service_row(service: Service, name: &str) -> Bytes {
    of(b'r', service, name).done()
}

pub fn all_service_rows() -> KeyRange {
    KeyRange::prefix(&b"r"[..])
}

/// Returns the key prefix of a service row's superseded values. The stamp completes the key.
pub fn service_history(service: Service, name: &str) -> Bytes {
    of(b'R', service, name).zero().done()
}

pub fn service_history_after(service: Service, name: &str, after: Revision) -> KeyRange {
    let mut range = KeyRange::prefix(service_history(service, name));
    range.start = just_after(&range.start, after);
    range
}

/// Returns whether a row is a setting or belongs to a service that stores secrets.
pub fn is_secret(key: &[u8]) -> bool {
    matches!(key, [b's', ..] | [b'r' | b'R', 1, ..])
}
