//! Works out which names a merge frees in the target, and which entries can take them.
//!
//! A name is free for an entry of the fork if it is unused in the target, or if its current entry
//! is removed, is a directory that the merge empties, or moves away. Whether an entry can move
//! depends in turn on its new name being free. All moves are therefore assumed to succeed at first,
//! and blocked moves are excluded until the remaining ones are consistent.

use std::collections::{HashMap, HashSet};

use nexus_kernel::Result;

use super::apply::{Placement, above};
use super::change::{Planner, TargetEntry};
use super::places::Location;
use super::plan::MovedEntry;
use super::{MergeChange, MergeChangeKind, MergeConflictKind};
use crate::history::diff_tree::{TreeChange, TreeChangeKind};
use crate::path;
use crate::types::Stat;

/// The number of names read from a directory at a time.
const PAGE: usize = 1_000;

/// A directory of the target that the fork has removed.
pub(super) struct RemovedDirectory {
    pub path: String,
    pub ino: u64,
    /// The directory in the fork.
    pub cause: u64,
}

/// A move, made in the fork, of an entry that also exists in the target.
struct Move<'c> {
    new_path: &'c str,
    old: &'c Stat,
    new: &'c Stat,
    ours: TargetEntry,
    /// Whether the move goes ahead: the target has an entry of the same type where the fork had
    /// it, and the move has not been excluded.
    goes: bool,
    to: Option<Location>,
}

impl Move<'_> {
    fn is_there(&self) -> bool {
        let occupant = self.to.as_ref().and_then(Location::occupant);
        occupant.is_some_and(|path| path == self.ours.path)
    }
}

impl Planner<'_, '_> {
    /// Plans the removals and the moves.
    pub(super) async fn names(&mut self, changes: &[TreeChange]) -> Result<()> {
        let mut left_out: HashSet<String> = HashSet::new();
        loop {
            self.begin();
            let (mut moves, lost) = self.goes(changes, &left_out).await?;
            for change in of_kind(changes, TreeChangeKind::Added) {
                self.expect_directory(change).await?;
            }
            for one in &mut moves {
                one.to = self
                    .spot(self.sides.theirs(), one.new_path, one.new.ino.0)
                    .await?;
            }
            let mut blocked = self.blocked(&moves);
            if blocked.is_empty() {
                blocked = self.circular(&moves);
            }
            if blocked.is_empty() {
                self.moves(moves).await?;
                return self.lost(&lost).await;
            }
            left_out.extend(blocked);
        }
    }

    /// Plans the removals and records the freed names. Returns the moves, and separately the moves
    /// of entries that no longer exist in the target.
    async fn goes<'c>(
        &mut self,
        changes: &'c [TreeChange],
        left_out: &HashSet<String>,
    ) -> Result<(Vec<Move<'c>>, Vec<&'c TreeChange>)> {
        for change in of_kind(changes, TreeChangeKind::Removed) {
            self.removed(change).await?;
        }
        let (mut moves, mut lost) = (Vec::new(), Vec::new());
        for change in of_kind(changes, TreeChangeKind::Renamed) {
            let (Some(old), Some(new)) = (&change.old, &change.new) else {
                continue;
            };
            let old_path = change.old_path.as_deref().unwrap_or(&change.path);
            let Some(ours) = self.find(change, old).await? else {
                lost.push(change);
                continue;
            };
            let from = self
                .spot(self.sides.before_of(old.ino.0), old_path, old.ino.0)
                .await?;
            let stayed = from.is_some_and(|from| from.path() == ours.path);
            let goes =
                stayed && ours.record.file_kind() == old.kind && !left_out.contains(&change.path);
            if goes {
                self.plan.freed.insert(ours.path.clone());
            }
            moves.push(Move {
                new_path: &change.path,
                old,
                new,
                ours,
                goes,
                to: None,
            });
        }
        self.free_emptied().await?;
        Ok((moves, lost))
    }

    /// Frees the names of the directories that the merge empties, innermost first.
    async fn free_emptied(&mut self) -> Result<()> {
        let mut going = std::mem::take(&mut self.plan.going);
        going.sort_unstable_by(|one, other| other.path.cmp(&one.path));
        for directory in going {
            self.tx.caller.check_may_continue()?;
            if self.is_emptied(&directory).await? {
                self.plan.causes.current = Some(directory.cause);
                self.plan.freed.insert(directory.path.clone());
                self.plan
                    .note(MergeChangeKind::Removed, directory.path.clone());
                self.plan.emptied.push(directory);
            }
        }
        Ok(())
    }

    async fn is_emptied(&self, directory: &RemovedDirectory) -> Result<bool> {
        let mut pages = self.tx.view().child_pages(directory.ino, PAGE);
        while let Some(children) = pages.next_page().await? {
            let mut paths = children
                .iter()
                .map(|child| path::join(&directory.path, &child.name));
            if !paths.all(|path| self.plan.freed.contains(&path)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Records a directory that will be created and takes its name, so that entries can move into it.
    async fn expect_directory(&mut self, change: &TreeChange) -> Result<()> {
        let Some(new) = change.new.as_ref().filter(|new| new.is_dir()) else {
            return Ok(());
        };
        let ino = new.ino.0;
        if let Some(spot) = self.spot(self.sides.theirs(), &change.path, ino).await?
            && self.is_free(&spot)
        {
            match self.plan.taken.take(&spot) {
                true => self.places.made(ino, &spot),
                false => self.places.left_out(ino),
            }
        }
        Ok(())
    }

    pub(super) fn is_free(&self, spot: &Location) -> bool {
        spot.found.is_none() || self.plan.freed.contains(&spot.path())
    }

    /// Returns the moves that cannot be made, identified by their new paths in the fork.
    fn blocked(&self, moves: &[Move<'_>]) -> HashSet<String> {
        let going = || moves.iter().filter(|one| one.goes);
        let mut takers: HashMap<String, &Move<'_>> = HashMap::new();
        let mut stay = Vec::new();
        let mut taken = self.plan.taken.clone();
        for one in going() {
            let free = one
                .to
                .as_ref()
                .filter(|to| self.is_free(to) && taken.take(to));
            match free {
                Some(to) if !one.is_there() => takers.extend(to.occupant().zip(Some(one))),
                _ => stay.push(one),
            }
        }
        let mut blocked = HashSet::new();
        while let Some(one) = stay.pop() {
            blocked.insert(one.new_path.to_owned());
            // The move that needed this entry's old name is blocked too.
            stay.extend(takers.remove(&one.ours.path));
        }
        blocked
    }

    /// Returns the moves that would put a directory inside itself, as when the fork has moved `a`
    /// into `b` and the target has moved `b` into `a`. They are identified as in `blocked`.
    fn circular(&self, moves: &[Move<'_>]) -> HashSet<String> {
        let going = || moves.iter().filter(|one| one.goes && one.new.is_dir());
        let by_path: HashMap<&str, &Move<'_>> = going().map(|one| (&*one.ours.path, one)).collect();
        // The move that carries another move's destination along.
        let carrier = |one: &&Move<'_>| {
            let destination = self.places.existing_above(one.to.as_ref()?);
            above(destination).find_map(|path| by_path.get(path).copied())
        };
        let is_circular = |one: &&Move<'_>| {
            // The bound ends a cycle that this move is not part of.
            std::iter::successors(carrier(one), carrier)
                .take(by_path.len().min(path::DEPTH_MAX))
                .any(|other| other.new_path == one.new_path)
        };
        going()
            .filter(is_circular)
            .map(|one| one.new_path.to_owned())
            .collect()
    }

    async fn moves(&mut self, moves: Vec<Move<'_>>) -> Result<()> {
        for one in in_order(moves) {
            self.plan.causes.current = Some(one.new.ino.0);
            let Some(to) = &one.to else {
                self.conflict(MergeConflictKind::Renamed, one.ours.path);
                continue;
            };
            self.take_changes((one.new_path, one.old, one.new), &one.ours)
                .await?;
            if one.is_there() {
                continue;
            }
            let to = to.clone();
            if !one.goes || !self.plan.taken.take(&to) {
                self.conflict(MergeConflictKind::Renamed, to.path());
                continue;
            }
            let from = one.ours.path.clone();
            let moved = MovedEntry {
                old: one.old.clone(),
                ours: one.ours,
                to: to.path(),
            };
            self.plan.moved.insert(from.clone(), moved);
            self.plan.causes.effective.insert(one.new.ino.0);
            self.plan.changes.push(MergeChange {
                kind: MergeChangeKind::Renamed,
                path: to.path(),
                old_path: Some(from.clone()),
            });
            self.plan.placements.push(Placement::Move { from, to });
        }
        Ok(())
    }

    async fn lost(&mut self, lost: &[&TreeChange]) -> Result<()> {
        for change in lost {
            self.plan.causes.current = Some(change.stat().ino.0);
            match &change.new {
                Some(new) if !new.is_dir() => self.add_again(&change.path, new).await?,
                // The directory's contents no longer exist in the target either.
                _ => _ = self.conflict(MergeConflictKind::Renamed, self.path_by_name(&change.path)),
            }
        }
        Ok(())
    }
}

pub(super) fn of_kind(
    changes: &[TreeChange],
    kind: TreeChangeKind,
) -> impl Iterator<Item = &TreeChange> {
    changes.iter().filter(move |change| change.kind == kind)
}

/// Orders the moves so that each name is freed before it is taken. A cycle starts at an arbitrary
/// move.
fn in_order(moves: Vec<Move<'_>>) -> Vec<Move<'_>> {
    let frees: HashMap<String, usize> = moves
        .iter()
        .enumerate()
        .filter(|(_, one)| one.goes)
        .map(|(i, one)| (one.ours.path.clone(), i))
        .collect();
    let mut rest: Vec<Option<Move<'_>>> = moves.into_iter().map(Some).collect();
    let mut ordered = Vec::with_capacity(rest.len());
    for i in 0..rest.len() {
        let mut chain = Vec::new();
        let mut next = Some(i);
        while let Some(one) = next.and_then(|i| rest[i].take()) {
            let to = one.to.as_ref().and_then(Location::occupant);
            next = to.and_then(|to| frees.get(&to).copied());
            chain.push(one);
        }
        ordered.extend(chain.into_iter().rev());
    }
    ordered
}
