//! Applies planned steps to the real files, so that after a crash each file is in either its old or
//! its new state.
//!
//! The work that needs disk space comes first: every new file is written to a temporary file (a
//! *draft*) near its destination and flushed. The drafts are then renamed into place. Plain
//! removals come last, so that a moved file always exists under at least one name.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};
use rustix::fs::{self, AtFlags, FileType, Gid, Mode, OFlags, Uid};
use rustix::io::Errno;

use crate::failure::Context;
use crate::file_state::{Body, Content, FileState, Stamp, is_directory};
use crate::files::access_lists::ACCESS;
use crate::files::contents::{self, Contents, SINGLE_FLUSHES_MAX};
use crate::files::real;
use crate::paths::parent;
use crate::stage::Change;
use crate::{git, sqlite};

fn draft_name(run: &str, step: usize) -> String {
    format!(".nexus-keep-{run}-{step}")
}

/// Removes the temporary files left by an interrupted attempt at these steps.
pub(super) fn clear_drafts(run: &str, steps: &[Change]) {
    for (number, step) in steps.iter().enumerate() {
        for directory in step.path.ancestors().skip(1).flat_map(real::handle) {
            // The file almost never exists.
            let _ = fs::unlinkat(directory, draft_name(run, number), AtFlags::empty());
        }
    }
}

/// Returns the removals that were refused because a directory is restricted or a mount point, or contains such a one.
pub(super) fn take(run: &str, contents: &Contents, steps: &[Change]) -> Result<Vec<Change>> {
    let mut writer = Writer {
        contents,
        flushes_singly: steps.len() <= SINGLE_FLUSHES_MAX,
        directories: HashMap::new(),
        drafted: HashMap::new(),
    };
    for step in steps.iter().filter(|step| is_directory(step.from.as_ref())) {
        open_up(step).could_not("change a directory's permissions", &step.path)?;
    }
    let mut drafts = Vec::new();
    for (number, step) in steps.iter().enumerate() {
        let draft = writer.draft(step, draft_name(run, number));
        drafts.push(draft.could_not("write a file", &step.path)?);
    }
    writer.flush(writer.to_flush(drafts.iter().flatten().map(|draft| parent(draft)))?)?;

    let changes_kind = |step: &&Change| {
        step.to.is_some() && is_directory(step.from.as_ref()) != is_directory(step.to.as_ref())
    };
    let replaced: HashSet<_> = steps
        .iter()
        .filter(|step| step.from.is_some())
        .filter(changes_kind)
        .map(|step| step.path.as_path())
        .collect();
    let is_in_the_way =
        |step: &&Change| step.path.ancestors().any(|above| replaced.contains(above));
    for step in steps.iter().rev().filter(is_in_the_way) {
        writer
            .remove(step)?
            .could_not("remove a file", &step.path)?;
    }
    let mut refused = Vec::<Change>::new();
    for turn in [Turn::Foundations, Turn::Files, Turn::GitState] {
        let is_due = |step: &Change| Turn::of(step) == turn;
        let puts = steps.iter().zip(&drafts);
        let mut puts = Vec::from_iter(puts.filter(|(step, _)| step.to.is_some() && is_due(step)));
        // A reference that leaves this file must have its own by then.
        puts.sort_by_key(|(step, _)| step.path.ends_with(git::references::PACKED));
        for (step, draft) in puts {
            let expected = step.from.as_ref().filter(|_| !is_in_the_way(&step));
            writer.put(step, expected, draft.as_deref())?;
        }
        for step in steps
            .iter()
            .rev()
            .filter(|step| step.to.is_none() && !is_in_the_way(step) && is_due(step))
        {
            match writer.remove(step)? {
                Err(Errno::BUSY) if is_directory(step.from.as_ref()) => refused.push(step.clone()),
                Err(Errno::NOTEMPTY)
                    if refused.iter().any(|it| it.path.starts_with(&step.path)) =>
                {
                    refused.push(step.clone());
                }
                removed => removed.could_not("remove a file", &step.path)?,
            }
        }
    }
    // Open the directories before their final modes may forbid it, and flush them after the modes
    // are set.
    let changed = writer.to_flush(steps.iter().map(|step| parent(&step.path)))?;
    let mut closed = Ok(());
    for step in steps.iter().rev() {
        if let Some(to) = step.to.as_ref().filter(|to| to.is_directory()) {
            // One failure must not leave the other new directories private.
            let result = close(step, to).or_else(|error| excuse(step, to, error));
            closed = closed.and(result.could_not("change a directory's permissions", &step.path));
        }
    }
    closed?;
    writer.flush(changed).map(|()| refused)
}

/// Fails if [`take`] has left a directory.
pub(super) fn require_all(refused: &[Change]) -> Result<()> {
    refused.first().map_or(Ok(()), |step| {
        Err(Errno::BUSY).could_not("remove a directory", &step.path)
    })
}

/// When a step is taken. Git keeps working after a crash, because no ref or index names a missing
/// object, and no branch moves before the files have.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    /// Directories and git's objects.
    Foundations,
    Files,
    /// Refs and indexes, and the removal of directories, which may have held them.
    GitState,
}

impl Turn {
    fn of(step: &Change) -> Self {
        match &step.to {
            Some(to) if to.is_directory() || git::is_object(&step.path) => Self::Foundations,
            None if is_directory(step.from.as_ref()) => Self::GitState,
            _ if git::directory_of(&step.path).is_some() => Self::GitState,
            _ => Self::Files,
        }
    }
}

struct Writer<'a> {
    contents: &'a Contents,
    flushes_singly: bool,
    /// A cache of recently used directory descriptors.
    directories: HashMap<PathBuf, File>,
    /// The first draft of each content. Its other names become hard links to that draft.
    drafted: HashMap<Content, PathBuf>,
}

fn name(path: &Path) -> &OsStr {
    path.file_name().unwrap_or_default()
}

impl Writer<'_> {
    /// Opens the parent directories of two paths.
    fn beside(&mut self, paths: [&Path; 2]) -> io::Result<[&File; 2]> {
        if self.directories.len() > 64 {
            self.directories.clear();
        }
        for directory in paths.map(parent) {
            if !self.directories.contains_key(directory) {
                let handle = real::handle(directory)?;
                if !handle.metadata()?.is_dir() {
                    return Err(Errno::NOTDIR.into());
                }
                self.directories.insert(directory.to_owned(), handle);
            }
        }
        Ok(paths.map(|path| &self.directories[parent(path)]))
    }

    /// Writes a step's new entry, unless it is a directory, as a draft in the nearest existing
    /// ancestor directory.
    fn draft(&mut self, step: &Change, draft_name: String) -> io::Result<Option<PathBuf>> {
        let Some(thing) = step.to.as_ref().filter(|to| !to.is_directory()) else {
            return Ok(None);
        };
        let mut draft = parent(&step.path).join(&draft_name);
        while real::present(self.beside([&draft; 2]))?.is_none() {
            draft = parent(parent(&draft)).join(&draft_name);
        }
        let twin = thing
            .content()
            .and_then(|content| self.drafted.get(&content).cloned());
        let (contents, flushes) = (self.contents, self.flushes_singly);
        let [here, there] = self.beside([&draft, twin.as_ref().unwrap_or(&draft)])?;
        if twin.is_some_and(|twin| {
            fs::linkat(there, name(&twin), here, &draft_name, AtFlags::empty()).is_ok()
        }) {
            return Ok(Some(draft));
        }
        let mode = Mode::from_raw_mode(thing.mode);
        match (&thing.body, thing.content()) {
            (_, Some(content)) => {
                let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
                let mut file =
                    fs::openat(here, &draft_name, flags, Mode::RUSR | Mode::WUSR)?.into();
                contents::copy(&contents.open(content)?, &mut file)?;
                let replaced = step.from.as_ref().filter(|it| it.is_file());
                if let Some(old) = replaced.and_then(|_| real::open(&step.path).ok()) {
                    // A replaced file keeps its security labels.
                    let stays =
                        |name: &[u8]| name != b"security.capability" && name != ACCESS.as_bytes();
                    contents::copy_extended_attributes(&old, &file, stays);
                }
                let mut states = [thing].into_iter().chain(replaced);
                if let Some(lists) = states.find_map(|it| it.access_lists.as_ref()) {
                    lists.set_on(&draft, false)?;
                }
                let mode = give(here, draft_name.as_ref(), thing)?;
                fs::fchmod(&file, Mode::from_raw_mode(mode))?;
                if flushes {
                    file.sync_all()?;
                }
                self.drafted.insert(content, draft.clone());
            }
            (Body::Link(target), _) => {
                fs::symlinkat(target, here, &draft_name)?;
                give(here, draft_name.as_ref(), thing)?;
            }
            (Body::Pipe, _) => fs::mknodat(here, &draft_name, FileType::Fifo, mode, 0)?,
            (Body::Socket, _) => fs::mknodat(here, &draft_name, FileType::Socket, mode, 0)?,
            _ => return Err(io::Error::other("device files cannot be created")),
        }
        Ok(Some(draft))
    }

    fn put(
        &mut self,
        step: &Change,
        expected: Option<&FileState>,
        draft: Option<&Path>,
    ) -> Result<()> {
        let path = step.path.as_path();
        check_unchanged(path, expected)?;
        let [here, there] = self
            .beside([path, draft.unwrap_or(path)])
            .could_not("write a file", path)?;
        match draft {
            Some(draft) => {
                fs::renameat(there, name(draft), here, name(path)).could_not("write a file", path)
            }
            None if expected.is_some() => Ok(()),
            None => fs::mkdirat(here, name(path), Mode::RWXU).could_not("create a directory", path),
        }
    }

    /// Returns the result of the removal itself inside that of its preparation.
    fn remove(&mut self, Change { path, from, .. }: &Change) -> Result<rustix::io::Result<()>> {
        let Some(from) = from else { return Ok(Ok(())) };
        check_unchanged(path, Some(from))?;
        let flags = if from.is_directory() {
            AtFlags::REMOVEDIR
        } else {
            AtFlags::empty()
        };
        self.directories.remove(path);
        let [here, _] = self.beside([path; 2]).could_not("remove a file", path)?;
        Ok(fs::unlinkat(here, name(path), flags))
    }

    /// Opens the directories to flush: all of them, or one per filesystem if `syncfs` is used.
    fn to_flush<'p>(
        &self,
        directories: impl Iterator<Item = &'p Path>,
    ) -> Result<Vec<(&'p Path, File)>> {
        let (mut opened, mut disks) = (Vec::new(), HashSet::new());
        for path in directories.collect::<BTreeSet<_>>() {
            if let Some(directory) =
                real::present(real::open(path)).could_not("flush a directory", path)?
                && (self.flushes_singly
                    || disks.insert(
                        directory
                            .metadata()
                            .could_not("flush a directory", path)?
                            .dev(),
                    ))
            {
                opened.push((path, directory));
            }
        }
        Ok(opened)
    }

    fn flush(&self, directories: Vec<(&Path, File)>) -> Result<()> {
        let flush = if self.flushes_singly {
            fs::fsync::<File>
        } else {
            fs::syncfs::<File>
        };
        directories
            .into_iter()
            .try_for_each(|(path, directory)| flush(directory).could_not("flush a directory", path))
    }
}

/// Checks a path again just before changing it, because writing the drafts may have taken a while.
fn check_unchanged(path: &Path, expected: Option<&FileState>) -> Result<()> {
    let found = real::metadata(path).could_not("inspect a file", path)?;
    let stamp = found
        .as_ref()
        .map(|found| found.is_file().then(|| Stamp::of(found)));
    let is_in_use = stamp
        .flatten()
        .is_some_and(|it| sqlite::is_database(path, it.size))
        && (sqlite::has_log(path) || sqlite::is_open(path).could_not("inspect a file", path)?);
    if stamp == expected.map(FileState::stamp) && !is_in_use {
        return Ok(());
    }
    let message = "another program has just changed or opened a file, so it was left unchanged; repeat the \
         command to continue";
    Err(Error::conflict(message).with("path", path.display()))
}

/// Makes a directory writable while its entries change, as it was in the run.
fn open_up(step: &Change) -> io::Result<()> {
    match &step.from {
        Some(from) if from.mode & 0o700 != 0o700 => set_mode(&step.path, from.mode | 0o700),
        _ => Ok(()),
    }
}

fn close(step: &Change, to: &FileState) -> io::Result<()> {
    let path = &step.path;
    // A new directory inherits the set-group-id bit and the group from its parent.
    let is_new = !is_directory(step.from.as_ref());
    let inherited = real::metadata(path)?
        .filter(|_| is_new)
        .map_or(0, |made| made.mode() & 0o2000);
    if let Some(lists) = &to.access_lists {
        lists.set_on(path, true)?;
    }
    let mode = give(&real::handle(parent(path))?, name(path), to)?;
    set_mode(path, mode | inherited)
}

/// Lets another user's directory stay as it is if the run has created it again, as `git switch` does. That is an error
/// only if the run has made it private.
fn excuse(step: &Change, to: &FileState, error: io::Error) -> io::Result<()> {
    let is_anew = |from: &FileState| {
        from.is_directory() && from.uid != to.uid && !from.is_more_readable_than(to)
    };
    match Errno::from_io_error(&error) {
        Some(Errno::PERM) if step.from.as_ref().is_some_and(is_anew) => Ok(()),
        _ => Err(error),
    }
}

fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    let handle = real::handle(path)?;
    Ok(fs::chmod(
        format!("/proc/self/fd/{}", handle.as_raw_fd()),
        Mode::from_raw_mode(mode),
    )?)
}

/// Sets the owner and group of an entry, as far as this user is permitted to. Returns the mode for the entry, which
/// does not give another group the access that was meant for its own.
fn give(directory: &File, name: &OsStr, thing: &FileState) -> io::Result<u32> {
    let found = fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW)?;
    let is_root = rustix::process::geteuid().is_root();
    let uid = (is_root && found.st_uid != thing.uid).then(|| Uid::from_raw(thing.uid));
    let gid = (found.st_gid != thing.gid).then(|| Gid::from_raw(thing.gid));
    if uid.is_none() && gid.is_none() {
        return Ok(thing.mode);
    }
    match fs::chownat(directory, name, uid, gid, AtFlags::SYMLINK_NOFOLLOW) {
        Ok(()) => Ok(thing.mode),
        Err(Errno::PERM | Errno::ACCESS | Errno::INVAL | Errno::NOTSUP | Errno::NOSYS) => {
            Ok(gid.map_or(thing.mode, |_| thing.mode_for_any_group()))
        }
        Err(error) => Err(error.into()),
    }
}
