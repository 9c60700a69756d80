//! Reaches the conflicts of eventual zones through a client.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_client::{Client, LeftOut, ReadOptions};
use nexus_kernel::{Error, Result};
use nexus_types::{Conflicts, SiteConflict};
use parking_lot::Mutex;

/// Returns the conflicts in a client's tree. No volume may use the client's request id, because it
/// would take a restored file for its own change, and keep the former content in its caches.
#[doc(hidden)]
#[must_use]
pub fn conflicts_of(client: Client) -> Arc<dyn Conflicts> {
    // Each mounted zone is asked by itself.
    Arc::new(RemoteConflicts {
        client: client.noting_left_out(LeftOut::default()),
        reading: Mutex::default(),
    })
}

struct RemoteConflicts {
    client: Client,
    /// The etag and the content of the loser that is being read, because a version has no byte ranges.
    reading: Mutex<Option<(String, Bytes)>>,
}

impl RemoteConflicts {
    async fn whole(&self, conflict: &SiteConflict) -> Result<Bytes> {
        let options = ReadOptions {
            version: conflict.version,
            ..ReadOptions::default()
        };
        let read = self.client.read(&conflict.path, options).await?;
        if read.stat.etag.as_ref() != Some(&conflict.etag) {
            return Err(Error::conflict(
                "another file has taken the path of the conflict; list the conflicts again",
            ));
        }
        Ok(read.bytes)
    }
}

#[async_trait]
impl Conflicts for RemoteConflicts {
    async fn mount_points(&self) -> Result<Vec<String>> {
        self.client.mount_points().await
    }

    async fn list(&self, path: &str, limit: usize) -> Result<Vec<SiteConflict>> {
        self.client.first_conflicts(path, limit).await
    }

    async fn read(&self, conflict: &SiteConflict, offset: u64, length: usize) -> Result<Bytes> {
        let known = self
            .reading
            .lock()
            .take()
            .filter(|it| it.0 == conflict.etag);
        let content = match known {
            Some((_, content)) => content,
            None => self.whole(conflict).await?,
        };
        let start = offset.min(content.len() as u64) as usize;
        let end = content.len().min(start.saturating_add(length));
        if end < content.len() {
            *self.reading.lock() = Some((conflict.etag.clone(), content.clone()));
        }
        Ok(content.slice(start..end))
    }

    async fn resolve(&self, conflict: &SiteConflict, restore_to: Option<String>) -> Result<()> {
        self.client.resolve_conflict(conflict, restore_to).await
    }
}
