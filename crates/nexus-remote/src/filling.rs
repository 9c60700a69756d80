//! What is known of directories that the mount is filling, so that a new file there is one call and not four.
//!
//! Before it makes a name, the kernel asks whether there is one, and for the directory's attributes, which each new
//! name voids (`fuse_dir_changed` in `fs/fuse/dir.c`). The mount knows both of a directory that it has made, until the
//! change feed tells of others' work there. News takes a moment, so it goes by what it knows only while it makes name
//! after name: who makes one file and looks for another's finds it at once.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use nexus_fuse_engine::Name;
use nexus_types::{Ino, Record, Stat};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// So many names in a row, none later than [`GAP_MAX`] after the one before.
const ROW_MIN: usize = 8;
const GAP_MAX: Duration = Duration::from_millis(250);
/// After so many names and directories all is forgotten.
const NOTED_MAX: usize = 1 << 17;

#[derive(Default)]
pub(crate) struct Filling(Mutex<Known>);

#[derive(Default)]
struct Known {
    attributes: HashMap<Ino, Stat>,
    /// A name that is not among those of its directory is not there.
    names: HashMap<Ino, HashSet<Box<str>>>,
    noted: usize,
    now: Moment,
    /// How many names were made in a row, and when the last.
    row: Option<(usize, Instant)>,
}

/// Taken before a call: its answer is of no use if something it may have missed has happened since.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Moment {
    own_changes: u64,
    other_changes: u64,
}

impl Filling {
    pub(crate) fn now(&self) -> Moment {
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

    /// The node has told attributes that were asked for `since`.
    pub(crate) fn told(&self, stat: &Stat, since: Moment) {
        let mut known = self.0.lock();
        if stat.is_dir() && known.now == since {
            known.make_room();
            known.attributes.insert(stat.ino, stat.clone());
        }
    }

    /// Before each call that may bring a name, whatever becomes of it.
    pub(crate) fn expect(&self, (directory, name): Name<'_>) {
        let mut known = self.0.lock();
        known.make_room();
        if let Some(names) = known.names.get_mut(&directory) {
            names.insert(name.into());
        }
    }

    /// The node has made something in a directory that was asked for `since`.
    pub(crate) fn made(&self, directory: Ino, new: &Stat, since: Moment) {
        let mut known = self.0.lock();
        known.row = Some((known.row_length() + 1, Instant::now()));
        known.now.own_changes += 1;
        // One commit gave both their times.
        if let Some(stat) = known.attributes.get_mut(&directory) {
            stat.changed = stat.changed.max(new.created);
            stat.modified = stat.modified.max(new.created);
        }
        if new.is_dir() && known.now.other_changes == since.other_changes {
            known.names.insert(new.ino, HashSet::new());
        }
    }

    /// After any other call that may have changed attributes of a directory.
    pub(crate) fn changed(&self) {
        let mut known = self.0.lock();
        known.now.own_changes += 1;
        known.attributes = HashMap::new();
    }

    /// Others have made a commit.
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

    /// Others may have changed anything.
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
