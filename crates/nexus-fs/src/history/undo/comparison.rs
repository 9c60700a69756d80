//! Selects the rows for a restore, by comparing a directory's past and current states.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use nexus_api::proposal_paths;
use nexus_kernel::{Error, Result, Revision};
use nexus_service_api::Action;

use super::limits::Extent;
use super::places::{DirectoryPaths, is_dir};
use super::restore::Restoration;
use super::selection::{Act, Selection, Touch};
use super::undelete::Former;
use super::visibility::permit_one;
use crate::history::fork::is_forked;
use crate::history::handover::Handovers;
use crate::history::identity::Name;
use crate::path;
use crate::records::{DentryRecord, InodeRecord};
use crate::resolve::{End, ResolvedPath};
use crate::session::Session;
use crate::types::{FileKind, Ino};
use crate::view::View;

/// The number of names read at a time.
pub(super) const PAGE: usize = 1_000;

/// Collects the rows that differ between a point in history and now.
pub(super) struct Comparison<'c> {
    pub session: &'c Session,
    pub then: View<'c>,
    pub now: View<'c>,
    pub since: Revision,
    pub selection: Selection,
    extent: Extent<'c>,
    /// The mount points whose names are not compared.
    pub kept_mounts: &'c [u64],
    /// The size of the selected paths.
    bytes: usize,
    /// Past directories that have not been compared yet, with their paths. Paths are kept
    /// afterwards only for touched rows.
    stack: Vec<(u64, String)>,
    /// Directories that exist only now and have not been searched yet.
    added: Vec<(u64, String)>,
    /// Inodes that were moved in from elsewhere, each with its old name.
    came: Vec<(u64, Name)>,
    seen: BTreeSet<u64>,
}

impl<'c> Comparison<'c> {
    pub(super) fn new(
        session: &'c Session,
        point: Revision,
        extent: Extent<'c>,
        kept_mounts: &'c [u64],
    ) -> Self {
        let at = |at| View {
            tree: &session.zone,
            at,
            fresh: true,
            overlay: None,
            baseline: None,
        };
        Self {
            session,
            then: at(Some(point)),
            now: at(None),
            since: point.next(),
            selection: Selection {
                point: Some(point),
                ..Selection::default()
            },
            extent,
            kept_mounts,
            bytes: 0,
            stack: Vec::new(),
            added: Vec::new(),
            came: Vec::new(),
            seen: BTreeSet::new(),
        }
    }

    /// Adds a path to restore. `has_directory` is true if one of its ancestors is being restored too.
    pub(super) async fn add_seed(
        &mut self,
        request: &Restoration,
        path: &str,
        has_directory: bool,
    ) -> Result<()> {
        let then = self.session.caller.resolve(&self.then, path, false).await?;
        if proposal_paths::contains(path) {
            Box::pin(self.check_proposal_existed(path, &then)).await?;
        }
        self.session.caller.permit_at(Action::Read, &then).await?;
        let now = self.session.caller.resolve(&self.now, path, false).await?;
        let (was, is) = (found(&then), found(&now));
        for place in [&then, &now]
            .into_iter()
            .filter(|place| place.found().is_ok())
        {
            self.session
                .caller
                .permit_below(Action::Write, path, &place.chain)
                .await?;
        }
        if was.is_none() && is.is_none() {
            return Err(Error::not_found(
                "this path does not exist now and did not exist at that point; list the \
                 directory as of that point",
            )
            .with("path", path));
        }
        let parent = |name: &Option<Name>| name.as_ref().map_or(Ino::ROOT.0, |name| name.0);
        if request.only_deleted {
            let (entry, name) = (then.found()?, was.and_then(|(name, _)| name));
            let mut occupant = now.found().ok();
            // A deleted entry returns to its directory, even if that has moved.
            match (&name, self.now.path_of(parent(&name)).await?) {
                (Some((parent, name)), Some((moved, chain))) => {
                    permit_one(self.session, Action::Stat, *parent, (&moved, &chain)).await?;
                    occupant = self.now.dentry(*parent, name).await?.map(|(it, _)| it);
                }
                _ => {
                    self.check_parent((&request.path, path), &then, &now)
                        .await?;
                }
            }
            let (parent, path) = (parent(&name), path.to_owned());
            return self
                .add_deleted(Former {
                    parent,
                    path,
                    entry,
                    occupant,
                })
                .await;
        }
        if !has_directory {
            self.check_parent((&request.path, path), &then, &now)
                .await?;
        }
        for (name, ino) in [&was, &is].into_iter().flatten() {
            self.touch(*ino, (parent(name), path), Act::Write)?;
        }
        if let End::Found(dentry) = then.end {
            if is.is_none_or(|(_, ino)| ino != dentry.ino) {
                self.displaced(dentry).await?;
            }
            self.enter(dentry, path);
        }
        if let End::Found(dentry) = now.end {
            self.came(dentry, path).await?;
        }
        Ok(())
    }

    /// Refuses a point from before a proposal's current fork or subfork, at which all its files would seem
    /// to be missing.
    async fn check_proposal_existed(&self, path: &str, then: &ResolvedPath<'_>) -> Result<()> {
        let now = self.session.caller.resolve(&self.now, path, false).await?;
        // The fork is an entry of the zone's root.
        let top = now.chain.get(1).copied();
        if top.is_none() || top == then.chain.get(1).copied() {
            return Ok(());
        }
        self.session.caller.permit_at(Action::Read, &now).await?;
        Err(Error::conflict(
            "nothing was restored, because that point is from before this key's proposal began; take \
             your own changes back with `nexus undo`, or read the old content with `nexus cat --at` \
             and write it again",
        )
        .with("path", path))
    }

    /// Fails unless an entry that returns to its old parent ends up at the path that was asked for.
    /// If `top` is a directory, it may have moved as a whole, because a snapshot follows it.
    async fn check_parent(
        &self,
        (top, path): (&str, &str),
        then: &ResolvedPath<'_>,
        now: &ResolvedPath<'_>,
    ) -> Result<()> {
        let Some((Some(old_name), _)) = found(then) else {
            return Ok(());
        };
        let mut directories = DirectoryPaths::now(self.now);
        let parent = directories.directory(old_name.0).await?;
        let Some((parent, _)) = parent.found() else {
            return self.check_deleted_parent(then, now).await;
        };
        if found(now).is_some_and(|(name, _)| name.as_ref() != Some(&old_name)) {
            return Err(parent_displaced(path));
        }
        let afterwards = path::join(parent, &old_name.1);
        if afterwards == then.path || path == top && then.kind() == Some(FileKind::Directory) {
            return Ok(());
        }
        if path != top {
            let top_then = self.session.caller.resolve(&self.then, top, true).await?;
            let top_now = directories.directory(top_then.found()?.ino).await?;
            let below_top = top_now
                .found()
                .and_then(|(top, _)| afterwards.strip_prefix(top));
            if below_top == Some(&path[top.len()..]) {
                return Ok(());
            }
        }
        Err(parent_displaced(path))
    }

    /// Fails unless the deleted directories above a path can [return](super::parents) where they were.
    async fn check_deleted_parent(
        &self,
        then: &ResolvedPath<'_>,
        now: &ResolvedPath<'_>,
    ) -> Result<()> {
        let above = &then.chain[..then.chain.len() - 1];
        let mut is_in_place = matches!(now.end, End::Found(_) | End::Missing(_));
        for (pair, name) in above.windows(2).zip(path::names(&then.path)) {
            let last = self.now.last_state(pair[1]).await?;
            is_in_place &= last.is_some_and(|it| (it.parent, &*it.name) == (pair[0], name));
        }
        let parent = above[above.len() - 1];
        if is_forked(parent) && self.now.inode(parent).await?.is_some() {
            return Err(directory_gone(&then.path));
        }
        match is_in_place {
            true => self.session.await_purge(parent).await,
            false => Err(parent_displaced(&then.path)),
        }
    }

    /// Selects an inode under a name. The path is only that name if the caller may not see it.
    pub(super) fn touch(&mut self, ino: u64, (parent, path): (u64, &str), act: Act) -> Result<()> {
        self.bytes += path.len();
        self.selection
            .touches
            .push(Touch::new(self.since, ino, (parent, path), act));
        self.extent.check(self.selection.touches.len(), self.bytes)
    }

    fn enter(&mut self, dentry: DentryRecord, path: &str) {
        if is_dir(&dentry) && self.seen.insert(dentry.ino) {
            self.stack.push((dentry.ino, path.to_owned()));
        }
    }

    pub(super) async fn walk(mut self) -> Result<Selection> {
        while let Some((dir, path)) = self.stack.pop() {
            self.session.caller.check_may_continue()?;
            self.compare(dir, &path).await?;
        }
        let compared = self.selection.touches.len();
        while let Some((dir, path)) = self.added.pop() {
            self.session.caller.check_may_continue()?;
            self.look_through(dir, &path).await?;
        }
        // New directories are emptied first, from the inside out.
        self.selection.touches[compared..].reverse();
        self.selection.touches.rotate_left(compared);
        self.send_back().await?;
        Ok(self.selection)
    }

    /// Searches a new directory for entries that were moved into it, which must not be removed with
    /// it. A job removes every entry by itself.
    async fn look_through(&mut self, dir: u64, path: &str) -> Result<()> {
        for (name, dentry) in self.children(self.now, dir).await? {
            let path = path::join(path, &name);
            if self.came(dentry, &path).await? || matches!(self.extent, Extent::Job) {
                self.touch(dentry.ino, (dir, &path), Act::Write)?;
            }
        }
        Ok(())
    }

    async fn compare(&mut self, dir: u64, path: &str) -> Result<()> {
        let mut was = self.children(self.then, dir).await?;
        let mut is = self.children(self.now, dir).await?;
        is.retain(|name, now| !self.kept_mounts.contains(&now.ino) || was.remove(name).is_none());
        for (name, dentry) in &is {
            if was.get(name) != Some(dentry) {
                let path = path::join(path, name);
                self.touch(dentry.ino, (dir, &path), Act::Write)?;
                self.came(*dentry, &path).await?;
            }
        }
        for (name, dentry) in &was {
            let path = path::join(path, name);
            if is.get(name) != Some(dentry) {
                self.touch(dentry.ino, (dir, &path), Act::Delete)?;
                self.displaced(*dentry).await?;
            }
            self.enter(*dentry, &path);
        }
        was.retain(|name, dentry| is.get(name) == Some(dentry));
        self.changed(&was, (dir, path)).await
    }

    async fn children(&self, view: View<'_>, dir: u64) -> Result<BTreeMap<String, DentryRecord>> {
        let mut all = BTreeMap::new();
        let mut pages = view.child_pages(dir, PAGE);
        while let Some(children) = pages.next_page().await? {
            for child in children {
                // A run fork is private to its creator, so restoring the directory around it
                // neither removes nor revives it.
                if view.tree.run_fork_at(child.dentry.ino).await?.is_none() {
                    all.insert(child.name, child.dentry);
                }
            }
        }
        Ok(all)
    }

    /// Records an entry that has left its old location and may have moved elsewhere.
    async fn displaced(&mut self, dentry: DentryRecord) -> Result<()> {
        // A job does not compare again, so a deleted tree must not be purged while it works.
        if is_dir(&dentry) && matches!(self.extent, Extent::Job) {
            self.session.await_purge(dentry.ino).await?;
        }
        let Some(inode) = self.now.inode(dentry.ino).await? else {
            return Ok(());
        };
        if is_dir(&dentry) {
            self.selection.seen.insert(dentry.ino);
        }
        if let Some(name) = self.named(self.now, &inode.record, dentry.ino).await? {
            self.touch(dentry.ino, (name.0, &name.1), Act::Move)?;
        }
        Ok(())
    }

    /// Records an entry that has appeared. Returns whether its inode existed at the restore point,
    /// possibly elsewhere.
    async fn came(&mut self, dentry: DentryRecord, path: &str) -> Result<bool> {
        let ino = dentry.ino;
        let mut inode = self.then.inode(ino).await?;
        if let Some(then) = inode.as_ref().filter(|_| !self.kept_mounts.is_empty()) {
            // A subzone brings back what has left it, so that is new here.
            let mut handovers = Handovers::of(self.now).await?;
            if let Some(top) = handovers.top_of(then.record.parent, self.since.0).await?
                && let Some(top) = self.then.inode(top).await?
                && let Some((point, _)) =
                    self.now.dentry(top.record.parent, &top.record.name).await?
                && self.kept_mounts.contains(&point.ino)
            {
                inode = None;
            }
        }
        let Some(inode) = inode else {
            if is_dir(&dentry) {
                self.added.push((ino, path.to_owned()));
            }
            return Ok(false);
        };
        if let Some(name) = self.named(self.then, &inode.record, ino).await? {
            self.came.push((ino, name));
        }
        Ok(true)
    }

    /// Moves each entry that was moved in back to its old name, if that name is or will be free.
    /// Otherwise the entry stays.
    async fn send_back(&mut self) -> Result<()> {
        let mut came = std::mem::take(&mut self.came);
        let touches = self.selection.touches.iter().filter(|_| !came.is_empty());
        let names: HashSet<_> = touches.map(|it| (it.parent, it.name())).collect();
        came.retain(|(_, name)| !names.contains(&(name.0, &*name.1)));
        for (ino, name) in came {
            match self.now.dentry(name.0, &name.1).await? {
                Some((there, by)) if there.ino != ino => {
                    self.selection.hidden.insert(ino, by);
                }
                Some(_) => {}
                None => self.touch(ino, (name.0, &name.1), Act::Move)?,
            }
        }
        Ok(())
    }

    async fn named(&self, view: View<'_>, inode: &InodeRecord, ino: u64) -> Result<Option<Name>> {
        let dentry = view.dentry(inode.parent, &inode.name).await?;
        let is_named = dentry.is_some_and(|(dentry, _)| dentry.ino == ino);
        Ok(is_named.then(|| (inode.parent, inode.name.clone())))
    }

    /// Marks the inodes that have changed since the restore point as touched.
    async fn changed(
        &mut self,
        was: &BTreeMap<String, DentryRecord>,
        (dir, path): (u64, &str),
    ) -> Result<()> {
        let entries: Vec<(&String, u64)> = was.iter().map(|(name, d)| (name, d.ino)).collect();
        for entries in entries.chunks(PAGE) {
            let inos: Vec<u64> = entries.iter().map(|(_, ino)| *ino).collect();
            let found = self.now.inodes(&inos).await?;
            for ((name, ino), inode) in entries.iter().zip(found) {
                if inode.is_none_or(|inode| inode.revision >= self.since) {
                    self.touch(*ino, (dir, &path::join(path, name)), Act::Write)?;
                }
            }
        }
        Ok(())
    }
}

fn parent_displaced(path: &str) -> Error {
    Error::conflict(
        "a directory above this path has been moved or replaced; restore that directory, or read the \
         old content with `nexus cat --at`",
    )
    .with("path", path)
}

fn directory_gone(path: &str) -> Error {
    Error::conflict("the parent directory of this path no longer exists; restore that directory")
        .with("path", path)
}

/// Returns the name and inode that a path resolved to. The root has no name.
fn found(place: &ResolvedPath<'_>) -> Option<(Option<Name>, u64)> {
    let End::Found(dentry) = place.end else {
        return None;
    };
    let parent = place.chain.len().checked_sub(2).map(|at| place.chain[at]);
    let name = path::split(&place.path).map(|(_, name)| name.to_owned());
    let name = parent.zip(name).filter(|_| dentry.ino != Ino::ROOT.0);
    Some((name, dentry.ino))
}
