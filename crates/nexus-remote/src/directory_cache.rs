//! Caches the names and attributes of directories that the mount is populating, so that creating a
//! file takes one call to the node instead of four.
//!
//! Before it creates an entry, the kernel looks up the name and requests the directory's
//! attributes, which each new entry invalidates (`fuse_dir_changed` in `fs/fuse/dir.c`). For a
//! directory that it created, the mount knows both until the change feed reports another client's
//! change there. The feed has a delay, so the cache is used only during a burst of creations. A
//! program that creates one file and then looks for another client's file finds it immediately.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use nexus_fuse_engine::Name;
use nexus_types::{Ino, Record, Stat};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// The number of creations that make a burst, each within [`GAP_MAX`] of the previous one.
const ROW_MIN: usize = 8;
const GAP_MAX: Duration = Duration::from_millis(250);
/// The cache is cleared after this many names and directories have been added.
const NOTED_MAX: usize = 1 << 17;

#[derive(Default)]
pub(crate) struct DirectoryCache(Mutex<Known>);

#[derive(Default)]
struct Known {
    attributes: HashMap<Ino, Stat>,
    /// All names that may exist in each directory. A name that is missing from its directory's set
    /// does not exist.
    names: HashMap<Ino, HashSet<Box<str>>>,
    noted: usize,
    now: ChangeCounters,
    /// The number of consecutive creations, and the time of the last.
    row: Option<(usize, Instant)>,
}

/// Change counters, read before a call. The response is not cached if the counters have changed
/// since.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ChangeCounters {
    own_changes: u64,
    other_changes: u64,
}

impl DirectoryCache {
    pub(crate) fn now(&self) -> ChangeCounters {
        self.0.lock().now
    }

    fn in_a_row(&self) -> Option<MutexGuard<'_, Known>> {
        let known = self.0.lock();
        (known.row_length() >= ROW_MIN).then_some(known)
    }

    pub(crate) fn lacks(&self, (directory, name): Name<'_>) -> bool {
        self.in_a_row().is_some_and(|known| {
            let names = known.names.get(&directory);
            names.is_some_and(|names| !names.contains(name))
        })
    }

    pub(crate) fn attributes(&self, directory: Ino) -> Option<Stat> {
        self.in_a_row()?.attributes.get(&directory).cloned()
    }

    /// Caches attributes that the node returned for a request sent at `since`.
    pub(crate) fn told(&self, stat: &Stat, since: ChangeCounters) {
        let mut known = self.0.lock();
        if stat.is_dir() && known.now == since {
            known.make_room();
            known.attributes.insert(stat.ino, stat.clone());
        }
    }

    /// Records a name before any call that may create it, whether or not the call succeeds.
    pub(crate) fn expect(&self, (directory, name): Name<'_>) {
        let mut known = self.0.lock();
        known.make_room();
        if let Some(names) = known.names.get_mut(&directory) {
            names.insert(name.into());
        }
    }

    /// Records an entry that the node created for a request sent at `since`.
    pub(crate) fn made(&self, directory: Ino, new: &Stat, since: ChangeCounters) {
        let mut known = self.0.lock();
        known.row = Some((known.row_length() + 1, Instant::now()));
        known.now.own_changes += 1;
        // The same commit set the times of the new entry and of its directory.
        if let Some(stat) = known.attributes.get_mut(&directory) {
            stat.changed = stat.changed.max(new.created);
            stat.modified = stat.modified.max(new.created);
        }
        if new.is_dir() && known.now.other_changes == since.other_changes {
            known.names.insert(new.ino, HashSet::new());
        }
    }

    /// Drops the cached attributes after any other call that may have changed a directory.
    pub(crate) fn changed(&self) {
        let mut known = self.0.lock();
        known.now.own_changes += 1;
        known.attributes = HashMap::new();
    }

    /// Drops the entries that another client's commit affects.
    pub(crate) fn heard(&self, record: &Record) {
        let mut known = self.0.lock();
        known.now.other_changes += 1;
        for change in &record.changes {
            for ino in [change.ino, change.parent]
                .into_iter()
                .chain(change.old_parent)
            {
                known.attributes.remove(&ino);
                known.names.remove(&ino);
            }
        }
    }

    /// Clears the cache when other clients may have changed anything.
    pub(crate) fn forget(&self) {
        let mut known = self.0.lock();
        known.now.other_changes += 1;
        known.clear();
    }
}

impl Known {
    fn row_length(&self) -> usize {
        let lasting = self.row.filter(|(_, last)| last.elapsed() <= GAP_MAX);
        lasting.map_or(0, |(length, _)| length)
    }

    fn make_room(&mut self) {
        self.noted += 1;
        if self.noted > NOTED_MAX {
            self.clear();
        }
    }

    fn clear(&mut self) {
        (self.attributes, self.names, self.noted) = Default::default();
    }
}
