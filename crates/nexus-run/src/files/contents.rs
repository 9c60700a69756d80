//! The content store of a run. Each content is a plain numbered file, so that writes cost the same
//! as on the disk and copies share blocks where the filesystem supports it.

use std::fs::{self, File, FileTimes, Metadata};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use rustix::fs::{SeekFrom, XattrFlags, fgetxattr, flistxattr, fsetxattr, seek};
use rustix::io::Errno;

use crate::file_state::{self, Content};

/// The largest number of files that are flushed individually. For more files, `syncfs` is faster,
/// although it also waits for other programs' writes.
pub(crate) const SINGLE_FLUSHES_MAX: usize = 64;

/// The bytes that each file counts against a limit in addition to its size.
const FILE_BYTES: i64 = 4096;

pub(crate) struct Contents {
    folder: PathBuf,
    next: AtomicU64,
    /// The number of bytes that may still be stored, if there is a limit.
    room: Option<AtomicI64>,
    is_full: AtomicBool,
    /// Whether the store is that of a run in place, whose commands can make real files unreadable.
    pub(crate) is_in_place: bool,
}

impl Contents {
    pub(crate) fn new(folder: PathBuf) -> Self {
        Self {
            folder,
            is_in_place: false,
            next: AtomicU64::new(1),
            room: None,
            is_full: AtomicBool::new(false),
        }
    }

    /// Limits the size of the store, including what it already holds, or lifts the limit.
    pub(crate) fn limit(&mut self, bytes: Option<u64>) -> io::Result<()> {
        self.room = None;
        if let Some(bytes) = bytes {
            let mut room = i64::try_from(bytes).unwrap_or(i64::MAX);
            for file in fs::read_dir(&self.folder)? {
                room -= FILE_BYTES + file?.metadata()?.len() as i64;
            }
            self.room = Some(AtomicI64::new(room));
        }
        Ok(())
    }

    /// Returns whether the limit has refused a write.
    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Counts bytes against the limit, or returns them if the number is negative.
    fn charge(&self, bytes: i64) -> io::Result<()> {
        let Some(room) = &self.room else {
            return Ok(());
        };
        if bytes > room.load(Ordering::Relaxed).max(0) {
            self.is_full.store(true, Ordering::Relaxed);
            return Err(Errno::DQUOT.into());
        }
        room.fetch_sub(bytes, Ordering::Relaxed);
        Ok(())
    }

    /// Counts the change of a content's size against the limit. `size` maps the old size to the new one.
    pub(crate) fn resize(&self, file: &File, size: impl FnOnce(u64) -> u64) -> io::Result<()> {
        if self.room.is_none() {
            return Ok(());
        }
        let old = file.metadata()?.len();
        self.charge(i64::try_from(size(old)).unwrap_or(i64::MAX) - old as i64)
    }

    /// Returns the current time by the clock that stamps files, which lags behind the system's.
    pub(crate) fn filesystem_time(&self) -> io::Result<i64> {
        let (content, file) = self.create()?;
        let time = file.metadata().map(|found| file_state::changed(&found));
        self.remove(content);
        time
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    /// Marks a number as used, even if its file no longer exists.
    pub(crate) fn reserve(&mut self, content: Content) {
        *self.next.get_mut() = (content + 1).max(*self.next.get_mut());
    }

    /// Returns the first number that has not been allocated.
    pub(crate) fn next(&self) -> Content {
        self.next.load(Ordering::Relaxed)
    }

    pub(crate) fn path(&self, content: Content) -> PathBuf {
        self.folder.join(content.to_string())
    }

    /// Creates a content under the next free number, skipping files that a crash left before the
    /// journal recorded them.
    fn make<T>(&self, make: impl Fn(&Path) -> io::Result<T>) -> io::Result<(Content, T)> {
        loop {
            let content = self.next.fetch_add(1, Ordering::Relaxed);
            match make(&self.path(content)) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                made => return Ok((content, made?)),
            }
        }
    }

    pub(crate) fn create(&self) -> io::Result<(Content, File)> {
        self.charge(FILE_BYTES)?;
        self.make(|path| {
            File::options()
                .read(true)
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(path)
        })
    }

    pub(crate) fn create_by(
        &self,
        fill: impl FnOnce(&mut File) -> io::Result<()>,
    ) -> io::Result<Content> {
        let (content, mut file) = self.create()?;
        let filled = fill(&mut file).and_then(|()| match self.room {
            Some(_) => self.charge(file.metadata()?.len() as i64),
            None => Ok(()),
        });
        // The content was not counted, so it must not be credited either.
        filled.inspect_err(|_| drop(file.set_len(0).map(|()| self.remove(content))))?;
        Ok(content)
    }

    pub(crate) fn create_with(&self, text: impl AsRef<[u8]>) -> io::Result<Content> {
        self.create_by(|file| file.write_all(text.as_ref()))
    }

    pub(crate) fn copy(&self, from: &File) -> io::Result<Content> {
        self.create_by(|to| copy(from, to))
    }

    /// Preserves a real file that is about to be replaced or removed. Uses a hard link if the file
    /// has no other links and is on the same filesystem, and a copy otherwise.
    pub(crate) fn rescue(&self, path: &Path, file: &File) -> io::Result<Content> {
        let is_alone = file.metadata()?.nlink() == 1;
        match is_alone.then(|| self.make(|second| fs::hard_link(path, second))) {
            Some(Ok((content, ()))) => Ok(content),
            _ => self.copy(file),
        }
    }

    /// Adds a file that never changes, as a hard link where that is possible.
    pub(crate) fn link(&self, path: &Path) -> io::Result<Content> {
        match self.make(|second| fs::hard_link(path, second)) {
            Ok((content, ())) => Ok(content),
            Err(_) => self.copy(&File::open(path)?),
        }
    }

    pub(crate) fn open(&self, content: Content) -> io::Result<File> {
        open_quietly(File::options().read(true), &self.path(content))
    }

    pub(crate) fn open_to_write(&self, content: Content) -> io::Result<File> {
        open_quietly(File::options().read(true).write(true), &self.path(content))
    }

    pub(crate) fn metadata(&self, content: Content) -> io::Result<Metadata> {
        fs::metadata(self.path(content))
    }

    pub(crate) fn remove(&self, content: Content) {
        if let Some((room, found)) = self
            .room
            .as_ref()
            .and_then(|room| Some((room, self.metadata(content).ok()?)))
        {
            room.fetch_add(FILE_BYTES + found.len() as i64, Ordering::Relaxed);
        }
        // If removal fails, the file only occupies space until the run is dropped.
        let _ = fs::remove_file(self.path(content));
    }

    /// Makes all contents numbered `first` or higher durable.
    pub(crate) fn flush_from(&self, first: Content) -> io::Result<()> {
        let (folder, all) = (File::open(&self.folder)?, first..self.next());
        if all.clone().nth(SINGLE_FLUSHES_MAX).is_some() {
            return Ok(rustix::fs::syncfs(folder)?);
        }
        for content in all {
            super::real::present(self.open(content))?
                .map(|file| file.sync_all())
                .transpose()?;
        }
        folder.sync_all()
    }
}

/// Opens a file so that reading leaves its access time alone, which only its owner may ask for.
fn open_quietly(options: &mut fs::OpenOptions, path: &Path) -> io::Result<File> {
    match options.custom_flags(libc::O_NOATIME).open(path) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            options.custom_flags(0).open(path)
        }
        opened => opened,
    }
}

/// Copies the data, holes, times and `user.*` extended attributes of a newly opened file.
pub(crate) fn copy(mut from: &File, to: &mut File) -> io::Result<()> {
    let found = from.metadata()?;
    if found.blocks() * 512 < found.len() {
        copy_around_holes(from, to)?;
        to.set_len(found.len())?;
    } else {
        // For two files, `io::copy` uses `copy_file_range`.
        io::copy(&mut from, to)?;
    }
    copy_extended_attributes(from, to, |name| name.starts_with(b"user."));
    to.set_times(
        FileTimes::new()
            .set_modified(found.modified()?)
            .set_accessed(found.accessed()?),
    )
}

fn copy_around_holes(from: &File, to: &mut File) -> io::Result<()> {
    let mut end = 0;
    loop {
        let start = match seek(from, SeekFrom::Data(end)) {
            Err(Errno::NXIO) => return Ok(()),
            start => start?,
        };
        end = seek(from, SeekFrom::Hole(start))?;
        seek(from, SeekFrom::Start(start))?;
        seek(&*to, SeekFrom::Start(start))?;
        io::copy(&mut from.take(end - start), to)?;
    }
}

/// Copies the selected extended attributes, skipping those that the filesystem or this user cannot
/// set.
pub(crate) fn copy_extended_attributes(from: &File, to: &File, is_wanted: impl Fn(&[u8]) -> bool) {
    let mut names = [0; 4096];
    let length = flistxattr(from, &mut names).unwrap_or(0);
    for name in names[..length]
        .split(|byte| *byte == 0)
        .filter(|name| !name.is_empty() && is_wanted(name))
    {
        let mut value = vec![0; 64 << 10];
        if let Ok(length) = fgetxattr(from, name, &mut value) {
            let _ = fsetxattr(to, name, &value[..length], XattrFlags::empty());
        }
    }
}
