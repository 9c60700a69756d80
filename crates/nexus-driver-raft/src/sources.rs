//! Fetches snapshots and blobs of a zone from other members, with timeouts and a rate limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use nexus_kernel::{Error, Result};
use tokio::time::{Instant, sleep_until, timeout};

use crate::config::{BACKGROUND_BYTES_PER_SECOND, FETCH_STEP_MAX};
use crate::disk::Disk;
use crate::network::{Network, SnapshotParts};
use crate::wire::Member;

pub(crate) struct Sources {
    pub(crate) network: Arc<dyn Network>,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) zone: Arc<str>,
    /// The members, in the order in which they are tried.
    pub(crate) members: Vec<Member>,
}

impl Sources {
    /// Fetches a snapshot from the first member, whose list of blobs is authoritative.
    pub(crate) async fn snapshot(&self) -> Result<SnapshotParts> {
        let first = self.members.first().ok_or_else(incomplete_transfer)?;
        in_time(self.network.snapshot(first, &self.zone)).await
    }

    /// Fetches a blob from the first member, or returns `None` if that member does not have it. If
    /// the request fails or the copy is damaged, the other members are tried. If none has an intact
    /// copy, the first member's result is returned.
    pub(crate) async fn blob(&self, key: &str) -> Result<Option<Bytes>> {
        let (first, others) = self.members.split_first().ok_or_else(incomplete_transfer)?;
        match in_time(self.network.blob(first, &self.zone, key)).await {
            Ok(data)
                if data
                    .as_ref()
                    .is_none_or(|data| self.disk.is_intact(key, data)) =>
            {
                Ok(data)
            }
            theirs => self
                .intact_among(others, key)
                .await
                .map_or(theirs, |data| Ok(Some(data))),
        }
    }

    /// Fetches a blob from the first member that has an intact copy.
    pub(crate) async fn intact_blob(&self, key: &str) -> Option<Bytes> {
        self.intact_among(&self.members, key).await
    }

    async fn intact_among(&self, members: &[Member], key: &str) -> Option<Bytes> {
        for member in members {
            match in_time(self.network.blob(member, &self.zone, key)).await {
                Ok(Some(data)) if self.disk.is_intact(key, &data) => return Some(data),
                Ok(_) => {}
                Err(error) => {
                    tracing::warn!(
                        ?error,
                        key,
                        node = member.address,
                        "could not fetch a blob from another member"
                    );
                }
            }
        }
        None
    }
}

/// A rate limiter that keeps background work from saturating the disk.
pub(crate) struct RateLimiter {
    begun: Instant,
    bytes: AtomicU64,
}

impl RateLimiter {
    pub(crate) fn new() -> Self {
        Self {
            begun: Instant::now(),
            bytes: AtomicU64::new(0),
        }
    }

    pub(crate) async fn after(&self, bytes: usize) {
        let all = self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        let due = self.begun + Duration::from_secs_f64(all as f64 / BACKGROUND_BYTES_PER_SECOND);
        if due > Instant::now() {
            sleep_until(due).await;
        }
    }
}

pub(crate) async fn in_time<T>(step: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(FETCH_STEP_MAX, step)
        .await
        .unwrap_or_else(|_| Err(incomplete_transfer()))
}

pub(crate) fn incomplete_transfer() -> Error {
    Error::unavailable(
        "a transfer from another member was incomplete or timed out; it will be retried",
    )
}
