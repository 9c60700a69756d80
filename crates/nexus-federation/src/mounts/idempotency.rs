//! Gives a change the same identity in a mounted zone, whether or not it crossed to another node.
//!
//! A gRPC server identifies a request by the message that it receives, and not by the request that
//! the client sent. A retry after a zone has moved would therefore look like another request with the
//! same key. Between members, the key carries the request's identity too.

use nexus_dispatch::Caller;

/// Neither a hash nor the id that a client gives to a call without a key contains this.
const SEPARATOR: char = '/';

/// Replaces the key and the request with their hashes, so that both fit in one key.
pub(crate) fn shorten(caller: &mut Caller) {
    let hash = |bytes: &[u8]| blake3::hash(bytes).to_hex()[..32].to_owned();
    if let Some(change) = &mut caller.idempotency {
        change.key = hash(change.key.as_bytes());
        change.request = hash(&change.request).into_bytes();
    }
}

/// Appends the shortened request to the shortened key.
pub(crate) fn pack(caller: &mut Caller) {
    if let Some(change) = &mut caller.idempotency {
        change.key.push(SEPARATOR);
        change.key += &String::from_utf8_lossy(&change.request);
    }
}

/// Reverses [`pack`]. Any other key stays as it is.
pub(crate) fn unpack(caller: &mut Caller) {
    if let Some(change) = &mut caller.idempotency
        && let Some((key, request)) = change.key.split_once(SEPARATOR)
    {
        change.request = request.into();
        change.key.truncate(key.len());
    }
}
