//! Watches the real files with inotify and invalidates the kernel's caches when they change outside
//! the run. Only directories that a command has accessed are watched.

use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Duration;

use fuser::Notifier;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};

use super::nodes::Ino;
use super::{Done, UNWATCHED, View, WATCHED};
use crate::files::real;
use crate::paths::parent;
use crate::stage::Entry;

pub(crate) struct Watches {
    /// `None` if the user's limit of inotify instances has been reached.
    inotify: Option<OwnedFd>,
    /// The maximum number of watches: half of the user's limit, which leaves some for programs such
    /// as editors.
    most: usize,
    /// The watch of each directory, or `None` if it cannot be watched.
    of_directory: HashMap<Ino, Option<i32>>,
    directories: HashMap<i32, Ino>,
}

/// A kernel cache entry to invalidate.
pub(crate) enum Outdated {
    Name(Ino, OsString),
    Inode(Ino),
    AllNames,
}

impl Watches {
    pub(crate) fn new() -> Self {
        let allowed = std::fs::read_to_string("/proc/sys/fs/inotify/max_user_watches");
        Self {
            inotify: inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok(),
            most: allowed
                .ok()
                .and_then(|text| text.trim().parse().ok())
                .unwrap_or(8192)
                / 2,
            of_directory: HashMap::new(),
            directories: HashMap::new(),
        }
    }

    /// Returns a descriptor that becomes readable when there are events.
    pub(crate) fn signal(&self) -> io::Result<Option<OwnedFd>> {
        self.inotify.as_ref().map(OwnedFd::try_clone).transpose()
    }

    fn add(&mut self, ino: Ino, directory: &Path) -> Option<i32> {
        let inotify = self
            .inotify
            .as_ref()
            .filter(|_| self.directories.len() < self.most)?;
        if real::is_shared(directory) {
            return None;
        }
        let names = WatchFlags::CREATE | WatchFlags::DELETE | WatchFlags::MOVE;
        // `MASK_CREATE` refuses a directory that is already watched under another path.
        let how = WatchFlags::ONLYDIR | WatchFlags::DONT_FOLLOW | WatchFlags::MASK_CREATE;
        let watch = inotify::add_watch(
            inotify,
            directory,
            names | WatchFlags::MODIFY | WatchFlags::ATTRIB | how,
        )
        .ok()?;
        self.directories.insert(watch, ino);
        Some(watch)
    }

    pub(super) fn remove(&mut self, ino: Ino) {
        if let (Some(Some(watch)), Some(inotify)) = (self.of_directory.remove(&ino), &self.inotify)
        {
            self.directories.remove(&watch);
            // The watch is already gone if its directory was removed.
            let _ = inotify::remove_watch(inotify, watch);
        }
    }
}

impl View {
    /// Starts watching a directory before its entries are read, and returns how long they may be
    /// cached.
    pub(super) fn watch(&mut self, directory: Ino) -> Done<Duration> {
        let watch = match self.watches.of_directory.get(&directory) {
            Some(watch) => *watch,
            None => {
                let path = self.nodes.get(directory)?.path();
                if !self.shows_real(&path) {
                    return Ok(WATCHED);
                }
                let watch = self.watches.add(directory, &path);
                self.watches.of_directory.insert(directory, watch);
                watch
            }
        };
        Ok(if watch.is_some() { WATCHED } else { UNWATCHED })
    }

    /// Queues invalidations for a changed path. With `with_its_name`, the path may now refer to a
    /// different inode.
    pub(super) fn outdate(&mut self, path: &Path, with_its_name: bool) {
        let mut inodes: Vec<_> = self.nodes.at(path).into_iter().collect();
        if with_its_name
            && let (Some(directory), Some(name)) = (self.nodes.at(parent(path)), path.file_name())
        {
            inodes = self
                .nodes
                .below(path)
                .into_iter()
                .map(|(_, ino)| ino)
                .collect();
            inodes.iter().for_each(|ino| self.watches.remove(*ino));
            self.outdated
                .push(Outdated::Name(directory, name.to_owned()));
            inodes.push(directory);
        }
        for ino in inodes {
            self.open.remove(&ino);
            self.listings.remove(&ino);
            self.outdated.push(Outdated::Inode(ino));
        }
    }

    /// Reads one buffer of inotify events and queues the invalidations.
    pub(crate) fn read_events(&mut self, inotify: BorrowedFd<'_>) {
        let mut buffer = [MaybeUninit::uninit(); 16 << 10];
        let mut news = inotify::Reader::new(inotify.as_fd(), &mut buffer);
        while let Ok(event) = news.next() {
            let directory = self
                .watches
                .directories
                .get(&event.wd())
                .and_then(|ino| self.nodes.get(*ino).ok());
            if event.events().contains(ReadFlags::QUEUE_OVERFLOW) {
                let all = self.nodes.below(Path::new("/"));
                self.open.clear();
                self.outdated.push(Outdated::AllNames);
                self.outdated
                    .extend(all.into_iter().map(|(_, ino)| Outdated::Inode(ino)));
            } else if let (Some(directory), Some(name)) = (directory, event.file_name()) {
                let path = directory.path().join(OsStr::from_bytes(name.to_bytes()));
                // The kernel may have cached a file before the run pinned its newer state.
                if self
                    .run
                    .state
                    .stage
                    .get(&path)
                    .is_none_or(Entry::is_untouched)
                {
                    // A kept directory keeps its name, because it may be a working directory.
                    let is_kept = event
                        .events()
                        .contains(ReadFlags::CREATE | ReadFlags::ISDIR)
                        && self.nodes.at(&path).is_some_and(|ino| {
                            matches!(self.watches.of_directory.get(&ino), Some(Some(_)))
                        });
                    let is_same = event
                        .events()
                        .intersects(ReadFlags::MODIFY | ReadFlags::ATTRIB);
                    self.outdate(&path, !is_kept && !is_same);
                }
            }
            if news.is_buffer_empty() {
                break;
            }
        }
    }

    pub(crate) fn take_outdated(&mut self) -> Vec<Outdated> {
        std::mem::take(&mut self.outdated)
    }
}

/// Sends invalidations to the kernel. The view must not be locked, because the kernel waits for
/// requests in progress.
pub(crate) fn tell(kernel: &Notifier, outdated: Vec<Outdated>) {
    for outdated in outdated {
        // This fails for entries that the kernel has already forgotten. Kernels before Linux 6.16
        // do not support `AllNames`, and keep names until they expire.
        let _ = match outdated {
            Outdated::Name(directory, name) => kernel.inval_entry(directory, &name),
            Outdated::Inode(ino) => kernel.inval_inode(ino, 0, 0),
            Outdated::AllNames => kernel.inc_epoch(),
        };
    }
}
