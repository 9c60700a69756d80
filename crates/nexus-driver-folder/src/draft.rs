//! Atomic file writes: a temporary file (a draft) is written, flushed and renamed into place.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::Result;
use nexus_store_api::{Changed, Condition, ExternalObject};
use rustix::fs::{Access, AtFlags, Mode, OFlags, RenameFlags};
use rustix::io::Errno;

use crate::attributes;
use crate::error::{failed, is_folder};
use crate::file_stat::{EntryKind, FileStat, refuses};
use crate::folder::{DRAFT_PREFIX, Folder, SplitKey, enter, flush};

/// The mode of new files, before the process's umask is applied.
pub(crate) const FILE_MODE: Mode = Mode::from_raw_mode(0o666);
const DIR_MODE: Mode = Mode::from_raw_mode(0o777);
/// The age at which an unlocked draft counts as abandoned. It is far longer than the gap between
/// creating a draft and locking it.
const ABANDONED_AFTER_NANOS: i64 = 3_600_000_000_000;

/// A temporary file with a hidden name. It is in the key's directory or, if that directory does not
/// exist yet, in the nearest existing ancestor. Dropping an unpublished draft deletes it.
pub(crate) struct Draft {
    folder: Arc<Folder>,
    key: String,
    directory: OwnedFd,
    name: String,
    file: File,
    /// The file that was at the key when the draft was created.
    replaced: Option<File>,
    is_published: bool,
}

impl Draft {
    /// Creates a draft for `key`. The file gets `mode`, unless it replaces another file. `id` must
    /// be unique.
    pub(crate) fn begin(folder: &Arc<Folder>, key: &str, mode: Mode, id: u128) -> Result<Self> {
        let place = SplitKey::of(key)?;
        let directory = nearest(folder, place.folder).map_err(failed)?;
        let replaced = replaced(folder, place)?;
        // The draft must not be readable by anyone who cannot read the file that it replaces.
        let mode = match replaced {
            Some(_) => Mode::RUSR | Mode::WUSR,
            None => mode,
        };
        let name = format!("{DRAFT_PREFIX}{id:032x}");
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let file = rustix::fs::openat(&directory, &name, flags, mode).map_err(failed)?;
        let draft = Self {
            folder: folder.clone(),
            key: key.to_owned(),
            directory,
            name,
            file: file.into(),
            replaced,
            is_published: false,
        };
        // The lock shows the cleanup of abandoned drafts that this one is in use. On a filesystem
        // without locks, the cleanup removes nothing.
        if let Err(cause) = draft.file.try_lock() {
            tracing::debug!(%cause, "could not lock a temporary file");
        }
        Ok(draft)
    }

    /// Gives the draft the attributes of another file. If this process may not set them, only the
    /// owner's permissions are kept.
    pub(crate) fn like(self, old: &File) -> Result<Self> {
        let kept = match attributes::keep(old, &self.file) {
            Err(Errno::PERM | Errno::ACCESS) => rustix::fs::fstat(old).and_then(|old| {
                rustix::fs::fchmod(&self.file, Mode::from_raw_mode(old.st_mode) & Mode::RWXU)
            }),
            kept => kept,
        };
        kept.map(|()| self).map_err(failed)
    }

    pub(crate) fn write(&mut self, pieces: &[Bytes]) -> Result<()> {
        let mut write = || {
            pieces
                .iter()
                .try_for_each(|piece| self.file.write_all(piece))
        };
        write().map_err(failed)
    }

    /// Copies at most `most` bytes from the current position of `from`, inside the kernel if
    /// possible, and returns the number copied.
    pub(crate) fn write_from(&mut self, from: &File, most: u64) -> Result<u64> {
        std::io::copy(&mut from.take(most), &mut self.file).map_err(failed)
    }

    /// Copies the attributes of the file that is being replaced, and makes the draft durable.
    pub(crate) fn complete(&mut self) -> Result<FileStat> {
        let place = SplitKey::of(&self.key)?;
        if let Some(old) = replaced(&self.folder, place)?.or(self.replaced.take()) {
            attributes::keep(&old, &self.file).map_err(failed)?;
        }
        self.file.sync_all().map_err(failed)?;
        FileStat::of_open(&self.file)
    }

    /// Renames the draft to its key if `condition` holds. `written` is the metadata that
    /// [`complete`](Self::complete) returned, and its clock tick must have ended.
    pub(crate) fn publish(
        mut self,
        written: &FileStat,
        condition: &Condition,
    ) -> Result<Changed<ExternalObject>> {
        let place = SplitKey::of(&self.key)?;
        // An etag condition fails below if the directory is missing, so do not create it.
        if !matches!(condition, Condition::Etag(_)) {
            make_directories(&self.folder, place.folder).map_err(failed)?;
        }
        let folder = self.folder.clone();
        let changing = folder.changing.lock();
        let there = file_or_nothing(folder.entry_kind(place)?)?;
        if refuses(condition, there.as_ref()) {
            return Ok(Changed::Refused(there.map(|there| there.object(&self.key))));
        }
        let directory = folder.directory(place.folder).map_err(failed)?;
        match self.rename(&directory, place.name, *condition == Condition::Absent) {
            Err(Errno::EXIST) => {
                let there = file_or_nothing(folder.entry_kind(place)?)?;
                return Ok(Changed::Refused(there.map(|there| there.object(&self.key))));
            }
            renamed => renamed.map_err(failed)?,
        }
        self.is_published = true;
        drop(changing);
        flush(&directory).map_err(|errno| failed(errno).outcome_unknown())?;
        // The rename changed the file's timestamps. If another program has already written to the
        // file, return the etag from before the rename, which no longer matches any file.
        let facts = FileStat::of_open(&self.file).map_err(nexus_kernel::Error::outcome_unknown)?;
        let ours = if facts.has_content_of(written) {
            &facts
        } else {
            written
        };
        Ok(Changed::Made(ours.object(&self.key)))
    }

    fn rename(&self, to: &OwnedFd, name: &str, is_new: bool) -> rustix::io::Result<()> {
        let (from, draft) = (&self.directory, &self.name);
        if !is_new {
            return rustix::fs::renameat(from, draft, to, name);
        }
        match rustix::fs::renameat_with(from, draft, to, name, RenameFlags::NOREPLACE) {
            // Some filesystems, such as NFS, do not support `RENAME_NOREPLACE`.
            Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => self.link(to, name),
            renamed => renamed,
        }
    }

    /// Gives the draft its name with a hard link, which also fails if the name is taken.
    fn link(&self, to: &OwnedFd, name: &str) -> rustix::io::Result<()> {
        rustix::fs::linkat(&self.directory, &self.name, to, name, AtFlags::empty())?;
        rustix::fs::unlinkat(&self.directory, &self.name, AtFlags::empty())
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if self.is_published {
            return;
        }
        if let Err(cause) = rustix::fs::unlinkat(&self.directory, &self.name, AtFlags::empty()) {
            tracing::warn!(name = self.name, %cause, "could not remove an unfinished temporary file; remove it manually");
        }
    }
}

/// Removes a draft if it was abandoned by a process that was killed.
pub(crate) fn remove_abandoned(directory: impl AsFd, name: &str) -> Result<()> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let opened = rustix::fs::openat(&directory, name, flags, Mode::empty());
    let file = File::from(opened.map_err(failed)?);
    if FileStat::of_open(&file)?.age_nanos() < ABANDONED_AFTER_NANOS || file.try_lock().is_err() {
        return Ok(());
    }
    tracing::info!(name, "removing a temporary file left by a killed process");
    rustix::fs::unlinkat(directory, name, AtFlags::empty()).map_err(failed)
}

/// Opens the file that a put at `place` would replace. Fails if the process may not write to that
/// file.
fn replaced(folder: &Folder, place: SplitKey<'_>) -> Result<Option<File>> {
    if file_or_nothing(folder.entry_kind(place)?)?.is_none() {
        return Ok(None);
    }
    let directory = folder.directory(place.folder).map_err(failed)?;
    match rustix::fs::accessat(directory, place.name, Access::WRITE_OK, AtFlags::empty()) {
        Err(Errno::NOENT) => return Ok(None),
        // A rename needs only write access to the directory, but a read-only file must not be
        // replaced.
        allowed => allowed.map_err(failed)?,
    }
    Ok(folder.read(place)?.map(|(file, _)| file))
}

fn file_or_nothing(seen: EntryKind) -> Result<Option<FileStat>> {
    match seen {
        EntryKind::Folder => Err(is_folder()),
        seen => Ok(seen.file()),
    }
}

/// Opens the deepest directory of `path` that exists.
fn nearest(folder: &Folder, mut path: &str) -> rustix::io::Result<OwnedFd> {
    loop {
        match folder.directory(path) {
            Err(Errno::NOENT) if !path.is_empty() => {
                path = path.rsplit_once('/').map_or("", |(above, _)| above);
            }
            found => return found,
        }
    }
}

/// Creates the missing directories of `path`, and flushes the parent of each.
pub(crate) fn make_directories(folder: &Folder, path: &str) -> rustix::io::Result<()> {
    let _making = folder.making.lock();
    if path.is_empty() || !matches!(folder.directory(path), Err(Errno::NOENT)) {
        return Ok(());
    }
    let mut at = folder.directory("")?;
    for name in path.split('/') {
        at = match enter(&at, name) {
            Err(Errno::NOENT) => {
                match rustix::fs::mkdirat(&at, name, DIR_MODE) {
                    Err(Errno::EXIST) => {}
                    made => made?,
                }
                flush(&at)?;
                enter(&at, name)?
            }
            entered => entered?,
        };
    }
    Ok(())
}

#[cfg(test)]
mod tests;
