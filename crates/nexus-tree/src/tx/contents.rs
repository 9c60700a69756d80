//! Assigns stored content to a file in a transaction.

use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Guard, Op, Result};

use super::{Manifest, Tx};
use crate::content::{Placement, Stored};
use crate::errors::{collected, holds_no_content};
use crate::keys;
use crate::records::{InodeRecord, ManifestPage, place};

#[nexus_macros::declare_send]
impl Tx<'_> {
    /// Sets `stored` as the content of a record. The commit increments its reference count.
    ///
    /// # Errors
    ///
    /// `NotFound` if the content is from a past state and has since been collected.
    pub async fn place_content(&mut self, stored: &Stored, record: &mut InodeRecord) -> Result<()> {
        if record.special != 0 && stored.size > 0 {
            return Err(holds_no_content(&record.name));
        }
        if let Some(count) = &stored.counted {
            if self.view().get(count).await?.is_none() {
                return Err(collected(self.tree().floor.get()));
            }
            self.add_guard(Guard::Present(count.clone()));
        }
        record.size = stored.size;
        record.etag = Bytes::copy_from_slice(&stored.etag.to_bytes());
        record.inline = Bytes::new();
        match &stored.placement {
            Placement::Inline(bytes) => {
                record.place = place::INLINE;
                record.inline = bytes.clone();
            }
            Placement::Blob => record.place = place::BLOB,
            Placement::Shared(place, inline) => {
                record.place = *place;
                record.inline = inline.clone();
            }
            Placement::Delta(delta) => {
                record.place = place::DELTA;
                record.inline = Bytes::copy_from_slice(&delta.id.to_bytes());
                let key = keys::delta(&delta.id);
                let row = self.view().get(&key).await?;
                if row.as_ref().is_some_and(|row| row.bytes != delta.row) {
                    // The stored row is damaged. It already holds its references.
                    self.also(Op::Put(key, delta.row.clone()));
                }
                let placed = (Arc::clone(delta), row.is_none());
                self.deltas.insert(record.inline.clone(), placed);
            }
            Placement::Elsewhere(object) => {
                record.place = place::EXTERNAL;
                record.external = Some(object.clone());
                self.has_external = true;
            }
            Placement::Chunks(pages) => {
                record.place = place::CHUNKS;
                let first = keys::manifest_page(&stored.etag, 0);
                self.place_manifest(&record.etag, &first, pages).await?;
            }
        }
        self.pin(&stored.pinned);
        Ok(())
    }

    /// Registers the manifest pages of a content that is being written.
    pub async fn place_manifest(
        &mut self,
        etag: &Bytes,
        first: &[u8],
        pages: &[(u64, ManifestPage)],
    ) -> Result<()> {
        if !self.manifests.contains_key(etag) {
            let manifest = match self.view.get(first).await? {
                Some(_) => Manifest::Stored,
                None => Manifest::New(pages.to_vec()),
            };
            self.manifests.insert(etag.clone(), manifest);
        }
        Ok(())
    }

    /// Returns whether the commit adds a content's manifest. Otherwise the store already has one,
    /// possibly with different chunk boundaries.
    pub fn adds_manifest(&self, etag: &Bytes) -> bool {
        matches!(self.manifests.get(etag), Some(Manifest::New(_)))
    }
}
