//! Paged listings of a local folder in key order, although the system returns names unordered.
//!
//! A directory is read completely, but only its next
//! [`names_at_once`](crate::FolderConfig::names_at_once) names in sorted order are kept. A [`Walk`]
//! is cached between pages, so a directory is read once per batch of names and not once per page.
//! The page token is the last key of the previous page. A listing can resume from the token alone;
//! the cached walk only makes it faster.

use std::collections::{BinaryHeap, VecDeque};
use std::os::fd::{BorrowedFd, OwnedFd};

use nexus_kernel::{Error, Kind, Result};
use nexus_store_api::{KEY_BYTES_MAX, ListRequest, Listing};
use parking_lot::Mutex;
use rustix::fs::{Dir, DirEntry, FileType};
use rustix::io::Errno;

use crate::draft::remove_abandoned;
use crate::error::failed;
use crate::file_stat::EntryKind;
use crate::folder::{DRAFT_PREFIX, Folder, check_names, entry_kind, reopen};

/// The maximum number of names in a page, as on S3.
const PAGE_NAMES_MAX: usize = 1000;
/// A page ends early after examining this many names plus ten times its limit. More names are
/// examined than returned if files were deleted meanwhile, or if there are many directories and few
/// files. The path to the start of a page is at most half this many directories deep, so every page
/// makes progress.
const LOOKS_MIN: usize = 1024;
/// The number of unfinished listings that are cached. An evicted listing has to read its
/// directories again.
const WALKS_MAX: usize = 8;

/// The cached state of listings whose next page has not been requested yet.
#[derive(Default)]
pub(crate) struct Walks(Mutex<VecDeque<Walk>>);

/// A cursor in a listing, positioned after a key.
struct Walk {
    prefix: String,
    recursive: bool,
    after: String,
    /// The directories being listed, from the outermost to the innermost.
    levels: Vec<Level>,
}

/// One directory on the cursor's path.
struct Level {
    /// The directory's path, with a trailing slash. It is empty for the root.
    path: String,
    /// The next names, in reverse order. Directory names have a trailing slash.
    names: Vec<Box<str>>,
    /// Whether the directory has more names after `names`.
    has_more: bool,
}

impl Walks {
    pub(crate) fn page(
        &self,
        folder: &Folder,
        ask: &ListRequest,
        names_at_once: usize,
    ) -> Result<Listing> {
        let limit = match ask.limit {
            0 => PAGE_NAMES_MAX,
            limit => limit.min(PAGE_NAMES_MAX),
        };
        let mut walk = match self.take(ask) {
            Some(walk) => walk,
            None => Walk::begin(folder, ask, names_at_once)?,
        };
        let mut listing = Listing::default();
        walk.fill(&mut listing, limit, folder, names_at_once)?;
        if !walk.has_ended() {
            listing.next = Some(walk.after.clone());
            self.keep(walk);
        }
        Ok(listing)
    }

    fn take(&self, ask: &ListRequest) -> Option<Walk> {
        let page = ask.page.as_ref()?;
        let mut walks = self.0.lock();
        let at = walks.iter().position(|walk| {
            (&walk.after, &walk.prefix, walk.recursive) == (page, &ask.prefix, ask.recursive)
        })?;
        walks.remove(at)
    }

    fn keep(&self, walk: Walk) {
        let mut walks = self.0.lock();
        if walks.len() == WALKS_MAX {
            walks.pop_front();
        }
        walks.push_back(walk);
    }
}

impl Walk {
    fn begin(folder: &Folder, ask: &ListRequest, names_at_once: usize) -> Result<Self> {
        let mut walk = Self {
            prefix: ask.prefix.clone(),
            recursive: ask.recursive,
            after: ask.page.clone().unwrap_or_default(),
            levels: Vec::new(),
        };
        if !ask.prefix.is_empty() {
            let Some(path) = ask.prefix.strip_suffix('/') else {
                let message = "the prefix of a listing must be a folder name that ends with a slash; \
                     add the slash";
                return Err(Error::invalid(message));
            };
            check_names(path)?;
        }
        let top = Level::read(folder, ask.prefix.clone(), &walk.after, names_at_once)?;
        walk.levels.push(top);
        Ok(walk)
    }

    /// Adds the next entries to `listing` and advances the cursor past them.
    fn fill(
        &mut self,
        listing: &mut Listing,
        limit: usize,
        folder: &Folder,
        names_at_once: usize,
    ) -> Result<()> {
        let mut directory: Option<OwnedFd> = None;
        for _ in 0..LOOKS_MIN + 10 * limit {
            if listing.objects.len() + listing.folders.len() == limit {
                break;
            }
            let Some(level) = self.levels.last_mut() else {
                break;
            };
            let Some(name) = level.names.pop() else {
                directory = None;
                self.leave_or_read_on(folder, names_at_once)?;
                continue;
            };
            let key = format!("{}{name}", level.path);
            if name.ends_with('/') {
                if self.recursive {
                    directory = None;
                    let inside = Level::read(folder, key, &self.after, names_at_once)?;
                    self.levels.push(inside);
                    continue;
                }
                listing.folders.push(key.clone());
            } else {
                let at = match directory.take() {
                    Some(at) => at,
                    None => match folder.directory(level.path.trim_end_matches('/')) {
                        // The directory was removed, together with its files.
                        Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => {
                            self.after = key;
                            continue;
                        }
                        at => at.map_err(failed)?,
                    },
                };
                match entry_kind(&at, &name) {
                    Ok(EntryKind::File(facts)) => listing.objects.push(facts.object(&key)),
                    // Skip entries that were removed or changed type since the directory was read.
                    Ok(_) => {}
                    Err(error) if error.kind() == Kind::InvalidArgument => {}
                    Err(error) => return Err(error),
                }
                directory = Some(at);
            }
            self.after = key;
        }
        Ok(())
    }

    /// Handles the end of the innermost directory's batch: reads its next batch, or returns to its
    /// parent.
    fn leave_or_read_on(&mut self, folder: &Folder, names_at_once: usize) -> Result<()> {
        let Some(done) = self.levels.pop() else {
            return Ok(());
        };
        if done.has_more {
            let more = Level::read(folder, done.path, &self.after, names_at_once)?;
            self.levels.push(more);
        } else {
            self.after = done.path;
        }
        Ok(())
    }

    fn has_ended(&self) -> bool {
        let is_empty = |level: &Level| level.names.is_empty() && !level.has_more;
        self.levels.iter().all(is_empty)
    }
}

impl Level {
    /// Reads the next batch of a directory's names after the key `after`. The batch is empty if the
    /// directory no longer exists.
    fn read(folder: &Folder, path: String, after: &str, names_at_once: usize) -> Result<Self> {
        let mut next = Next {
            after: after.strip_prefix(&path).unwrap_or_default(),
            names_max: names_at_once,
            names: BinaryHeap::new(),
            has_more: false,
        };
        let opened = folder.directory(path.trim_end_matches('/'));
        match opened.and_then(reopen) {
            Err(Errno::NOENT | Errno::NOTDIR) => {}
            opened => next.read(opened.map_err(failed)?, &path)?,
        }
        let has_more = next.has_more;
        let mut names = next.names.into_sorted_vec();
        names.reverse();
        Ok(Self {
            path,
            names,
            has_more,
        })
    }
}

/// Collects the `names_max` smallest names of a directory that sort after `after`.
struct Next<'a> {
    after: &'a str,
    names_max: usize,
    /// A max-heap, so that the largest name can be evicted.
    names: BinaryHeap<Box<str>>,
    has_more: bool,
}

impl Next<'_> {
    fn read(&mut self, directory: OwnedFd, path: &str) -> Result<()> {
        let mut left_out = 0_usize;
        let mut entries = Dir::new(directory).map_err(failed)?;
        while let Some(entry) = entries.read() {
            let entry = entry.map_err(failed)?;
            let at = entries.fd().map_err(failed)?;
            match entry.file_name().to_str() {
                Ok("." | "..") => {}
                Ok(name) if name.starts_with(DRAFT_PREFIX) => {
                    if let Err(error) = remove_abandoned(at, name) {
                        tracing::warn!(
                            path,
                            name,
                            ?error,
                            "could not remove a leftover temporary file; remove it manually"
                        );
                    }
                }
                Ok(name) => match name_in_key(at, &entry, name) {
                    Some(name) if path.len() + name.len() > KEY_BYTES_MAX => left_out += 1,
                    Some(name) => self.add(name),
                    None => {}
                },
                Err(_) => left_out += 1,
            }
        }
        if left_out > 0 {
            let what = "the listing omits names that are not valid UTF-8 or whose path is too long; \
                 rename them";
            tracing::warn!(path, left_out, "{what}");
        }
        Ok(())
    }

    fn add(&mut self, name: String) {
        // A directory's contents sort after its own name, so the cursor may be inside it.
        let leads_there = name.ends_with('/') && self.after.starts_with(&name);
        if *name <= *self.after && (!leads_there || name == self.after) {
            return;
        }
        if self.names.len() == self.names_max {
            self.has_more = true;
            if self.names.peek().is_some_and(|last| **last < *name) {
                return;
            }
            self.names.pop();
        }
        self.names.push(name.into_boxed_str());
    }
}

/// Returns an entry's name as it appears in a key, with a trailing slash for a directory. Returns
/// `None` for unsupported file types.
fn name_in_key(directory: BorrowedFd<'_>, entry: &DirEntry, name: &str) -> Option<String> {
    match entry.file_type() {
        FileType::RegularFile => Some(name.to_owned()),
        FileType::Directory => Some(format!("{name}/")),
        // Some filesystems do not report the type in directory entries.
        FileType::Unknown => match entry_kind(directory, name) {
            Ok(EntryKind::File(_)) => Some(name.to_owned()),
            Ok(EntryKind::Folder) => Some(format!("{name}/")),
            _ => None,
        },
        _ => None,
    }
}
