//! The in-place changes of a merge: writing, relinking, replacing or removing an entry, and setting
//! its attributes or metadata.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::Result;

use super::new_entry::{Created, NewEntry, NewEntryKind, Source, write};
use crate::content::Stored;
use crate::steps::{Step, set_attributes_of, set_metadata_of};
use crate::tx::Tx;
use crate::types::{RemoveOptions, SetAttributes, WriteOptions};

/// A change to the entry at a path, applied before anything moves. A symbolic link at the path is
/// not followed.
pub(super) struct InPlaceChange {
    pub path: String,
    pub act: InPlaceAction,
}

pub(super) enum InPlaceAction {
    /// Replaces the content of a file.
    Write {
        content: Arc<Stored>,
        source: Source,
    },
    /// Changes the target of a symbolic link.
    Relink {
        target: String,
        origin: u64,
    },
    Remove,
    /// Removes the name, and creates another file or link under it.
    Replace(Box<NewEntry>),
    SetAttributes(SetAttributes),
    SetMetadata(Vec<(String, Option<Bytes>)>),
}

impl InPlaceChange {
    /// Applies the change to an entry that is yet to be created, instead of to the target.
    pub(super) fn apply_to(self, entry: &mut NewEntry) {
        match self.act {
            InPlaceAction::Write { content, source } => {
                entry.what = NewEntryKind::File { content, source };
            }
            InPlaceAction::Relink { target, .. } => entry.what = NewEntryKind::Link(target),
            InPlaceAction::SetAttributes(set) => {
                entry.mode = set.mode.unwrap_or(entry.mode);
                entry.uid = set.uid.unwrap_or(entry.uid);
                entry.gid = set.gid.unwrap_or(entry.gid);
            }
            InPlaceAction::SetMetadata(set) => {
                for (key, value) in set {
                    match value {
                        Some(value) => entry.metadata.insert(key, value),
                        None => entry.metadata.remove(&key),
                    };
                }
            }
            InPlaceAction::Remove | InPlaceAction::Replace(_) => {
                unreachable!("merging the changes of one file does not remove it")
            }
        }
    }

    /// Applies the change, and returns the entry that replaces the target's, if there is one.
    pub(super) async fn apply(self, tx: &mut Tx<'_>) -> Result<Option<Created>> {
        let path = self.path;
        match self.act {
            InPlaceAction::Write { content, source } => {
                let options = WriteOptions::default();
                write(tx, path, content, options, &source).await?;
            }
            InPlaceAction::Relink { target, origin } => {
                return relink(tx, path, target, origin).await.map(Some);
            }
            InPlaceAction::Remove => remove(tx, path).await?,
            InPlaceAction::Replace(entry) => return replace(tx, path, *entry).await.map(Some),
            InPlaceAction::SetAttributes(set) => {
                let place = tx.resolve(&path, false).await?;
                set_attributes_of(tx, &place, &set).await?;
            }
            InPlaceAction::SetMetadata(set) => {
                let place = tx.resolve(&path, false).await?;
                set_metadata_of(tx, &place, &set).await?;
            }
        }
        Ok(None)
    }
}

async fn remove(tx: &mut Tx<'_>, path: String) -> Result<()> {
    let step = Step::Remove {
        path,
        options: RemoveOptions::default(),
        only_directory: false,
    };
    step.apply(tx).await.map(drop)
}

async fn replace(tx: &mut Tx<'_>, path: String, entry: NewEntry) -> Result<Created> {
    remove(tx, path.clone()).await?;
    entry.make(tx, path).await
}

/// Replaces a symbolic link with a new one that has the same attributes and metadata, because the
/// target of a link is immutable.
async fn relink(tx: &mut Tx<'_>, path: String, target: String, origin: u64) -> Result<Created> {
    let before = tx.resolve(&path, false).await?.found()?.ino;
    let mut metadata = BTreeMap::new();
    for key in tx.metadata_keys(before).await?.clone() {
        let value = tx.metadata(before, &key).await?.cloned();
        metadata.extend(value.map(|value| (key, value)));
    }
    let record = tx.inode_mut(before).await?;
    let entry = NewEntry {
        origin,
        keeps_number: false,
        what: NewEntryKind::Link(target),
        mode: record.mode,
        special: 0,
        uid: record.uid,
        gid: record.gid,
        metadata,
    };
    replace(tx, path, entry).await
}
