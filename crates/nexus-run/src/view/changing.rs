//! The FUSE requests that modify the view. Each change is recorded as one line of the journal.

use std::ffi::OsStr;
use std::fs::{File, FileTimes};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fuser::{Errno, FileAttr, FileType, Owner};
use nexus_fuse_engine::MountTable;

use super::nodes::Ino;
use super::{Cached, Done, REFUSALS_MAX, RequiredAccess, View};
use crate::file_state::{self, Body, FileState, Stamp};
use crate::files::access_lists::AccessLists;
use crate::files::real;
use crate::journal::{Action, Record};
use crate::paths::{AnyPath, moved};
use crate::stage::{Entry, Set};
use crate::{clock, sqlite};

/// The kind of entry to create.
pub(super) enum New {
    File,
    Other(Body),
}

/// The attributes to set on an inode.
pub(super) struct Attributes {
    pub(super) mode: Option<u32>,
    pub(super) uid: Option<u32>,
    pub(super) gid: Option<u32>,
    pub(super) size: Option<u64>,
    pub(super) modified: Option<i64>,
    pub(super) accessed: Option<i64>,
}

/// Whether a change builds on the existing content of a file or discards it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Bytes {
    Taken,
    Discarded,
}

impl View {
    /// Returns the update that puts `now` at a path. The first change records the real file's
    /// state. When a real text file is replaced, a copy is saved as the merge base.
    fn set(&mut self, path: &Path, mut now: Option<FileState>, bytes: Bytes) -> io::Result<Set> {
        let mut entry = match self.run.state.stage.get(path) {
            Some(entry) => entry.clone(),
            None => match self.real(path)? {
                None => Entry::new(None, None),
                Some(found) => Entry {
                    stale: found.is_file() && self.is_stale(path, &found, bytes),
                    database: found.is_file() && sqlite::is_database(path, found.len()),
                    ..Entry::new(Some(real::state_of(path, &found)?), None)
                },
            },
        };
        let gets_successor = entry.now.is_none() && now.as_ref().is_some_and(FileState::is_file);
        if let Some(before) = entry.before.as_mut().filter(|_| gets_successor)
            && let Body::Real { stamp, copy: None } = before.body
        {
            before.body = Body::Real {
                stamp,
                copy: self.run.contents.save(path, before)?,
            };
        }
        self.sources
            .pass_on(path, &entry, now.as_mut(), &self.owners);
        (entry.now, entry.placeholder) = (now, false);
        Ok(Set::new(path, entry))
    }

    /// Returns whether a real file was changed outside the run, and the run is about to overwrite
    /// that change without having read it.
    fn is_stale(&self, path: &Path, found: &std::fs::Metadata, bytes: Bytes) -> bool {
        let changed = file_state::changed(found);
        match self.last_read(path) {
            Some(read) => read != Stamp::of(found),
            None => {
                bytes == Bytes::Discarded
                    && changed > self.looking_since
                    && self.kept.get(path) != Some(&Stamp::of(found))
            }
        }
    }

    fn commit(
        &mut self,
        did: Action,
        path: &Path,
        to: Option<&Path>,
        mut sets: Vec<Set>,
    ) -> io::Result<()> {
        self.attribute(&mut sets);
        let (by, to) = (self.callers.process(), to.map(|to| AnyPath(to.to_owned())));
        self.run.append(Record::Changed {
            by,
            did,
            path: path.to_owned(),
            to,
            sets,
        })
    }

    /// Prepares an entry for a new name or mode, copying a real file into the content store.
    fn copy_up(&mut self, path: &Path, thing: FileState) -> Done<FileState> {
        match thing.body {
            Body::Real { .. } => {
                let content = self.run.contents.copy(&real::open(path)?)?;
                self.fresh.insert(content);
                if let Some(ino) = self.nodes.at(path) {
                    self.open.remove(&ino);
                }
                Ok(thing.holding(Body::Staged(content)))
            }
            Body::Device => Err(Errno::EPERM.into()),
            _ => Ok(thing),
        }
    }

    /// Replaces the state of an inode under all of its names.
    fn replace(
        &mut self,
        ino: Ino,
        old: &FileState,
        new: FileState,
        did: Action,
        bytes: Bytes,
    ) -> Done<()> {
        let node = self.nodes.get_mut(ino)?;
        if let Some(orphan) = &mut node.orphan {
            **orphan = new;
            self.open.remove(&ino);
            return Ok(());
        }
        let path = node.path();
        let names = match old.body {
            Body::Staged(content) => self.run.state.stage.names(content).to_vec(),
            _ => vec![path.to_path_buf()],
        };
        let sets = names
            .iter()
            .map(|name| self.set(name, Some(new.clone()), bytes))
            .collect::<Result<_, _>>()?;
        Ok(self.commit(did, &path, None, sets)?)
    }

    /// Removes a name from an inode. The inode survives while it is open or has other names.
    fn unname(&mut self, path: &Path, was: FileState) {
        let other = was
            .content()
            .and_then(|content| self.run.state.stage.names(content).first());
        if let (Some(orphan), Some(other)) = (self.nodes.unname(path, was), other) {
            self.nodes.name(orphan, other);
        }
    }

    /// Looks up a name that was just created.
    fn found(&mut self, directory: Ino, name: &OsStr) -> Done<Cached<FileAttr>> {
        let (found, lasts) = self.look_up(directory, name)?;
        Ok((found.ok_or(Errno::EIO)?, lasts))
    }

    /// Checks that an inode may be changed, and returns its path and its state once that has pinned it.
    fn changeable(&mut self, ino: Ino) -> Done<(Arc<Path>, FileState)> {
        self.check_open(ino, RequiredAccess::Change)?;
        let (path, shown) = self.of(ino)?;
        let thing = shown.thing(&path)?;
        Ok((path, thing))
    }

    fn free_name(&mut self, directory: Ino, name: &OsStr) -> Done<PathBuf> {
        let path = self.child(directory, name)?;
        self.permit(&path, RequiredAccess::Change)?;
        match self.at(&path)? {
            Some(_) => Err(Errno::EEXIST.into()),
            None => Ok(path),
        }
    }

    pub(super) fn make(
        &mut self,
        directory: Ino,
        name: &OsStr,
        new: &New,
        [mode, umask]: [u32; 2],
        by: Owner,
    ) -> Done<Cached<FileAttr>> {
        let path = self.free_name(directory, name)?;
        if matches!(new, New::Other(Body::Directory)) && self.is_shared_lock(&path) {
            std::fs::create_dir(&path)?;
            return self.found(directory, name);
        }
        let (above, shown) = self.of(directory)?;
        let above = shown.thing(&above)?;
        let (body, file, did) = match new {
            New::File => {
                let (content, file) = self.run.contents.create()?;
                self.fresh.insert(content);
                self.sources.note_creation(content);
                (Body::Staged(content), Some(file), Action::Create)
            }
            New::Other(Body::Directory) => (Body::Directory, None, Action::Mkdir),
            New::Other(link @ Body::Link(_)) => (link.clone(), None, Action::Symlink),
            New::Other(body) => (body.clone(), None, Action::Create),
        };
        let is_plain = matches!(body, Body::Staged(_) | Body::Directory);
        let (mode, lists) = match (&body, above.access_lists.unwrap_or_default()) {
            (Body::Link(_), _) => (mode, AccessLists::default()),
            (_, above) => above.inherited(body == Body::Directory, mode & 0o7777, umask),
        };
        let mut thing = FileState {
            body,
            mode,
            uid: by.uid,
            gid: by.gid,
            modified: clock::now(),
            accessed: None,
            access_lists: is_plain.then(|| lists.into()),
        };
        if above.mode & libc::S_ISGID != 0 {
            thing.gid = above.gid;
            thing.mode |= if thing.is_directory() {
                libc::S_ISGID
            } else {
                0
            };
        }
        let mut set = self.set(&path, Some(thing), Bytes::Discarded)?;
        if let Some(entry) = set.1.as_mut().filter(|it| is_plain && it.before.is_none()) {
            entry.placeholder = self.is_called_by_sandbox();
        }
        self.commit(did, &path, None, vec![set])?;
        let made = self.found(directory, name)?;
        self.nodes.get_mut(made.0.ino)?.writer = self.callers.thread;
        if let Some(file) = file {
            self.keep_open(made.0.ino, file);
        }
        Ok(made)
    }

    pub(super) fn link(
        &mut self,
        ino: Ino,
        directory: Ino,
        name: &OsStr,
    ) -> Done<Cached<FileAttr>> {
        let to = self.free_name(directory, name)?;
        let (from, thing) = self.changeable(ino)?;
        self.note_reading(&from)?;
        if self.nodes.get(ino)?.orphan.is_some() {
            return Err(Errno::ENOENT.into());
        }
        let thing = self.copy_up(&from, thing)?;
        let sets = vec![
            self.set(&from, Some(thing.clone()), Bytes::Taken)?,
            self.set(&to, Some(thing), Bytes::Discarded)?,
        ];
        self.commit(Action::Link, &from, Some(&to), sets)?;
        self.found(directory, name)
    }

    /// Checks that the entry at a path may be removed, and returns it.
    fn removable(&mut self, path: &Path) -> Done<Option<FileState>> {
        self.permit(path, RequiredAccess::Change)?;
        match self.state_at(path)? {
            Some(thing) if thing.is_directory() && !self.entries(path)?.is_empty() => {
                Err(Errno::ENOTEMPTY.into())
            }
            thing => Ok(thing),
        }
    }

    pub(super) fn remove(&mut self, directory: Ino, name: &OsStr) -> Done<()> {
        let path = self.child(directory, name)?;
        let was = self.removable(&path)?.ok_or(Errno::ENOENT)?;
        if was.is_directory() && self.is_shared_lock(&path) {
            std::fs::remove_dir(&path)?;
        } else {
            let set = self.set(&path, None, Bytes::Discarded)?;
            self.commit(Action::Remove, &path, None, vec![set])?;
        }
        self.unname(&path, was);
        Ok(())
    }

    /// Refuses to rename a directory of a mounted zone. A keep would create a new directory without its roles, so the
    /// files of a restricted one would be open. On `EXDEV`, `mv` would copy them.
    fn check_keeps_roles(&mut self, path: &Path) -> Done<()> {
        if !self.real(path)?.is_some_and(|found| found.is_dir()) {
            return Ok(());
        }
        let mounts = MountTable::read().map_err(io::Error::other)?;
        if mounts.zone_around(path).is_none() {
            return Ok(());
        }
        if self.refused.len() < REFUSALS_MAX && self.refused.insert(path.to_owned()) {
            self.run.notice(format!(
                "{} was not renamed, because a directory in a mount would lose its roles; rename it outside the \
                 run, or use `nexus run --on`",
                self.run.shown(path)
            ))?;
        }
        Err(Errno::EPERM.into())
    }

    /// Renames an entry, copying all real files below it. Every moved path must be writable at both
    /// source and destination, so that a move cannot evade a rule. Hidden entries stay behind.
    pub(super) fn rename(
        &mut self,
        from: (Ino, &OsStr),
        to: (Ino, &OsStr),
        may_replace: bool,
    ) -> Done<()> {
        let (from, to) = (self.child(from.0, from.1)?, self.child(to.0, to.1)?);
        let replaced = self.removable(&to)?;
        if replaced.is_some() && !may_replace {
            return Err(Errno::EEXIST.into());
        }
        self.check_keeps_roles(&from)?;
        let (mut moving, mut ahead) = (Vec::new(), vec![from.clone()]);
        while let Some(path) = ahead.pop() {
            self.permit(&path, RequiredAccess::Change)?;
            self.permit(&moved(&path, &from, &to), RequiredAccess::Change)?;
            let thing = self.state_at(&path)?.ok_or(Errno::ENOENT)?;
            if thing.is_directory() {
                ahead.extend(self.entries(&path)?.iter().map(|(name, _)| path.join(name)));
            }
            moving.push((path, thing));
        }
        let mut sets = Vec::new();
        for (path, thing) in moving {
            self.note_reading(&path)?;
            let thing = self.copy_up(&path, thing)?;
            sets.push(self.set(&path, None, Bytes::Taken)?);
            sets.push(self.set(&moved(&path, &from, &to), Some(thing), Bytes::Discarded)?);
        }
        self.commit(Action::Rename, &from, Some(&to), sets)?;
        if let Some(replaced) = replaced {
            self.unname(&to, replaced);
        }
        self.nodes
            .below(&from)
            .into_iter()
            .for_each(|(_, ino)| self.watches.remove(ino));
        self.nodes.rename(&from, &to);
        Ok(self.save_renewals()?)
    }

    pub(super) fn write(&mut self, ino: Ino, offset: u64, data: &[u8]) -> Done<()> {
        self.check_not_reverted(ino)?;
        let file = self.fresh_content(ino, Action::Write, Bytes::Taken)?;
        let end = offset.saturating_add(data.len() as u64);
        self.run.contents.resize(&file, |size| size.max(end))?;
        file.write_all_at(data, offset)?;
        Ok(self.save_renewals()?)
    }

    /// Returns a writable content for a file, creating a new one if the file is real or a point
    /// refers to its content.
    fn fresh_content(&mut self, ino: Ino, did: Action, bytes: Bytes) -> Done<Arc<File>> {
        let (path, shown) = self.of(ino)?;
        let (thing, thread) = (shown.thing(&path)?, self.callers.thread);
        if matches!(thing.body, Body::Staged(content) if self.fresh.contains(&content))
            && !self.run.is_placeholder(&path)
            && (self.nodes.get(ino)?.writer == thread || !self.is_first_foreign_change(&path))
        {
            let node = self.nodes.get_mut(ino)?;
            if std::mem::replace(&mut node.writer, thread) != thread && node.orphan.is_none() {
                self.commit(did, &path, None, Vec::new())?;
            }
            return self.readable(ino);
        }
        let (path, thing) = self.changeable(ino)?;
        let contents = &self.run.contents;
        let content = match bytes {
            Bytes::Discarded => contents.create()?.0,
            Bytes::Taken => {
                contents.copy(&contents.bytes_of(&path, &thing)?.ok_or(Errno::ESTALE)?)?
            }
        };
        self.fresh.insert(content);
        self.replace(
            ino,
            &thing,
            thing.holding(Body::Staged(content)),
            did,
            bytes,
        )?;
        self.nodes.get_mut(ino)?.writer = thread;
        Ok(self.keep_open(ino, self.run.contents.open_to_write(content)?))
    }

    fn truncate(&mut self, ino: Ino, size: u64) -> Done<()> {
        let bytes = if size == 0 {
            Bytes::Discarded
        } else {
            Bytes::Taken
        };
        let file = self.fresh_content(ino, Action::Write, bytes)?;
        self.run.contents.resize(&file, |_| size)?;
        Ok(file.set_len(size)?)
    }

    pub(super) fn set_attributes(&mut self, ino: Ino, set: &Attributes) -> Done<Cached<FileAttr>> {
        if let Some(size) = set.size {
            self.truncate(ino, size)?;
        }
        let (shown, _) = self.get_attributes(ino)?;
        let is_file = shown.kind == FileType::RegularFile;
        let sets_times = set.modified.or(set.accessed).is_some();
        let (path, entry) = self.of(ino)?;
        let found = entry.thing(&path)?;
        let wanted = self.with_permissions(found.clone(), &shown, set)?;
        if sets_times && is_file {
            let times = FileTimes::new()
                .set_modified(set.modified.map_or(shown.mtime, clock::time))
                .set_accessed(set.accessed.map_or(shown.atime, clock::time));
            self.fresh_content(ino, Action::Touch, Bytes::Taken)?
                .set_times(times)?;
        }
        let did = match () {
            () if !wanted.has_owners_of(&found) => Action::Chown,
            () if !wanted.has_permissions_of(&found) => Action::Chmod,
            () if sets_times && !is_file => Action::Touch,
            () => return self.get_attributes(ino),
        };
        let (path, old) = self.changeable(ino)?;
        if let Some(time) = set
            .modified
            .filter(|_| old.is_directory() && self.is_shared_lock(&path))
        {
            real::open(&path)?.set_modified(clock::time(time))?;
            return self.get_attributes(ino);
        }
        let new = FileState {
            body: self.copy_up(&path, old.clone())?.body,
            modified: set.modified.unwrap_or_else(|| clock::nanos(shown.mtime)),
            accessed: Some(set.accessed.unwrap_or_else(|| clock::nanos(shown.atime)))
                .filter(|_| !is_file),
            ..wanted
        };
        self.replace(ino, &old, new, did, Bytes::Taken)?;
        self.get_attributes(ino)
    }

    /// Returns an entry with the mode, the owners and the access control lists that a request gives it.
    fn with_permissions(
        &mut self,
        mut entry: FileState,
        shown: &FileAttr,
        set: &Attributes,
    ) -> Done<FileState> {
        let writer = self.nodes.get(shown.ino)?.writer;
        let next = FileAttr {
            mtime: set.modified.map_or(shown.mtime, clock::time),
            perm: set.mode.map_or(shown.perm, |mode| mode as u16 & 0o7777),
            ..*shown
        };
        if next.perm != shown.perm {
            entry.mode = next.perm.into();
        }
        entry.uid = set.uid.filter(|uid| *uid != shown.uid).unwrap_or(entry.uid);
        // `sed -i` gives its new file both owners that it was shown for the old one, whose group may be another.
        let repeats =
            |gid| gid == shown.gid && set.uid.is_some() && self.callers.has_thread(writer);
        if let Some(gid) = set.gid.filter(|gid| !repeats(*gid)) {
            if gid != entry.gid && !self.owners.may_change_group(entry.uid) {
                return Err(Errno::EPERM.into());
            }
            entry.gid = gid;
            if set.uid.is_none() && self.owners.shows_as_own(gid) {
                self.sources.settle(&entry);
            }
        }
        if set.modified.is_some() && self.callers.has_thread(writer) {
            self.sources.note_copy(&next);
        }
        if (set.modified.is_some() || set.mode.is_some()) && entry.access_lists.is_some() {
            let program = self.callers.process().name;
            let mode_before = set.mode.map(|_| shown.perm);
            self.sources
                .complete(&mut entry, &next, mode_before, &program);
        }
        Ok(entry)
    }
}
