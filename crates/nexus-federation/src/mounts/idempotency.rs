//! Gives a change the same identity in a mounted zone, whether or not it crossed to another node.
//!
//! A gRPC server identifies a request by the message that it receives, and not by the request that
//! the client sent. A retry after a zone has moved would therefore look like another request with the
//! same key. Between members, the key carries the request's identity too.

use nexus_api::Retry;
use nexus_dispatch::Caller;
use nexus_kernel::Result;
use nexus_macros::compile_once;

use crate::site::Site;

/// Neither a hash nor the id that a client gives to a call without a key contains this.
const SEPARATOR: char = '/';

#[compile_once]
impl Site {
    /// Returns whether a request repeats one that this zone applied before a split. The zone must then
    /// answer from its receipt, wherever the paths lead now.
    pub(crate) async fn repeats_across_split(&self, caller: &Caller, retry: Retry) -> Result<bool> {
        let is_keyed = retry == Retry::WithKey && caller.via.is_empty();
        let Some(change) = caller.idempotency.as_ref().filter(|_| is_keyed) else {
            return Ok(false);
        };
        let files = self.state.files(&caller.context);
        let Some(used) = files.idempotency_key_used_at(&change.key).await? else {
            return Ok(false);
        };
        let mounts = self.state.mounts.all();
        let mut splits = mounts.values().filter_map(|mount| mount.split);
        Ok(splits.any(|split| used.0 <= split.revision))
    }
}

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
