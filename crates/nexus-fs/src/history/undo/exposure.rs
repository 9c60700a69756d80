//! Keeps an undo from showing content to people who could not read it before: by moving an entry back with the
//! later work of others, or by restoring content in a place that has been moved since.

use std::cmp::Reverse;
use std::collections::HashMap;

use nexus_kernel::{Kind, Result, Revision};
use nexus_service_api::Target;
use nexus_service_api::helpers::none_if;

use super::conflicts::Cause;
use super::places::{DirectoryPaths, Found};
use super::plan::Moves;
use super::rows::{InodeRows, read_inode};
use super::structure::{Problem, TreeCheck};
use crate::history::identity::{Name, before};
use crate::view::View;

/// The number of names read at a time.
const PAGE: usize = 1_000;

const MOVES_OUT: &str = "more people can read the place to which this would move back, and others have written to \
    it since it was moved; move their work away first, or force the undo";
const HAS_MOVED_OUT: &str = "this or its directory has been moved to where more people can read it, and they \
    would see the earlier content; move it back first, or copy that content with `nexus cp --at`";

/// The inodes on the former paths of directories, each with the revision since which that path had held.
#[derive(Default)]
struct FormerChains(HashMap<u64, (Vec<u64>, Revision)>);

impl FormerChains {
    /// Returns the inodes on a directory's path in a view, which must be no later than those of earlier calls.
    async fn of(&mut self, directory: u64, then: View<'_>) -> Result<Option<&[u64]>> {
        let known = self.0.get(&directory);
        if known.is_none_or(|(_, since)| Some(*since) > then.at) {
            let Some((path, chain)) = then.path_of(directory).await? else {
                return Ok(None);
            };
            let mut since = Revision::ZERO;
            for (parent, name) in chain
                .iter()
                .zip(path.split('/').filter(|it| !it.is_empty()))
            {
                let dentry = then.dentry(*parent, name).await?;
                since = since.max(dentry.map_or(Revision::MAX, |(_, at)| at));
            }
            self.0.insert(directory, (chain, since));
        }
        Ok(self.0.get(&directory).map(|(chain, _)| &chain[..]))
    }
}

impl TreeCheck<'_, '_> {
    /// Returns the entries whose changes would give content new readers.
    pub(super) async fn exposures(
        &self,
        now: &mut DirectoryPaths<'_>,
        after: &mut DirectoryPaths<'_>,
    ) -> Result<Vec<Problem>> {
        let (mut problems, mut returning) = (Vec::new(), Vec::new());
        for (ino, moves) in &self.plan.moves {
            problems.extend(self.of_move(*ino, moves, now, after).await?);
            if let ([], [name, ..]) = (&moves.lost[..], &moves.gained[..]) {
                returning.extend(self.first_write_to(name).map(|at| (*ino, at)));
            }
        }
        for (ino, _) in self.plan.inodes.iter().filter(|it| it.1.contents.is_some()) {
            let writes = self.rows.inodes.get(ino).map(|it| &it.timeline.writes);
            let mut writes = writes.into_iter().flatten().map(|(at, _)| *at);
            returning.extend(writes.find(|at| (self.ours)(*at)).map(|at| (*ino, at)));
        }
        // Latest first, so that one lookup of a directory serves all its earlier entries.
        returning.sort_unstable_by_key(|(ino, left)| (Reverse(*left), *ino));
        returning.dedup();
        let mut former = FormerChains::default();
        for (ino, left) in returning {
            if let Some(place) = after.file(ino).await?
                && let then = self.tx.view().as_of(before(left))
                && self.may_have_moved(&place, then, &mut former).await?
                && let Some(was) = none_if(Kind::NotFound, then.path_of(ino).await)?.flatten()
                && self.gains_readers(&was, &place).await?
                && !self.had_readers_before_move(ino, &place, left).await?
            {
                // A restore would override a conflict that can be forced.
                let cause = Cause::explained(None, false, HAS_MOVED_OUT);
                problems.push(Problem { ino, cause });
            }
        }
        Ok(problems)
    }

    /// Checks that an entry which moves back gains no readers, or has nothing that is new to them.
    async fn of_move(
        &self,
        ino: u64,
        moves: &Moves,
        now: &mut DirectoryPaths<'_>,
        after: &mut DirectoryPaths<'_>,
    ) -> Result<Option<Problem>> {
        let renames = moves.lost.iter().zip(&moves.gained);
        for (from, to) in renames.filter(|(from, to)| from.0 != to.0) {
            if let Some(is) = now.name(from, ino).await?
                && let Some(will_be) = after.name(to, ino).await?
                && self.gains_readers(&is, &will_be).await?
                && let moved = self.first_write_to(to).unwrap_or_default()
                && let Some(by) = self.foreign_write(ino, moved).await?
            {
                let cause = Cause::explained(Some(by), true, MOVES_OUT);
                return Ok(Some(Problem { ino, cause }));
            }
        }
        Ok(None)
    }

    async fn gains_readers(&self, from: &Found, to: &Found) -> Result<bool> {
        if from.1 == to.1 {
            return Ok(false);
        }
        let [from, to] = [from, to].map(|(path, inodes)| Target { path, inodes });
        let readers = self.tx.tree().authorizer.new_readers(from, to).await?;
        Ok(!readers.is_empty())
    }

    /// Returns whether the state that an entry had until `left` dates from before a move that the plan reverts, when it
    /// had the readers that it gets in `place`.
    async fn had_readers_before_move(
        &self,
        ino: u64,
        place: &Found,
        left: Revision,
    ) -> Result<bool> {
        let moves = place.1.iter().filter_map(|it| self.plan.moves.get(it));
        let names = moves.flat_map(|it| &it.gained);
        let first = names.filter_map(|name| self.first_write_to(name)).min();
        let Some(moved) = first.filter(|moved| *moved < left) else {
            return Ok(false);
        };
        let by_others = self.foreign_write_to(ino, moved).await?;
        if by_others.is_some_and(|by| by < left) {
            return Ok(false);
        }
        let then = self.tx.view().as_of(before(moved));
        match none_if(Kind::NotFound, then.path_of(ino).await)?.flatten() {
            Some(was) => Ok(!self.gains_readers(&was, place).await?),
            None => Ok(false),
        }
    }

    /// Returns the first of the undone operations that wrote a name.
    fn first_write_to(&self, name: &Name) -> Option<Revision> {
        let writes = &self.rows.names.get(name)?.writes;
        writes.iter().map(|(at, _)| *at).find(|at| (self.ours)(*at))
    }

    /// Returns whether an entry may have been below other directories in an earlier view.
    async fn may_have_moved(
        &self,
        (_, chain): &Found,
        then: View<'_>,
        former: &mut FormerChains,
    ) -> Result<bool> {
        let [.., parent, ino] = chain[..] else {
            return Ok(false);
        };
        let rows = self.rows.inodes.get(&ino);
        let mut states = rows.into_iter().flat_map(InodeRows::known);
        if states.any(|(state, _)| state.parent != parent) {
            return Ok(true);
        }
        let was = none_if(Kind::NotFound, former.of(parent, then).await)?.flatten();
        Ok(was != Some(&chain[..chain.len() - 1]))
    }

    /// Returns the first foreign write after `since` to an inode itself.
    async fn foreign_write_to(&self, ino: u64, since: Revision) -> Result<Option<Revision>> {
        let history = read_inode(self.tx, ino, since, None).await?;
        let mut writes = history.states.iter().map(|state| state.since);
        Ok(writes.find(|at| *at > since && !(self.ours)(*at)))
    }

    /// Returns a foreign write after `since` to a file, or to anything in a directory.
    async fn foreign_write(&self, top: u64, since: Revision) -> Result<Option<Revision>> {
        let (view, mut open) = (self.tx.view(), vec![top]);
        while let Some(ino) = open.pop() {
            self.tx.caller.check_may_continue()?;
            let Some(inode) = view.inode(ino).await? else {
                continue;
            };
            if inode.revision > since
                && let Some(by) = self.foreign_write_to(ino, since).await?
            {
                return Ok(Some(by));
            }
            if inode.record.is_dir() {
                let mut pages = view.child_pages(ino, PAGE);
                while let Some(children) = pages.next_page().await? {
                    open.extend(children.iter().map(|child| child.dentry.ino));
                }
            }
        }
        Ok(None)
    }
}
