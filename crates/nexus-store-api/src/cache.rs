//! The [`CacheStore`] trait: a best-effort cache with counters and publish/subscribe channels.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;

/// The maximum length in bytes of a cache key or a channel name.
pub const CACHE_KEY_BYTES_MAX: usize = 512;
/// The maximum size in bytes of a value or a message.
pub const CACHE_VALUE_BYTES_MAX: usize = 1 << 20;

/// The stream of messages from a channel. It ends only when the store is dropped.
pub type MessageStream = BoxStream<'static, Bytes>;

/// A store of expiring entries and notification channels. Nodes use it for shared counters and for
/// copies of data that is stored elsewhere.
///
/// **It is lossy.** Any entry can disappear at any time, and any message can be lost. Callers must
/// produce the same results without it, although perhaps more slowly. The zone is the source of
/// truth.
///
/// For that reason no method returns an error. A store that is unreachable, full or read-only
/// responds at once as if it had lost the entry, counts the failure in a metric, and recovers by
/// itself. No call waits longer than a fraction of a second.
///
/// A lost write leaves the previous entry in place, so **a value may be stale** for up to its time
/// to live. For example, a permission is never read from the cache unless its revision is part of
/// the cache key.
///
/// An entry whose key is longer than [`CACHE_KEY_BYTES_MAX`], or whose value is longer than
/// [`CACHE_VALUE_BYTES_MAX`], is discarded at once. The time to live counts from the last change,
/// in whole milliseconds, and is at least one millisecond.
///
/// # Cancel safety
///
/// If the future of a write is dropped, the write may or may not take effect.
#[async_trait]
pub trait CacheStore: Send + Sync + 'static {
    /// Returns the value of `key`, or `None` if the entry is absent or was lost.
    async fn get(&self, key: &str) -> Option<Bytes>;

    /// Stores `value` for up to `time_to_live`. Returns whether the write was confirmed.
    async fn set(&self, key: &str, value: Bytes, time_to_live: Duration) -> bool;

    /// Removes `key`. Returns whether the removal was confirmed.
    async fn delete(&self, key: &str) -> bool;

    /// Works like [`set`](Self::set) if the current value is `expected`, where `None` means no
    /// value. Of several callers that expect the same value, one receives `true`. After `false`,
    /// the write may or may not have taken effect. The store is lossy, so this cannot serve as a
    /// lock.
    async fn compare_and_set(
        &self,
        key: &str,
        expected: Option<&[u8]>,
        value: Bytes,
        time_to_live: Duration,
    ) -> bool;

    /// Adds to a counter, which starts at 0, and returns its new value, or `None` if the value is
    /// unknown. A counter is stored as a decimal number. The call changes nothing if the entry is
    /// not a counter or the sum would exceed `i64::MAX`.
    async fn add(&self, key: &str, amount: u64, time_to_live: Duration) -> Option<u64>;

    /// Sends a message to all subscribers of `channel`, on every node.
    async fn publish(&self, channel: &str, message: Bytes);

    /// Subscribes to the messages that are published on `channel` after this call returns. A slow
    /// subscriber misses messages.
    async fn subscribe(&self, channel: &str) -> MessageStream;
}

/// Returns whether a key and a value are within the size limits of a cache store.
#[must_use]
pub fn cache_fits(key: &str, value: &[u8]) -> bool {
    key.len() <= CACHE_KEY_BYTES_MAX && value.len() <= CACHE_VALUE_BYTES_MAX
}

/// Converts a time to live to milliseconds, clamped between one millisecond and one year.
#[must_use]
pub fn lifetime_ms(time_to_live: Duration) -> u64 {
    const YEAR_MS: u64 = 365 * 24 * 60 * 60 * 1000;
    let millis = u64::try_from(time_to_live.as_millis()).unwrap_or(YEAR_MS);
    millis.clamp(1, YEAR_MS)
}
