//! The view: the FUSE filesystem that a command sees. It overlays the stage on the real files and
//! enforces the rules.
//!
//! The view has no per-open state. Every request names an inode, so the kernel can skip `open` and
//! `release` requests, and cached reads are as fast as on a disk. The kernel keeps its caches until
//! the `watcher` invalidates them.

use std::collections::{HashMap, HashSet};
use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fuser::{Errno, FileAttr};

use crate::file_state::{Body, Content, FileState, Stamp, is_directory};
use crate::files::real;
use crate::journal::Record;
use crate::paths::parent;
use crate::rules::settings::Settings;
use crate::rules::{Access, Rules, Verdict};
use crate::run::Run;
use crate::{git, sqlite};

mod agents;
mod attributes;
mod callers;
mod changing;
mod databases;
mod filesystem;
mod listing;
mod nodes;
mod prefetching;
mod repositories;
mod requests;
mod sources;
pub(crate) mod watcher;

pub(crate) use filesystem::ViewFilesystem;

use attributes::Owners;
use callers::Callers;
use nodes::{Ino, Nodes};
use repositories::Repositories;
use watcher::{Outdated, Watches};

/// How long the kernel may cache entries of watched directories, and of unwatched ones.
const WATCHED: Duration = Duration::from_secs(3600);
const UNWATCHED: Duration = Duration::from_secs(1);
/// Files with tokens are not cached, so that the view learns of every reader.
const UNCACHED: Duration = Duration::ZERO;

const OPEN_FILES_MAX: usize = 256;
const REFUSALS_MAX: usize = 1000;
const NAME_BYTES_MAX: usize = 255;

/// The directories that the sandbox mounts itself. The real ones would expose the process that
/// serves the view.
pub(crate) const NEVER_SHOWN: [&str; 3] = ["/proc", "/sys", "/dev"];

pub(crate) struct View {
    pub(crate) run: Run,
    rules: Rules,
    settings: Arc<Settings>,
    nodes: Nodes,
    watches: Watches,
    owners: Owners,
    callers: Callers,
    repositories: Repositories,
    uses: prefetching::Uses,
    /// The contents that no point refers to, which can be written in place.
    fresh: HashSet<Content>,
    sources: sources::Sources,
    /// A cache of recently used open files.
    open: HashMap<Ino, Arc<File>>,
    /// The directories that are being listed.
    listings: HashMap<Ino, listing::Listing>,
    refused: HashSet<PathBuf>,
    /// The invalidations that have not been sent to the kernel yet.
    outdated: Vec<Outdated>,
    /// The inodes whose attributes the kernel must forget before the current request is answered.
    resized: Vec<Ino>,
    /// The logins that have changed and are not saved yet.
    renewals: HashSet<PathBuf>,
    /// The time since which the command may have missed changes to the real files.
    looking_since: i64,
    /// The real files that were kept or saved since then, just as the command wrote them.
    kept: HashMap<PathBuf, Stamp>,
}

/// The reason why a request did not complete.
enum Stop {
    Failed(Errno),
    /// The user must be prompted, after which the request is retried.
    Ask(Question),
}

struct Question {
    path: PathBuf,
    /// The subtree to which the answer will apply.
    subtree: PathBuf,
    need: RequiredAccess,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RequiredAccess {
    Read,
    Change,
}

impl From<Errno> for Stop {
    fn from(errno: Errno) -> Self {
        Self::Failed(errno)
    }
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Self {
        Self::Failed(error.into())
    }
}

type Done<T> = Result<T, Stop>;

/// The real or staged entry that a path or an inode shows.
enum VisibleEntry {
    Real(Metadata),
    Staged(FileState),
}

impl VisibleEntry {
    fn thing(self, path: &Path) -> io::Result<FileState> {
        match self {
            Self::Real(found) => real::state_of(path, &found),
            Self::Staged(thing) => Ok(thing),
        }
    }
}

/// A result, and how long the kernel may cache it.
type Cached<T> = (T, Duration);

impl View {
    pub(crate) fn new(mut run: Run, rules: Rules, watches: Watches) -> nexus_kernel::Result<Self> {
        run.is_live = true;
        Ok(Self {
            settings: Arc::clone(run.settings()?),
            looking_since: run.state.looking_since,
            kept: HashMap::new(),
            refused: run.state.refused.iter().cloned().collect(),
            run,
            rules,
            nodes: Nodes::new(),
            watches,
            owners: Owners::of_process(),
            callers: Callers::default(),
            repositories: Repositories::default(),
            uses: prefetching::Uses::default(),
            fresh: HashSet::new(),
            sources: sources::Sources::default(),
            open: HashMap::new(),
            listings: HashMap::new(),
            outdated: Vec::new(),
            resized: Vec::new(),
            renewals: HashSet::new(),
        })
    }

    fn verdict<'a>(&self, path: &'a Path) -> Verdict<'a> {
        self.rules.verdict(path, &real::is_directory)
    }

    fn is_hidden(&self, path: &Path, above: Option<Verdict<'_>>) -> bool {
        self.rules
            .verdict_below(path, above, &real::is_directory)
            .access
            == Access::Hidden
            && !self.rules.shows_below(path)
    }

    fn permit(&mut self, path: &Path, need: RequiredAccess) -> Done<()> {
        let Verdict { access, from } = self.verdict(path);
        let errno = match (access, need) {
            (Access::Allow, RequiredAccess::Change) => {
                self.pin_repository_of(path)?;
                return Ok(self.pin_database_of(path)?);
            }
            (Access::Allow | Access::ReadOnly, RequiredAccess::Read) => return Ok(()),
            // The directory can be listed, and shows only its visible entries.
            (Access::Hidden, RequiredAccess::Read) if self.rules.shows_below(path) => return Ok(()),
            (Access::Ask, _) => {
                let is_top = from == path || real::is_directory(path);
                let subtree = if is_top { path } else { parent(path) }.to_owned();
                return Err(Stop::Ask(Question {
                    path: path.to_owned(),
                    subtree,
                    need,
                }));
            }
            (Access::ReadOnly, RequiredAccess::Change) => Errno::EROFS,
            (Access::Deny | Access::Hidden, _) => Errno::EACCES,
        };
        if self.refused.len() < REFUSALS_MAX && self.refused.insert(path.to_owned()) {
            self.run.append(Record::Refused {
                by: self.callers.process(),
                path: path.to_owned(),
            })?;
        }
        Err(errno.into())
    }

    /// Returns whether a directory shows real entries. A directory that the run created does not.
    fn shows_real(&self, directory: &Path) -> bool {
        let entry = self.run.state.stage.get(directory);
        entry.is_none_or(|entry| is_directory(entry.before.as_ref()))
            && !NEVER_SHOWN.iter().any(|never| directory.starts_with(never))
    }

    /// Returns whether a real file is one that git or SQLite in the run must not see.
    fn is_pinned(&self, path: &Path) -> bool {
        let stage = &self.run.state.stage;
        git::is_lock(path) || stage.is_pinned(path) || stage.unit_of(path) != path
    }

    fn real(&self, path: &Path) -> io::Result<Option<Metadata>> {
        match self.shows_real(parent(path)) && !self.is_pinned(path) {
            true => real::metadata(path),
            false => Ok(None),
        }
    }

    /// Returns the entry at a path, ignoring the rules.
    fn at(&self, path: &Path) -> io::Result<Option<VisibleEntry>> {
        Ok(match self.run.state.stage.get(path) {
            Some(entry) => entry.now.clone().map(VisibleEntry::Staged),
            None => match self.real(path)? {
                Some(found) => Some(VisibleEntry::Real(found)),
                None => self
                    .run
                    .state
                    .stage
                    .implied_directory(path)
                    .map(VisibleEntry::Staged),
            },
        })
    }

    fn state_at(&self, path: &Path) -> io::Result<Option<FileState>> {
        self.at(path)?.map(|shown| shown.thing(path)).transpose()
    }

    /// Returns an inode's entry with one of its paths, or with its last path if it has been
    /// unlinked.
    fn of(&self, ino: Ino) -> Done<(Arc<Path>, VisibleEntry)> {
        let node = self.nodes.get(ino)?;
        let path = node.path();
        let shown = match node.orphan.as_deref() {
            None => self.at(&path)?,
            Some(FileState {
                body: Body::Real { .. },
                ..
            }) => real::metadata(&path)?.map(VisibleEntry::Real),
            Some(thing) => Some(VisibleEntry::Staged(thing.clone())),
        };
        Ok((path, shown.ok_or(Errno::ENOENT)?))
    }

    fn child(&self, directory: Ino, name: &OsStr) -> Done<PathBuf> {
        let directory = self.nodes.get(directory)?;
        match () {
            () if directory.orphan.is_some() => Err(Errno::ENOENT.into()),
            () if name.len() > NAME_BYTES_MAX => Err(Errno::ENAMETOOLONG.into()),
            () => Ok(directory.path().join(name)),
        }
    }

    /// Looks up a name. The kernel references the inode until it sends `forget`.
    fn look_up(&mut self, directory: Ino, name: &OsStr) -> Done<Cached<Option<FileAttr>>> {
        let path = self.child(directory, name)?;
        let lasts = self.watch(directory)?;
        let shown = if self.is_hidden(&path, None) {
            None
        } else {
            match self.at(&path)? {
                None if self.supply_default(&path)? => self.at(&path)?,
                shown => shown,
            }
        };
        let Some(shown) = shown else {
            return Ok((None, lasts));
        };
        self.hold(&path, &shown, lasts)
    }

    /// Gives the kernel a reference to an entry.
    fn hold(
        &mut self,
        path: &Path,
        shown: &VisibleEntry,
        lasts: Duration,
    ) -> Done<Cached<Option<FileAttr>>> {
        let mut attributes = self.attributes(path, shown)?;
        let lasts = if self.is_uncached(path, attributes.kind) {
            UNCACHED
        } else {
            lasts
        };
        let names = match shown {
            VisibleEntry::Staged(FileState {
                body: Body::Staged(content),
                ..
            }) => self.run.state.stage.names(*content),
            _ => &[],
        };
        attributes.ino = self.nodes.hold(path, names, &attributes, lasts);
        let path = self.nodes.get(attributes.ino)?.path();
        self.sources.note(path, shown, attributes, &self.owners);
        Ok((Some(attributes), lasts))
    }

    fn forget(&mut self, ino: Ino, lookups: u64) {
        let Some(node) = self.nodes.release(ino, lookups) else {
            return;
        };
        self.open.remove(&ino);
        self.listings.remove(&ino);
        self.uses.0.remove(&ino);
        self.sources.forget(ino);
        self.watches.remove(ino);
        if let Some(Body::Staged(content)) = node.orphan.map(|thing| thing.body)
            && self.fresh.remove(&content)
        {
            self.run.contents.remove(content);
        }
    }

    fn get_attributes(&mut self, ino: Ino) -> Done<Cached<FileAttr>> {
        let ((path, shown), node) = (self.of(ino)?, self.nodes.get(ino)?);
        let mut attributes = self.attributes(&path, &shown)?;
        if attributes.kind != node.kind {
            return Err(Errno::ESTALE.into());
        }
        attributes.ino = ino;
        if node.orphan.is_some() {
            attributes.nlink = 0;
        }
        let lasts = node.lasts;
        self.sources.note(path, &shown, attributes, &self.owners);
        Ok((attributes, lasts))
    }

    fn read_link(&self, ino: Ino) -> Done<PathBuf> {
        let (path, shown) = self.of(ino)?;
        match shown.thing(&path)?.body {
            Body::Link(target) => Ok(target),
            _ => Err(Errno::EINVAL.into()),
        }
    }

    fn check_open(&mut self, ino: Ino, need: RequiredAccess) -> Done<()> {
        self.permit(&self.nodes.get(ino)?.path(), need)
    }

    fn readable(&mut self, ino: Ino) -> Done<Arc<File>> {
        if let Some(file) = self.open.get(&ino) {
            // The descriptor shows a change from outside before the watch has reported it.
            if let Some(read) = &mut self.nodes.get_mut(ino)?.read {
                *read = Stamp::of(&file.metadata()?);
            }
            return Ok(Arc::clone(file));
        }
        let (path, shown) = self.of(ino)?;
        self.permit(&path, RequiredAccess::Read)?;
        let file = match shown {
            VisibleEntry::Staged(FileState {
                body: Body::Staged(content),
                ..
            }) => self.run.contents.open_to_write(content)?,
            VisibleEntry::Real(found) if found.is_file() => {
                let node = self.nodes.get_mut(ino)?;
                node.read = Some(Stamp::of(&found));
                let file = real::open(&path)?;
                if node.lasts != WATCHED || sqlite::is_database(&path, found.len()) {
                    // Do not cache the descriptor, because a replacement of an unwatched file would
                    // go unnoticed, and a database would count as open.
                    return Ok(Arc::new(file));
                }
                file
            }
            _ => return Err(Errno::ESTALE.into()),
        };
        Ok(self.keep_open(ino, file))
    }

    /// Returns the stamp that a real file had when the run last read it.
    fn last_read(&self, path: &Path) -> Option<Stamp> {
        self.nodes.get(self.nodes.at(path)?).ok()?.read
    }

    fn keep_open(&mut self, ino: Ino, file: File) -> Arc<File> {
        if self.open.len() >= OPEN_FILES_MAX {
            self.open.clear();
        }
        let file = Arc::new(file);
        self.open.insert(ino, Arc::clone(&file));
        file
    }

    /// Returns the files that must be flushed to make an inode durable in the run.
    fn to_flush(&self, ino: Ino) -> Done<Vec<File>> {
        let mut files = Vec::new();
        if let (
            _,
            VisibleEntry::Staged(FileState {
                body: Body::Staged(content),
                ..
            }),
        ) = self.of(ino)?
        {
            files.extend([
                self.run.contents.open(content)?,
                File::open(self.run.contents.folder())?,
            ]);
        }
        files.push(self.run.journal().file().try_clone()?);
        Ok(files)
    }
}
