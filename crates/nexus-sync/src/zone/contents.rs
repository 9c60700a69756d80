//! Finds the contents that rows and log entries name, and prepares them for a commit.

use std::sync::Arc;

use bytes::Bytes;
use nexus_fs::Etag;
use nexus_kernel::{Durability, Error, Kind, Result, Revision};
use nexus_service_api::helpers::none_if;
use nexus_tree::content::{Change, Placement, Stored, collect};
use nexus_tree::keys;
use nexus_tree::records::{Ended, InodeRecord, decode};

use super::ZoneStore;
use super::reading::inode_at;
use crate::records::Source;

/// The fact that marks the error of [`gone`].
pub(crate) const GONE: &str = "missing_content";

/// A verified content that waits for its commit.
#[derive(Clone)]
pub(crate) enum Staged {
    Bytes(Bytes),
    Stored(Arc<Stored>),
    /// A content that this zone has.
    Here(Source),
}

pub(crate) fn gone(path: &str) -> Error {
    Error::not_found(
        "a content that is to be sent was erased or is damaged; run `nexus verify` at its site, \
         and write or remove the file there",
    )
    .with(GONE, nexus_tree::path::shown(path))
}

/// Returns `None` if a content could not be used because it was erased or is damaged.
pub(crate) fn if_intact<T>(result: Result<T>) -> Result<Option<T>> {
    none_if(Kind::Corrupt, none_if(Kind::NotFound, result)).map(Option::flatten)
}

#[nexus_macros::declare_send]
impl ZoneStore {
    /// Returns a state of an inode that has the content.
    pub(crate) async fn find(&self, source: &Source) -> Result<Option<InodeRecord>> {
        let (ino, revision) = (source.location.inode, Revision(source.location.revision));
        let has_it = |it: &InodeRecord| {
            it.etag == source.etag
                && it.size == source.size
                && !it.is_dir()
                && it.external.is_none()
        };
        if ino != 0 {
            // A view would refuse a held state that is older than the oldest readable revision.
            let record = match self
                .tree
                .first_row(keys::inode_history_after(ino, revision))
                .await?
            {
                Some(row) => {
                    let ended = Some(decode::<Ended>(row.value.bytes)?)
                        .filter(|it| it.collected().is_none());
                    ended.map(|it| decode(it.into_known())).transpose()?
                }
                None => self.view().inode(ino).await?.map(|it| it.record.clone()),
            };
            return Ok(record.filter(has_it));
        }
        for view in [self.view(), self.view().as_of(revision)] {
            if let Some(Some(ino)) = none_if(Kind::NotFound, inode_at(view, &source.path).await)?
                && let Some(Some(inode)) = none_if(Kind::NotFound, view.inode(ino).await)?
                && has_it(&inode.record)
            {
                return Ok(Some(inode.record.clone()));
            }
        }
        Ok(None)
    }

    fn staged_for(&self, source: &Source) -> Staged {
        let staged = self.staged.lock().get(&source.etag).cloned();
        staged.unwrap_or_else(|| Staged::Here(source.clone()))
    }

    pub(super) async fn bytes_of(&self, source: &Source) -> Result<Option<Bytes>> {
        let store = &self.tree.content;
        Ok(Some(match self.staged_for(source) {
            Staged::Bytes(bytes) => bytes,
            Staged::Here(here) => match self.find(&here).await? {
                Some(record) => store.bytes(&record, 0..record.size).await?,
                None => return Ok(None),
            },
            Staged::Stored(stored) => match &stored.placement {
                Placement::Chunks(pages) => {
                    collect(store.stream_listed(pages), stored.size as usize).await?
                }
                Placement::Delta(delta) => store.bytes_of_delta(delta).await?,
                _ => store.blob(&stored.etag).await?,
            },
        }))
    }

    /// Stores a content that replaces that of `before`. An append stores only the new bytes.
    pub(super) async fn stored(
        &self,
        source: &Source,
        before: &InodeRecord,
    ) -> Result<Arc<Stored>> {
        let store = &self.tree.content;
        let bytes = match self.staged_for(source) {
            Staged::Stored(stored) => return Ok(stored),
            Staged::Here(here) => {
                let record = self.find(&here).await?.ok_or_else(|| gone(&source.path))?;
                return Stored::of_the_past(&record).map(Arc::new);
            }
            Staged::Bytes(bytes) => bytes,
        };
        if let Some(start) = bytes
            .get(..before.size as usize)
            .filter(|it| !store.is_inline(it.len()))
            && before.content_etag()? == Some(Etag::of(store.algorithm(), start))
        {
            let mut change = Change::default();
            change.keep(before.size);
            change.write(bytes.slice(start.len()..));
            let changed = store
                .store_change(before, change, Durability::Relaxed)
                .await;
            if let Some(stored) = if_intact(changed)?.flatten() {
                return Ok(Arc::new(stored));
            }
        }
        store.store(bytes, Durability::Relaxed).await.map(Arc::new)
    }
}
