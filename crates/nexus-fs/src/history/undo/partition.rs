//! Cuts a selection into parts that each fit in a commit.
//!
//! Changes that share an inode, a name, a path or a unit form a group, so a save or a cycle of renames
//! stays whole. The groups of an undo are taken newest first. That brings a directory back before its
//! entries, and removes it after them. A restore selects its touches in such an order.

use std::cmp::Reverse;
use std::hash::{BuildHasher, Hash, RandomState};
use std::ops::Range;

use nexus_kernel::Result;
use nexus_text::sqlite::database_of;

use super::selection::{Selection, Touch};
use crate::compute::compute;
use crate::history::identity::Directories;
use crate::session::Session;
use crate::types::At;

/// The number of touches in a part, unless a group has more.
const PART: usize = 2_000;

pub(super) struct Partition {
    /// The index at which each group of touches begins, and then the number of touches.
    starts: Vec<usize>,
}

/// Disjoint sets of touches, each known by its lowest index.
struct Sets(Vec<usize>);

impl Sets {
    fn find(&mut self, mut index: usize) -> usize {
        while self.0[index] != index {
            self.0[index] = self.0[self.0[index]];
            index = self.0[index];
        }
        index
    }

    /// Joins the touches that have equal keys. A collision of hashes only makes a group larger.
    fn join_by(&mut self, keys: impl Iterator<Item = (usize, impl Hash)>) {
        let hasher = RandomState::new();
        let mut keys = Vec::from_iter(keys.map(|(index, key)| (hasher.hash_one(key), index)));
        keys.sort_unstable();
        for pair in keys.windows(2).filter(|pair| pair[0].0 == pair[1].0) {
            let (one, other) = (self.find(pair[0].1), self.find(pair[1].1));
            self.0[one.max(other)] = one.min(other);
        }
    }
}

impl Partition {
    /// Orders the touches by group, and newest first in each group.
    pub(super) async fn of(session: &Session, selection: &mut Selection) -> Result<Self> {
        let mut touches = std::mem::take(&mut selection.touches);
        let first = touches
            .iter()
            .map(|it| it.revision)
            .min()
            .unwrap_or_default();
        let is_undo = selection.point.is_none();
        let (mut directories, mut links) = (
            Directories::new(session.view(At::Latest).await?, first),
            Vec::new(),
        );
        for (index, touch) in touches.iter().enumerate() {
            let around = directories.around(touch.parent).await?;
            let is_in_unit = !around.has_objects || is_undo && !touch.is_deletion();
            links.extend(
                around
                    .repository
                    .filter(|_| is_in_unit)
                    .map(|top| (index, top)),
            );
        }
        let starts;
        (starts, selection.touches) =
            compute(move || (sort(&mut touches, links, is_undo), touches)).await?;
        Ok(Self { starts })
    }

    /// Returns the parts as a stack, with the first on top.
    pub(super) fn parts(&self) -> Vec<Range<usize>> {
        let mut parts = Vec::<Range<usize>>::new();
        for group in self.starts.windows(2) {
            match parts.last_mut() {
                Some(last) if group[1] - last.start <= PART => last.end = group[1],
                _ => parts.push(group[0]..group[1]),
            }
        }
        parts.reverse();
        parts
    }

    pub(super) fn begins_group(&self, index: usize) -> bool {
        self.starts.binary_search(&index).is_ok()
    }

    /// Returns where to halve a part: between groups or, in a single group, between operations.
    pub(super) fn middle(&self, touches: &[Touch], part: &Range<usize>) -> Option<usize> {
        let distance = |index: &usize| index.abs_diff(part.start.midpoint(part.end));
        let inside = || part.start + 1..part.end;
        let between_groups = inside()
            .filter(|it| self.begins_group(*it))
            .min_by_key(distance);
        let between_operations =
            inside().filter(|it| touches[it - 1].revision != touches[*it].revision);
        between_groups.or_else(|| between_operations.min_by_key(distance))
    }
}

/// Sorts touches into groups, and returns the starts. `links` ties touches to further inodes.
fn sort(touches: &mut [Touch], links: Vec<(usize, u64)>, is_undo: bool) -> Vec<usize> {
    let mut sets = Sets(Vec::from_iter(0..touches.len()));
    sets.join_by(touches.iter().map(|it| it.ino).enumerate().chain(links));
    sets.join_by(
        touches
            .iter()
            .map(|it| (it.parent, database_of(it.name())))
            .enumerate(),
    );
    if is_undo {
        // A file continues at its path in a directory that was created again.
        sets.join_by(touches.iter().map(|it| &it.path).enumerate());
    }
    for (index, touch) in touches.iter_mut().enumerate() {
        touch.group = sets.find(index);
    }
    let began = Vec::from_iter(touches.iter().map(|it| it.revision));
    touches.sort_unstable_by_key(|it| (Reverse(began[it.group]), it.group, Reverse(it.revision)));
    let starts =
        (0..touches.len()).filter(|it| *it == 0 || touches[it - 1].group != touches[*it].group);
    starts.chain([touches.len()]).collect()
}
