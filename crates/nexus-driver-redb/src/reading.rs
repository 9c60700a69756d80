//! Point reads and scans. The view's lock is held only while the active memtable is read. The other
//! layers are immutable and are read without it.

use std::sync::Arc;

use nexus_kernel::{Error, Kind, Page, Revision, Scan, Value};
use redb::StorageError;

use crate::layers::{FrozenLayers, Layers, Shared, View};
use crate::memtable::Memtable;
use crate::queue::{Closed, Queue};
use crate::{damage, error};

/// The result of looking a key up in the active memtable: its value, or the layers to search next.
pub(crate) enum Found {
    Here(Option<Value>),
    Below(Arc<FrozenLayers>),
}

/// The part of one state of the store that a scan may need.
pub(crate) struct PinnedState {
    active: Memtable,
    below: Arc<FrozenLayers>,
    revision: Revision,
}

impl View {
    pub(crate) fn find(&self, key: &[u8]) -> Found {
        match self.active.get(key) {
            Some(value) => Found::Here(value.cloned()),
            None => Found::Below(self.below.clone()),
        }
    }

    /// Captures the state that `scan` needs.
    pub(crate) fn part(&self, scan: &Scan) -> PinnedState {
        // One extra value shows whether the range continues after the page.
        let values = scan.limit + 1;
        PinnedState {
            active: self.active.part(&scan.range, scan.direction, values),
            below: self.below.clone(),
            revision: self.revision,
        }
    }

    /// Captures the whole state, for any scan.
    pub(crate) fn whole(&self) -> PinnedState {
        PinnedState {
            active: self.active.clone(),
            below: self.below.clone(),
            revision: self.revision,
        }
    }
}

impl Found {
    pub(crate) fn resolve(self, key: &[u8]) -> Result<Option<Value>, StorageError> {
        match self {
            Self::Here(value) => Ok(value),
            Self::Below(below) => damage::caught(|| below.get(key)),
        }
    }
}

impl FrozenLayers {
    fn get(&self, key: &[u8]) -> Result<Option<Value>, StorageError> {
        match self.memtable().and_then(|memtable| memtable.get(key)) {
            Some(value) => Ok(value.cloned()),
            None => self.base.get(key),
        }
    }
}

impl PinnedState {
    pub(crate) fn revision(&self) -> Revision {
        self.revision
    }

    pub(crate) fn page(&self, scan: &Scan) -> Result<Page, StorageError> {
        damage::caught(|| self.read(scan))
    }

    fn read(&self, scan: &Scan) -> Result<Page, StorageError> {
        let memtables: Vec<_> = [&self.active]
            .into_iter()
            .chain(self.below.memtable())
            .collect();
        let layers = Layers {
            memtables: &memtables,
            base: &self.below.base,
        };
        let mut rows = layers.rows(&scan.range, scan.direction)?;
        let mut page = Page {
            entries: Vec::new(),
            more: false,
            revision: self.revision,
        };
        let mut bytes = 0;
        while let Some(row) = rows.next()? {
            if !scan.takes_more(page.entries.len(), bytes) {
                page.more = true;
                break;
            }
            let entry = row.into_entry()?;
            bytes += entry.bytes();
            page.entries.push(entry);
        }
        Ok(page)
    }
}

/// Converts the error of a failed read. If the file is corrupt, the store stops serving requests,
/// and the next start checks the whole file.
pub(crate) fn answer(cause: StorageError, view: &Shared, queue: &Queue) -> Error {
    let error = error::storage(cause);
    if error.kind() == Kind::Corrupt {
        queue.close(Closed::Damaged);
        if let Some(view) = view.read().as_ref() {
            view.opened.note_damage();
        }
    }
    error
}
