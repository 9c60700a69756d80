//! Keeps an undo from showing content to people who could not read it before: by moving an entry back with
//! later work that remains, by returning an entry or its content to a place that has been moved since, or by
//! returning a directory to the place of one that has been restricted.

use std::cmp::Reverse;
use std::collections::HashMap;

use nexus_kernel::{Kind, Result, Revision};
use nexus_service_api::Target;
use nexus_service_api::helpers::none_if;

use super::conflicts::Cause;
use super::places::{DirectoryPaths, Found, is_dir};
use super::rows::{InodeRows, read_inode};
use super::structure::{Problem, TreeCheck};
use crate::history::identity::{Name, before};
use crate::keys;
use crate::types::Ino;
use crate::view::View;

/// The number of names read at a time.
const PAGE: usize = 1_000;

const MOVES_OUT: &str = "more people can read the place to which this would move back, and it has changes from \
    after its move that would remain; move that work away first, or force the undo";
const SUBZONE_MOVES_OUT: &str = "more people can read the place to which this would move back, and they would \
    see what has been done in its subzone since the move; share it with them first, or force an undo of the move";
const HAS_MOVED_OUT: &str = "this or its directory has been moved to where more people can read it, and they \
    would see the earlier content; move it back first, or copy that content with `nexus cp --at`";
const REPLACES_RESTRICTED: &str = "this earlier directory would take the place of a restricted one, and more people \
    could read it; force an undo and restrict it again, or copy its files with `nexus cp -r --at`";

/// The inodes on the former paths of directories, each with the revision since which that path had held.
#[derive(Default)]
struct FormerChains(HashMap<u64, (Vec<u64>, Revision)>);

impl FormerChains {
    /// Returns the inodes on a directory's path in a view, which must be no later than those of earlier calls.
    async fn of(&mut self, directory: u64, then: View<'_>) -> Result<Option<&[u64]>> {
        let known = self.0.get(&directory);
        if known.is_none_or(|(_, since)| Some(*since) > then.at) {
            let Some(place) = then.path_of(directory).await? else {
                return Ok(None);
            };
            let mut since = Revision::ZERO;
            for (parent, name) in names_on(&place) {
                let dentry = then.dentry(parent, &name).await?;
                since = since.max(dentry.map_or(Revision::MAX, |(_, at)| at));
            }
            self.0.insert(directory, (place.1, since));
        }
        Ok(self.0.get(&directory).map(|(chain, _)| &chain[..]))
    }
}

/// Returns each name on a path, with its directory.
fn names_on((path, chain): &Found) -> impl Iterator<Item = Name> {
    let names = path.split('/').filter(|name| !name.is_empty());
    chain.iter().copied().zip(names.map(str::to_owned))
}

impl TreeCheck<'_, '_> {
    /// Returns the entries whose changes would give content new readers.
    pub(super) async fn exposures(
        &self,
        now: &mut DirectoryPaths<'_>,
        after: &mut DirectoryPaths<'_>,
    ) -> Result<Vec<Problem>> {
        let (mut problems, mut returning) = (self.lifted_restrictions().await?, Vec::new());
        for (ino, moves) in &self.plan.moves {
            for (index, to) in moves.gained.iter().enumerate() {
                let (from, left) = (moves.lost.get(index), self.first_write_to(to));
                let moves_out = self.moves_out(*ino, (from, to), now, after).await?;
                if moves_out
                    && let Some(cause) = self.lasting_work(*ino, left.unwrap_or_default()).await?
                {
                    problems.push(Problem { ino: *ino, cause });
                }
                if moves_out || moves.lost.is_empty() {
                    returning.extend(left.map(|at| (*ino, at)));
                }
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
                && self.gains_readers_since(then, ino, &place).await? == Some(true)
                && !self.had_readers_before_move(ino, &place, left).await?
            {
                // A restore would override a conflict that can be forced.
                let cause = Cause::exposure(None, false, HAS_MOVED_OUT);
                problems.push(Problem { ino, cause });
            }
        }
        Ok(problems)
    }

    /// Returns the directories that would take the path of a restricted one, or of one above it. Roles stay with
    /// their inode, so the path would be open again.
    async fn lifted_restrictions(&self) -> Result<Vec<Problem>> {
        let (authorizer, mut problems) = (&self.tx.tree().authorizer, Vec::new());
        if !authorizer.may_restrict() || !self.plan.names.values().flatten().any(is_dir) {
            return Ok(problems);
        }
        let root = Target {
            path: "/",
            inodes: &[Ino::ROOT.0],
        };
        for restricted in authorizer.restricted_below(root).await? {
            let loses_name = |name: Name| self.plan.names.contains_key(&name);
            if names_on(&restricted).any(loses_name)
                && let Some(other) = self.directory_after(&restricted.0).await?
                && let Some(&ino) = other.1.iter().find(|ino| !restricted.1.contains(ino))
                && self.gains_readers(&restricted, &other).await?
            {
                // A restore would override a conflict that can be forced.
                let cause = Cause::exposure(None, !self.is_restore, REPLACES_RESTRICTED);
                problems.push(Problem { ino, cause });
            }
        }
        Ok(problems)
    }

    /// Returns the directory that a path would lead to after the plan.
    async fn directory_after(&self, path: &str) -> Result<Option<Found>> {
        let mut chain = vec![Ino::ROOT.0];
        for name in path.split('/').skip(1) {
            let name = (chain[chain.len() - 1], name.to_owned());
            let dentry = match self.plan.names.get(&name) {
                Some(planned) => *planned,
                None => self.tx.view().dentry(name.0, &name.1).await?.map(|it| it.0),
            };
            match dentry.filter(is_dir) {
                Some(dentry) => chain.push(dentry.ino),
                None => return Ok(None),
            }
        }
        Ok(Some((path.to_owned(), chain)))
    }

    /// Returns whether an entry gains readers by the name `to`, compared with the name `from` or, if it has been
    /// deleted, with its last place.
    async fn moves_out(
        &self,
        ino: u64,
        (from, to): (Option<&Name>, &Name),
        now: &mut DirectoryPaths<'_>,
        after: &mut DirectoryPaths<'_>,
    ) -> Result<bool> {
        if !from.map_or_else(|| self.has_been_outside(ino, to.0), |from| from.0 != to.0) {
            return Ok(false);
        }
        let is = if let Some(from) = from
            && let Some(place) = now.name(from, ino).await?
        {
            Some(place)
        } else {
            self.tx.view().last_path_of(ino).await?
        };
        match is.zip(after.name(to, ino).await?) {
            Some((is, will_be)) => self.gains_readers(&is, &will_be).await,
            None => Ok(false),
        }
    }

    /// Returns whether an inode has been in another directory during or since the undone operations.
    fn has_been_outside(&self, ino: u64, directory: u64) -> bool {
        let rows = self.rows.inodes.get(&ino);
        let mut states = rows.into_iter().flat_map(InodeRows::known);
        states.any(|(state, _)| state.parent != directory)
    }

    async fn gains_readers(&self, from: &Found, to: &Found) -> Result<bool> {
        if from.1 == to.1 {
            return Ok(false);
        }
        let [from, to] = [from, to].map(|(path, inodes)| Target { path, inodes });
        let readers = self.tx.tree().authorizer.new_readers(from, to).await?;
        Ok(!readers.is_empty())
    }

    /// Returns whether an entry has readers in `place` that it lacked in an earlier view, or `None` if it had no
    /// known path then.
    async fn gains_readers_since(
        &self,
        then: View<'_>,
        ino: u64,
        place: &Found,
    ) -> Result<Option<bool>> {
        let Some(was) = none_if(Kind::NotFound, then.path_of(ino).await)?.flatten() else {
            return Ok(None);
        };
        self.gains_readers(&was, place).await.map(Some)
    }

    /// Returns whether the state that an entry had until `left` dates from before one of the undone moves, when it
    /// had the readers that it gets in `place`.
    async fn had_readers_before_move(
        &self,
        ino: u64,
        place: &Found,
        left: Revision,
    ) -> Result<bool> {
        let writes = names_on(place).filter_map(|name| self.first_write_to(&name));
        let first = writes.min();
        let Some(moved) = first.filter(|moved| *moved < left) else {
            return Ok(false);
        };
        let lasting = self.lasting_write_to(ino, moved).await?;
        if lasting.is_some_and(|by| by < left) {
            return Ok(false);
        }
        let then = self.tx.view().as_of(before(moved));
        Ok(self.gains_readers_since(then, ino, place).await? == Some(false))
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
        if self.has_been_outside(ino, parent) {
            return Ok(true);
        }
        let was = none_if(Kind::NotFound, former.of(parent, then).await)?.flatten();
        Ok(was != Some(&chain[..chain.len() - 1]))
    }

    /// Returns the first write after `since` to an inode itself that the plan does not revert.
    async fn lasting_write_to(&self, ino: u64, since: Revision) -> Result<Option<Revision>> {
        let history = read_inode(self.tx, ino, since, None).await?;
        let writes = history.states.iter().map(|state| state.since);
        let stays = self.staying.is_named(ino);
        for at in writes.filter(|at| *at > since && (stays || !(self.ours)(*at))) {
            // The rebuilding of a deleted tree changes nothing, and is not logged.
            if self.tx.view().get(&keys::log(at)).await?.is_some() {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }

    /// Returns a conflict for a write after `since` that the plan does not revert, to a file or to anything in a
    /// directory. The writes in a subzone are not known here.
    async fn lasting_work(&self, top: u64, since: Revision) -> Result<Option<Cause>> {
        let (view, mut open) = (self.tx.view(), vec![top]);
        while let Some(ino) = open.pop() {
            self.tx.caller.check_may_continue()?;
            if self.tx.tree().mounts.is_subzone(ino) {
                // A restore would override a conflict that can be forced.
                return Ok(Some(Cause::exposure(
                    None,
                    !self.is_restore,
                    SUBZONE_MOVES_OUT,
                )));
            }
            let inode = view.inode(ino).await?;
            if inode.as_ref().is_none_or(|it| it.revision > since)
                && let Some(by) = self.lasting_write_to(ino, since).await?
            {
                return Ok(Some(Cause::exposure(Some(by), true, MOVES_OUT)));
            }
            if inode.is_some_and(|it| it.record.is_dir()) {
                let mut pages = view.child_pages(ino, PAGE);
                while let Some(children) = pages.next_page().await? {
                    open.extend(children.iter().map(|child| child.dentry.ino));
                }
            }
        }
        Ok(None)
    }
}
