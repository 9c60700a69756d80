//! Read snapshots, which keep one state of the store readable while commits continue.
//!
//! The view owns the snapshots' states and drops them when the store is closed, so a forgotten
//! snapshot does not keep the file open. Each state holds a redb read transaction, whose pages are
//! not reused until it is dropped.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use nexus_kernel::{Error, Limits, MetastoreSnapshot, Page, Result, Revision, Scan};
use parking_lot::Mutex;

use crate::checked_file::Checks;
use crate::layers::Shared;
use crate::queue::Queue;
use crate::read_back::ReadBack;
use crate::reading::{self, PinnedState};

/// The states of the open snapshots, by slot number.
#[derive(Default)]
pub(crate) struct Snapshots(Mutex<BTreeMap<u64, Arc<PinnedState>>>);

impl Snapshots {
    /// Stores a state, and returns its slot number and its revision.
    pub(crate) fn add(&self, state: PinnedState, most: usize) -> Result<(u64, Revision)> {
        let mut held = self.0.lock();
        if held.len() >= most {
            return Err(Error::limit(
                "too many metastore snapshots are open; wait for another export or backup \
                 to finish",
            )
            .with("most", most));
        }
        let place = held.last_key_value().map_or(0, |(last, _)| last + 1);
        let revision = state.revision();
        held.insert(place, Arc::new(state));
        Ok((place, revision))
    }

    fn get(&self, place: u64) -> Option<Arc<PinnedState>> {
        self.0.lock().get(&place).cloned()
    }

    fn remove(&self, place: u64) {
        self.0.lock().remove(&place);
    }
}

/// A handle on one open snapshot.
pub(crate) struct RedbSnapshot {
    view: Shared,
    queue: Arc<Queue>,
    /// The checksums of the file that the snapshot reads, which may have been replaced since.
    checks: Weak<Checks>,
    place: u64,
    revision: Revision,
    /// The verification in progress, once `verify_next` has been called.
    read_back: Mutex<Option<ReadBack>>,
}

impl RedbSnapshot {
    pub(crate) fn new(
        (view, queue): (Shared, Arc<Queue>),
        checks: Weak<Checks>,
        place: u64,
        revision: Revision,
    ) -> Self {
        Self {
            view,
            queue,
            checks,
            place,
            revision,
            read_back: Mutex::default(),
        }
    }

    fn read_on(&self) -> Result<io::Result<Option<u64>>> {
        let _keeps_its_pages = self.state()?;
        let checks = self
            .checks
            .upgrade()
            .ok_or_else(|| self.queue.why_closed())?;
        let mut walk = self.read_back.lock();
        Ok(match &mut *walk {
            Some(walk) => walk.step(&checks),
            None => ReadBack::begin(&checks).and_then(|begun| walk.insert(begun).step(&checks)),
        })
    }

    fn state(&self) -> Result<Arc<PinnedState>> {
        self.queue.check_undamaged()?;
        let view = self.view.read();
        let state = view
            .as_ref()
            .and_then(|view| view.snapshots.get(self.place));
        state.ok_or_else(|| self.queue.why_closed())
    }
}

impl Drop for RedbSnapshot {
    fn drop(&mut self) {
        if let Some(view) = self.view.read().as_ref() {
            view.snapshots.remove(self.place);
        }
    }
}

#[async_trait]
impl MetastoreSnapshot for RedbSnapshot {
    fn revision(&self) -> Revision {
        self.revision
    }

    async fn scan(&self, scan: Scan) -> Result<Page> {
        Limits::STANDARD.check_scan(&scan)?;
        let read = self.state()?.page(&scan);
        read.map_err(|error| reading::answer(error, &self.view, &self.queue))
    }

    async fn verify_next(&self) -> Result<Option<u64>> {
        let read = self.read_on()?;
        read.map_err(|error| reading::answer(error.into(), &self.view, &self.queue))
    }
}
