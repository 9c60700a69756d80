//! Starts afresh in a mounted zone whose copy was replaced by one with other inode numbers.
//!
//! The mount point stays. The kernel's numbers for everything below it fail with `ESTALE` from then on,
//! and are not used again.

use std::ffi::OsStr;
use std::sync::Arc;

use fuser::INodeNo;
use nexus_kernel::Error;
use nexus_types::Ino;

use super::{Numbers, Point, Table};

/// Stands for the mount point of the inodes of a replaced copy.
pub(super) const RETIRED: Ino = Ino(u64::MAX);

/// Returns the numbering of the new copy, if a call has failed because its zone was replaced.
pub(crate) fn new_numbering(error: &Error) -> Option<u64> {
    error.fact("numbering")?.parse().ok()
}

pub(super) fn stale() -> Error {
    Error::conflict("the zone's copy was replaced since the file was looked up; open it again")
}

impl Numbers {
    fn retire(&mut self, point: Ino) {
        for part in self.parts.iter_mut().filter(|it| it.0 == point) {
            part.0 = RETIRED;
        }
        for place in self.moved.values_mut().filter(|it| it.0 == Some(point)) {
            place.0 = Some(RETIRED);
        }
        self.allocated.retain(|key, _| key.0 != point);
        self.former.retain(|key, _| key.0 != Some(point));
        self.renamed.retain(|key, _| key.0 != Some(point));
        self.splits.remove(&point);
    }
}

impl Table {
    /// Closes the zone on `point` if it was opened with a lower numbering.
    pub(in crate::zones) fn close_outdated(&self, point: Ino, numbering: u64) {
        let mut open = self.open.lock();
        let known = open.get(&point).map(|zone| zone.present.numbering());
        if known.is_some_and(|it| it < numbering) {
            let closed = open.remove(&point);
            drop(open);
            drop(closed);
        }
    }

    /// Forgets all that is known below a mount point, and returns the record that replaces `old`.
    pub(super) fn renew(&self, old: &Arc<Point>) -> Arc<Point> {
        let mut numbers = self.numbers.write();
        if let Some(newer) = numbers.points.get(&old.ino)
            && !Arc::ptr_eq(newer, old)
        {
            return Arc::clone(newer);
        }
        let (ino, (parent, name)) = (old.ino, old.name.lock().clone());
        let new = self.new_point(ino);
        *new.name.lock() = (parent, name.clone());
        numbers.retire(ino);
        numbers.points.insert(ino, Arc::clone(&new));
        if let Some(notifier) = self.notifier.get().cloned() {
            tokio::task::spawn_blocking(move || {
                // The kernel refuses what it no longer knows.
                let _ = notifier.inval_inode(INodeNo(ino.0), 0, 0);
                let _ = notifier.inval_entry(INodeNo(parent.0), OsStr::new(&name));
            });
        }
        new
    }
}
