//! Lets an attached store move a file itself, so that the file keeps its identity there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use nexus_kernel::Result;

use super::listing::Dir;
use super::registry::AttachedStores;
use crate::external::NameChange;
use crate::records::{ExternalRecord, InodeRecord};

/// The possible moves of one transaction.
#[derive(Default)]
pub(super) struct Moves<'c> {
    /// The directory and previous record of each file whose name is removed, by inode number.
    removed: BTreeMap<u64, (Arc<Dir>, &'c InodeRecord)>,
    moved: BTreeSet<u64>,
}

impl<'c> Moves<'c> {
    pub(super) fn among(changed: &[(Arc<Dir>, &'c NameChange<'_>)]) -> Self {
        let mut moves = Self::default();
        for (dir, change) in changed {
            if let (Some(before), None) = (&change.before, &change.now)
                && let Some(record) = before.record.as_ref().filter(|it| !it.is_dir())
            {
                moves.removed.insert(before.ino, (Arc::clone(dir), record));
            }
        }
        moves
    }

    /// Returns whether the change removes the old name of a file that the store has moved.
    pub(super) fn has_applied(&self, change: &NameChange<'_>) -> bool {
        change
            .before
            .as_ref()
            .is_some_and(|it| self.moved.contains(&it.ino))
    }

    /// Tries a move if the change gives an unchanged file an unused name in the same store. A file
    /// that replaces another is uploaded instead, because programs save by renaming.
    pub(super) async fn apply(
        &mut self,
        stores: &AttachedStores,
        dir: &Dir,
        change: &NameChange<'_>,
    ) -> Result<Option<(u64, ExternalRecord)>> {
        if let (None, Some(now)) = (&change.before, &change.now)
            && let Some((source, before)) = self.removed.get(&now.ino)
            && source.mount.number == dir.mount.number
            && now.record.as_ref().is_some_and(|it| it.etag == before.etag)
            && let Some(from) = &before.external
        {
            let (store, key) = (stores.store(&dir.mount).await?, dir.key_of(change)?);
            let renamed = store.rename(&from.key, &from.etag, &key).await;
            if renamed.is_err() {
                source.invalidate();
                dir.invalidate();
            }
            if let Some(object) = renamed? {
                self.moved.insert(now.ino);
                let external = ExternalRecord {
                    key,
                    etag: object.etag,
                    ..from.clone()
                };
                return Ok(Some((now.ino, external)));
            }
        }
        Ok(None)
    }
}
