//! Keeps an undo from showing content to people who could not read it before: by moving an entry back with the
//! later work of others, or by restoring content in a place that has been moved since.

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

/// The number of names read at a time.
const PAGE: usize = 1_000;

const MOVES_OUT: &str = "more people can read the place to which this would move back, and others have written to \
    it since it was moved; move their work away first, or force the undo";
const HAS_MOVED_OUT: &str = "this or its directory has been moved to where more people can read it, and they \
    would see the earlier content; move it back first, or copy that content with `nexus cp --at`";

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
        let mut named = HashMap::new();
        for (ino, left) in returning {
            if let Some(place) = after.file(ino).await?
                && self.may_have_moved(&place, left, &mut named).await?
                && let then = self.tx.view().as_of(before(left))
                && let Some(was) = none_if(Kind::NotFound, then.path_of(ino).await)?.flatten()
                && self.gains_readers(&was, &place).await?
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

    /// Returns the first of the undone operations that wrote a name.
    fn first_write_to(&self, name: &Name) -> Option<Revision> {
        let writes = &self.rows.names.get(name)?.writes;
        writes.iter().map(|(at, _)| *at).find(|at| (self.ours)(*at))
    }

    /// Returns whether an entry, or a directory above it, may have been moved after a revision. `named` caches the
    /// revisions at which directories got their names.
    async fn may_have_moved(
        &self,
        (_, chain): &Found,
        since: Revision,
        named: &mut HashMap<u64, Revision>,
    ) -> Result<bool> {
        let [_, .., ino] = chain[..] else {
            return Ok(false);
        };
        let (view, parent) = (self.tx.view(), chain[chain.len() - 2]);
        let mut states = self
            .rows
            .inodes
            .get(&ino)
            .into_iter()
            .flat_map(InodeRows::known);
        if states.any(|(state, _)| state.parent != parent) {
            return Ok(true);
        }
        for directory in &chain[1..chain.len() - 1] {
            if !named.contains_key(directory) {
                let name = match view.inode(*directory).await? {
                    Some(it) => view.dentry(it.record.parent, &it.record.name).await?,
                    None => None,
                };
                named.insert(*directory, name.map_or(Revision::MAX, |(_, at)| at));
            }
            if named[directory] > since {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns a foreign write after `since` to a file, or to anything in a directory.
    async fn foreign_write(&self, top: u64, since: Revision) -> Result<Option<Revision>> {
        let (view, mut open) = (self.tx.view(), vec![top]);
        while let Some(ino) = open.pop() {
            self.tx.caller.check_may_continue()?;
            let Some(inode) = view.inode(ino).await? else {
                continue;
            };
            if inode.revision > since {
                let history = read_inode(self.tx, ino, since, None).await?;
                let mut writes = history.states.iter().map(|state| state.since);
                if let Some(by) = writes.find(|at| *at > since && !(self.ours)(*at)) {
                    return Ok(Some(by));
                }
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
