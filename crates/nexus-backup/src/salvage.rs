//! Reads single parts of a backup for a repair, which must continue past the damaged ones.

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use nexus_archive::BlobName;
use nexus_kernel::{Entry, Result, Timestamp};

use crate::manifest::ZoneBackup;
use crate::repository::{Repository, unless_lost};

impl ZoneBackup {
    /// Returns the time at which the zone was backed up.
    #[must_use]
    pub fn created(&self) -> Timestamp {
        Timestamp(self.created_ns)
    }
}

impl Repository {
    /// Returns the rows of a zone in key order, a chunk at a time. A lost chunk is `None`.
    #[must_use]
    pub fn salvage_rows<'a>(
        &'a self,
        zone: &'a ZoneBackup,
    ) -> BoxStream<'a, Result<Option<Vec<Entry>>>> {
        let chunks = stream::iter(&zone.chunks).then(|chunk| self.rows_of(chunk));
        chunks.map(unless_lost).boxed()
    }

    /// Returns a verified blob, if any backup has it.
    ///
    /// # Errors
    ///
    /// Fails if the destination cannot be read.
    pub async fn salvage_blob(&self, name: &[u8]) -> Result<Option<Bytes>> {
        unless_lost(self.object(BlobName::new(name)?).await)
    }
}
