//! Finds out whether a fork and its target may also share changes through other merges.
//!
//! A merge compares the fork with its base for that target. A change that reached both sides by another route is
//! not in that base, so the merge cannot see that one side has taken it back.

use std::collections::HashMap;

use nexus_kernel::Result;

use super::sides::Sides;
use crate::forks::part_of;
use crate::keys;
use crate::records::unreadable;

/// The number of rows read at a time.
const PAGE: usize = 100;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Side {
    Fork(u64),
    Directory(u64),
}

impl Side {
    fn of(directory: u64) -> Self {
        match part_of(directory) {
            0 => Self::Directory(directory),
            part => Self::Fork(part),
        }
    }
}

impl Sides<'_> {
    /// Returns whether other merges, in either direction, connect the fork with the target.
    pub(super) async fn has_other_route(&self) -> Result<bool> {
        // Runs and proposals are merged into their origin, and a subfork follows the fork in its parent zone.
        if self.part.record.is_run_fork() {
            return Ok(false);
        }
        let (fork, target) = (Side::Fork(self.part.fork()), Side::of(self.target.ino));
        let mut neighbours: HashMap<Side, Vec<Side>> = HashMap::new();
        let mut rows = self.view.scanner(keys::all_merges(), PAGE);
        while let Some(row) = rows.next_row().await? {
            let (from, into) =
                keys::parse_merged(&row.key).ok_or_else(|| unreadable("key of a merge"))?;
            let (from, into) = (Side::Fork(from), Side::of(into));
            if (from, into) != (fork, target) {
                neighbours.entry(from).or_default().push(into);
                neighbours.entry(into).or_default().push(from);
            }
        }
        // A target that is a fork inherits what has been merged into the origin.
        let ends = [target, Side::of(self.part.record.origin)];
        let mut open = vec![fork];
        while let Some(side) = open.pop() {
            if ends.contains(&side) {
                return Ok(true);
            }
            open.extend(neighbours.remove(&side).unwrap_or_default());
        }
        Ok(false)
    }
}
