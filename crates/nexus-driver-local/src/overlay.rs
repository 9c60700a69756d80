//! The overlay: an in-memory index of the changes that are in the write-ahead log or in staged
//! files and have not been checkpointed.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use nexus_kernel::{ObjectKey, ObjectMeta, Timestamp};

use crate::relaxed::UnflushedFile;
use crate::segments::Segment;

/// The current state of a key, which takes precedence over the key's own file.
#[derive(Clone, Debug)]
pub(crate) enum Entry {
    /// The blob is in the write-ahead log.
    Journaled {
        segment: Arc<Segment>,
        at: u64,
        size: u32,
        modified: Timestamp,
    },
    /// The blob is in a staged file.
    Staged {
        id: u64,
        size: u64,
        modified: Timestamp,
        named: NamedByJournal,
    },
    /// The write-ahead log records that the blob was deleted.
    Deleted { segment: u64 },
}

/// Whether a record in the write-ahead log refers to a staged file.
#[derive(Clone, Debug)]
pub(crate) enum NamedByJournal {
    /// A record in this segment refers to the file.
    In(u64),
    /// No record refers to the file yet. The blob is visible, but would be lost in a crash.
    Nowhere(Arc<UnflushedFile>),
}

impl Entry {
    pub(crate) fn meta(&self, key: &ObjectKey) -> Option<ObjectMeta> {
        let (size, modified) = match *self {
            Self::Journaled { size, modified, .. } => (u64::from(size), modified),
            Self::Staged { size, modified, .. } => (size, modified),
            Self::Deleted { .. } => return None,
        };
        Some(ObjectMeta {
            key: key.clone(),
            size,
            modified,
        })
    }

    pub(crate) fn is_blob(&self) -> bool {
        !matches!(self, Self::Deleted { .. })
    }

    fn segment(&self) -> Option<u64> {
        match self {
            Self::Journaled { segment, .. } => Some(segment.number),
            Self::Staged { named, .. } => match named {
                NamedByJournal::In(segment) => Some(*segment),
                NamedByJournal::Nowhere(_) => None,
            },
            Self::Deleted { segment } => Some(*segment),
        }
    }

    /// Returns whether the blob has no log record yet.
    pub(crate) fn is_unlogged(&self) -> bool {
        self.unlogged().is_some()
    }

    /// Returns the id and size of a blob that has no log record yet.
    fn unlogged(&self) -> Option<(u64, u64)> {
        match *self {
            Self::Staged {
                id,
                size,
                named: NamedByJournal::Nowhere(_),
                ..
            } => Some((id, size)),
            _ => None,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Overlay {
    entries: BTreeMap<ObjectKey, Entry>,
    /// The keys of the entries that have no log record yet, by the id of their staged file.
    unlogged: BTreeMap<u64, ObjectKey>,
    unlogged_bytes: u64,
}

impl Overlay {
    pub(crate) fn get(&self, key: &ObjectKey) -> Option<&Entry> {
        self.entries.get(key)
    }

    /// Sets the current state of a key. Returns the id of a staged file if that leaves the file
    /// unreferenced.
    pub(crate) fn set(&mut self, key: ObjectKey, entry: Entry) -> Option<u64> {
        let now = entry.unlogged();
        if let Some((id, size)) = now {
            self.unlogged.insert(id, key.clone());
            self.unlogged_bytes += size;
        }
        let staged = match entry {
            Entry::Staged { id, .. } => Some(id),
            _ => None,
        };
        let (id, size) = self.entries.insert(key, entry)?.unlogged()?;
        self.unlogged_bytes -= size;
        if now.is_none_or(|(new, _)| new != id) {
            self.unlogged.remove(&id);
        }
        (staged != Some(id)).then_some(id)
    }

    /// Removes the entry of a key whose own file is current.
    pub(crate) fn remove(&mut self, key: &ObjectKey) {
        if let Some((id, size)) = self.entries.remove(key).and_then(|entry| entry.unlogged()) {
            self.unlogged_bytes -= size;
            self.unlogged.remove(&id);
        }
    }

    /// Removes the entry of a key if it came from segment `number`, which has been checkpointed.
    pub(crate) fn forget(&mut self, key: &ObjectKey, number: u64) {
        if self.entries.get(key).and_then(Entry::segment) == Some(number) {
            self.entries.remove(key);
        }
    }

    /// Returns the staged files that have no log record yet.
    pub(crate) fn unlogged(&self) -> Vec<(u64, Arc<UnflushedFile>)> {
        let all = self.unlogged.iter();
        let relaxed = all.filter_map(|(id, key)| match self.entries.get(key)? {
            Entry::Staged {
                named: NamedByJournal::Nowhere(relaxed),
                ..
            } => Some((*id, Arc::clone(relaxed))),
            _ => None,
        });
        relaxed.collect()
    }

    /// Returns the entry of staged file `id`, if it has no log record yet.
    pub(crate) fn unlogged_entry(&self, id: u64) -> Option<(&ObjectKey, &Entry)> {
        let key = self.unlogged.get(&id)?;
        self.entries.get_key_value(key)
    }

    /// Returns the number and total size of the blobs that have no log record yet.
    pub(crate) fn unlogged_size(&self) -> (usize, u64) {
        (self.unlogged.len(), self.unlogged_bytes)
    }

    /// Returns the entries with `prefix` that follow `after`, in key order, up to `limit` blobs.
    /// `None` marks a deleted key.
    pub(crate) fn page(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Vec<(ObjectKey, Option<ObjectMeta>)> {
        let start = match after {
            Some(after) if after.as_str() >= prefix => Bound::Excluded(after.as_str()),
            _ => Bound::Included(prefix),
        };
        let mut blobs = 0;
        self.entries
            .range::<str, _>((start, Bound::Unbounded))
            .take_while(|(key, _)| key.as_str().starts_with(prefix))
            .map(|(key, entry)| (key.clone(), entry.meta(key)))
            .take_while(|(_, meta)| {
                blobs += usize::from(meta.is_some());
                blobs <= limit
            })
            .collect()
    }
}
