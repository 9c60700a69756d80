//! Restore: returns a directory, selected paths in it, or a file to its state at a point in
//! history.
//!
//! A restore is an undo of every change to those paths since that point, whoever made it, so a
//! restore can be undone too. The affected rows are found by comparing the directory's past and
//! current states.

use nexus_tree::Compiled;
use std::collections::{BTreeMap, BTreeSet};

pub use nexus_api::RestoreOptions;
use nexus_kernel::{Error, Result, Revision};
use nexus_service_api::Action;

use super::collect::{DeletedTree, Name, Touched};
use super::places::DirectoryPaths;
use super::texts::Texts;
use super::work::{Attempt, Work, WritesToUndo};
use super::{OnConflict, UndoReport, busy};
use crate::path;
use crate::records::{DentryRecord, InodeRecord, kind_of};
use crate::resolve::{End, ResolvedPath};
use crate::session::Session;
use crate::steps::ATTEMPTS_MAX;
use crate::types::{At, FileKind, Ino};
use crate::view::View;

/// The number of names read at a time.
const PAGE: usize = 1_000;
/// The maximum number of paths that one restore can select.
const PATHS_MAX: usize = 10_000;

impl Session {
    /// Restores a file, or a directory and everything below it, to its state at a point in history.
    /// Entries added since are removed, deleted entries return, and moved entries get their old
    /// names back, even if they were moved into or out of the directory. Contents are shared, not
    /// copied. The restore is one commit and can be undone.
    ///
    /// # Errors
    ///
    /// - `NotFound` if the path exists neither at that point nor now, or history does not reach
    ///   back to the point.
    /// - `InvalidArgument` if a selected path is not below `path`.
    /// - `Conflict` if the parent directory no longer exists, has moved, or was replaced.
    /// - `PermissionDenied` if the caller could not make one of the changes directly.
    /// - `LimitExceeded` if the changes do not fit in one commit.
    pub fn restore<'a>(
        &'a self,
        path: &'a str,
        at: At,
        options: RestoreOptions,
    ) -> Compiled<'a, UndoReport> {
        Box::pin(async move {
            let path = path::normalize(path)?;
            let seeds = seeds(path, &options.paths)?;
            let point = self.point(&at).await?;
            let mut trees: Vec<DeletedTree> = Vec::new();
            let mut texts = Texts::default();
            for attempt in 0..ATTEMPTS_MAX {
                let held = self.rebuild_deleted(trees.iter()).await?;
                let mut comparison = Comparison::new(self, point);
                for seed in &seeds {
                    let above = |other: &String| other != seed && path::is_within(seed, other);
                    let has_directory = seeds.iter().any(above);
                    comparison.add_seed(path, seed, has_directory).await?;
                }
                let comparison = comparison.walk().await?;
                let work = Work {
                    ours: WritesToUndo::After(point),
                    touched: &comparison.touched,
                    held: &held,
                    preview: None,
                    lost: Vec::new(),
                    on_conflict: OnConflict::Force,
                    discard: &[],
                    dry_run: options.dry_run,
                    durability: options.durability,
                };
                match work.attempt(self, attempt, &mut texts).await? {
                    Attempt::Done(report) => return Ok(report),
                    Attempt::Deleted(more) => trees.extend(more),
                    Attempt::Lost => {}
                }
                drop(held);
                tokio::task::yield_now().await;
            }
            Err(busy())
        })
    }
}

/// Returns the absolute paths to restore.
fn seeds(path: &str, paths: &[String]) -> Result<Vec<String>> {
    if paths.len() > PATHS_MAX {
        return Err(Error::limit(
            "at most 10000 paths can be restored at once; restore their parent directory \
             instead",
        )
        .with("paths", paths.len()));
    }
    if paths.is_empty() {
        return Ok(vec![path.to_owned()]);
    }
    let within = |named: &String| {
        let whole = match named.starts_with('/') {
            true => named.clone(),
            false => path::join(path, named),
        };
        let normal = path::normalize(&whole)?;
        if path::is_within(normal, path) {
            return Ok(normal.to_owned());
        }
        Err(
            Error::invalid("each path to restore must be inside the given directory")
                .with("path", path::shown(named))
                .with("directory", path),
        )
    };
    paths.iter().map(within).collect()
}

/// Collects the rows that differ between a point in history and now.
struct Comparison<'c> {
    session: &'c Session,
    then: View<'c>,
    now: View<'c>,
    since: Revision,
    touched: Touched,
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
    fn new(session: &'c Session, point: Revision) -> Self {
        let at = |at| View {
            tree: &session.zone,
            at,
            fresh: true,
            overlay: None,
        };
        Self {
            session,
            then: at(Some(point)),
            now: at(None),
            since: point.next(),
            touched: Touched::default(),
            stack: Vec::new(),
            added: Vec::new(),
            came: Vec::new(),
            seen: BTreeSet::new(),
        }
    }

    /// Adds a path to restore, which is `top` or was selected below it. `has_directory` is true if
    /// one of its ancestors is being restored too.
    async fn add_seed(&mut self, top: &str, path: &str, has_directory: bool) -> Result<()> {
        let then = self.session.caller.resolve(&self.then, path, false).await?;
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
        if !has_directory {
            self.check_parent((top, path), &then, &now).await?;
        }
        for (name, ino) in [&was, &is].into_iter().flatten() {
            if let Some(name) = name {
                self.touched
                    .name_paths
                    .insert(name.clone(), path.to_owned());
                self.touched.name(name.clone(), self.since);
            }
            self.touched.paths.insert(*ino, path.to_owned());
            self.touch(*ino);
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
        if found(now).is_some_and(|(name, _)| name.as_ref() != Some(&old_name)) {
            return Err(parent_displaced(path));
        }
        let mut directories = DirectoryPaths::now(self.now);
        let parent = directories.directory(old_name.0).await?;
        let (parent, _) = parent.found().ok_or_else(|| directory_gone(path))?;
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

    fn touch(&mut self, ino: u64) {
        self.touched.inode(ino, self.since);
        self.touched.metadata.insert(ino);
        self.touched.values.insert(ino);
    }

    fn enter(&mut self, dentry: DentryRecord, path: &str) {
        if is_dir(&dentry) && self.seen.insert(dentry.ino) {
            self.stack.push((dentry.ino, path.to_owned()));
        }
    }

    async fn walk(mut self) -> Result<Self> {
        while let Some((dir, path)) = self.stack.pop() {
            self.session.caller.check_may_continue()?;
            self.compare(dir, &path).await?;
        }
        while let Some((dir, path)) = self.added.pop() {
            self.session.caller.check_may_continue()?;
            self.look_through(dir, &path).await?;
        }
        self.send_back().await?;
        Ok(self)
    }

    /// Searches a new directory for entries that were moved into it, which must not be removed with
    /// it.
    async fn look_through(&mut self, dir: u64, path: &str) -> Result<()> {
        for (name, dentry) in self.children(self.now, dir).await? {
            let path = path::join(path, &name);
            if self.came(dentry, &path).await? {
                self.differs(dir, &name, &path);
                self.touch(dentry.ino);
                self.touched.paths.entry(dentry.ino).or_insert(path);
            }
        }
        Ok(())
    }

    async fn compare(&mut self, dir: u64, path: &str) -> Result<()> {
        let was = self.children(self.then, dir).await?;
        let is = self.children(self.now, dir).await?;
        for (name, dentry) in &was {
            let path = path::join(path, name);
            if is.get(name).map(|now| now.ino) != Some(dentry.ino) {
                self.differs(dir, name, &path);
                self.displaced(*dentry).await?;
                self.touched.paths.insert(dentry.ino, path.clone());
            }
            self.enter(*dentry, &path);
        }
        for (name, dentry) in &is {
            if was.get(name).map(|then| then.ino) != Some(dentry.ino) {
                let path = path::join(path, name);
                self.differs(dir, name, &path);
                self.touch(dentry.ino);
                self.came(*dentry, &path).await?;
                self.touched.paths.entry(dentry.ino).or_insert(path);
            }
        }
        self.changed(&was, path).await
    }

    fn differs(&mut self, dir: u64, name: &str, path: &str) {
        let name = (dir, name.to_owned());
        self.touched
            .name_paths
            .insert(name.clone(), path.to_owned());
        self.touched.name(name, self.since);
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
        self.touch(dentry.ino);
        let Some(inode) = self.now.inode(dentry.ino).await? else {
            return Ok(());
        };
        if is_dir(&dentry) {
            self.touched.seen.insert(dentry.ino);
        }
        if let Some(name) = self.named(self.now, &inode.record, dentry.ino).await? {
            self.touched.name(name, self.since);
        }
        Ok(())
    }

    /// Records an entry that has appeared. Returns whether its inode existed at the restore point,
    /// possibly elsewhere.
    async fn came(&mut self, dentry: DentryRecord, path: &str) -> Result<bool> {
        let ino = dentry.ino;
        let Some(inode) = self.then.inode(ino).await? else {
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
        for (ino, name) in std::mem::take(&mut self.came) {
            if self.touched.names.contains_key(&name) {
                continue;
            }
            match self.now.dentry(name.0, &name.1).await? {
                Some((there, by)) if there.ino != ino => {
                    self.touched.hidden.insert(ino, by);
                }
                Some(_) => {}
                None => self.touched.name(name, self.since),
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
    async fn changed(&mut self, was: &BTreeMap<String, DentryRecord>, path: &str) -> Result<()> {
        let entries: Vec<(&String, u64)> = was.iter().map(|(name, d)| (name, d.ino)).collect();
        for entries in entries.chunks(PAGE) {
            let inos: Vec<u64> = entries.iter().map(|(_, ino)| *ino).collect();
            let found = self.now.inodes(&inos).await?;
            for ((name, ino), inode) in entries.iter().zip(found) {
                if inode.is_none_or(|inode| inode.revision >= self.since) {
                    self.touch(*ino);
                    let known = self.touched.paths.entry(*ino);
                    known.or_insert_with(|| path::join(path, name));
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

fn is_dir(dentry: &DentryRecord) -> bool {
    kind_of(dentry.kind).ok() == Some(FileKind::Directory)
}
