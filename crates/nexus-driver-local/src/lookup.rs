//! Lookup of a blob, first in the overlay and then in its own file.

use std::fs::File;
use std::io;
use std::sync::Arc;

use nexus_kernel::{ObjectKey, ObjectMeta};

use crate::core::Core;
use crate::disk::{Access, DiskFile, FileStat};
use crate::error::{Failure, Result};
use crate::layout;
use crate::overlay::Entry;
use crate::segments::Segment;

/// How many times a read restarts because a concurrent checkpoint or overwrite moved the blob.
const MOVES_MAX: usize = 1000;

/// A blob's metadata and the location of its bytes.
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) meta: ObjectMeta,
    pub(crate) source: Source,
}

#[derive(Debug)]
pub(crate) enum Source {
    /// In the write-ahead log, from byte `at`. The reference prevents the segment from being
    /// reused.
    Wal { segment: Arc<Segment>, at: u64 },
    /// In a file of its own.
    File(Arc<dyn DiskFile>),
}

impl Core {
    pub(crate) fn open(&self, key: &ObjectKey) -> Result<Opened> {
        for _ in 0..MOVES_MAX {
            let newest = self.overlay.read().get(key).cloned();
            let opened = match newest {
                Some(entry) => self.open_newest(key, entry)?,
                None => self.open_file(key)?,
            };
            if let Some(opened) = opened {
                return Ok(opened);
            }
        }
        Err(missing())
    }

    pub(crate) fn head(&self, key: &ObjectKey) -> Result<ObjectMeta> {
        if let Some(entry) = self.overlay.read().get(key) {
            return entry.meta(key).ok_or_else(missing);
        }
        match self.open_file(key)? {
            Some(opened) => Ok(opened.meta),
            None => Ok(self.open(key)?.meta),
        }
    }

    pub(crate) fn exists(&self, key: &ObjectKey) -> Result<bool> {
        if let Some(entry) = self.overlay.read().get(key) {
            return Ok(entry.is_blob());
        }
        match self.disk.facts(&layout::blob(key)) {
            Ok(_) => Ok(true),
            Err(cause) if cause.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(cause) => Err(cause.into()),
        }
    }

    /// Opens the blob's own file, if the blob has been checkpointed and the disk is not simulated.
    pub(crate) fn local_file(&self, key: &ObjectKey) -> Result<Option<File>> {
        if !self.is_checkpointed(key) {
            return Ok(None);
        }
        let opened = self.disk.open(&layout::blob(key), Access::Read);
        let Some(file) = unless_missing(opened)? else {
            return Ok(None);
        };
        // Check again, for the same reason as in `open_file`.
        match self.is_checkpointed(key) {
            true => Ok(file.local()?),
            false => Ok(None),
        }
    }

    /// Returns whether the overlay has no entry for the key, so that the blob's own file is
    /// current.
    fn is_checkpointed(&self, key: &ObjectKey) -> bool {
        self.overlay.read().get(key).is_none()
    }

    /// Opens a blob from its overlay entry. Returns `None` if the blob has moved meanwhile.
    fn open_newest(&self, key: &ObjectKey, newest: Entry) -> Result<Option<Opened>> {
        let meta = newest.meta(key).ok_or_else(missing)?;
        let source = match newest {
            Entry::Journaled { segment, at, .. } => Source::Wal { segment, at },
            Entry::Staged { id, .. } => match self.open_staged(key, id)? {
                Some(file) => Source::File(file),
                None => return Ok(None),
            },
            Entry::Deleted { .. } => return Err(missing()),
        };
        Ok(Some(Opened { meta, source }))
    }

    fn open_staged(&self, key: &ObjectKey, id: u64) -> Result<Option<Arc<dyn DiskFile>>> {
        match unless_missing(self.disk.open(&layout::staged(id), Access::Read))? {
            // If the entry is still current, a checkpoint has moved the file. Otherwise a put has
            // replaced it.
            None if self.is_newest(key, id) => Ok(unless_missing(
                self.disk.open(&layout::blob(key), Access::Read),
            )?),
            file => Ok(file),
        }
    }

    fn is_newest(&self, key: &ObjectKey, id: u64) -> bool {
        let overlay = self.overlay.read();
        matches!(overlay.get(key), Some(Entry::Staged { id: newest, .. }) if *newest == id)
    }

    /// Opens the file of a blob that was not in the overlay. Returns `None` if the overlay now has
    /// the key, because a checkpoint may then be writing this file.
    fn open_file(&self, key: &ObjectKey) -> Result<Option<Opened>> {
        let file = self.disk.open(&layout::blob(key), Access::Read)?;
        if !self.is_checkpointed(key) {
            return Ok(None);
        }
        let FileStat { size, modified } = file.facts()?;
        let meta = ObjectMeta {
            key: key.clone(),
            size,
            modified,
        };
        let source = Source::File(file);
        Ok(Some(Opened { meta, source }))
    }
}

fn unless_missing<T>(opened: io::Result<T>) -> io::Result<Option<T>> {
    match opened {
        Ok(opened) => Ok(Some(opened)),
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(cause) => Err(cause),
    }
}

fn missing() -> Failure {
    Failure::from(io::Error::from(rustix::io::Errno::NOENT))
}
