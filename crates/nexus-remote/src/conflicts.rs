//! Reaches the conflicts of eventual zones through a client.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_client::{Client, LeftOut, ReadOptions};
use nexus_kernel::{Error, Result};
use nexus_types::{Conflicts, SiteConflict};

/// Returns the conflicts in a client's tree. No volume may use the client's request id, because it
/// would take a restored file for its own change, and keep the former content in its caches.
#[doc(hidden)]
#[must_use]
pub fn conflicts_of(client: Client) -> Arc<dyn Conflicts> {
    // Each mounted zone is asked by itself.
    Arc::new(RemoteConflicts(client.noting_left_out(LeftOut::default())))
}

struct RemoteConflicts(Client);

#[async_trait]
impl Conflicts for RemoteConflicts {
    async fn mount_points(&self) -> Result<Vec<String>> {
        self.0.mount_points().await
    }

    async fn list(&self, path: &str, limit: usize) -> Result<Vec<SiteConflict>> {
        self.0.first_conflicts(path, limit).await
    }

    async fn read(&self, conflict: &SiteConflict, offset: u64, length: usize) -> Result<Bytes> {
        let options = ReadOptions {
            offset,
            length: Some(length as u64),
            version: conflict.version,
            ..ReadOptions::default()
        };
        let read = self.0.read(&conflict.path, options).await?;
        if read.stat.etag.as_ref() != Some(&conflict.etag) {
            return Err(Error::conflict(
                "another file has taken the path of the conflict; list the conflicts again",
            ));
        }
        Ok(read.bytes)
    }

    async fn resolve(&self, conflict: &SiteConflict, restore_to: Option<String>) -> Result<()> {
        self.0.resolve_conflict(conflict, restore_to).await
    }
}
