//! Shows the node's read-only `/__sys__` subtree in a mount. The subtree is addressed by path, so
//! this module assigns its inode numbers.
//!
//! Like `.nexus`, it is not listed in the root. A stored entry with the same name hides it.

use std::fs::File;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{Error, Result};
use nexus_types::{DirEntry, FileBytes, Ino, PastContent, Stat, SystemFiles};
use parking_lot::Mutex;

use super::numbers::system_ino;
use crate::volume::{ReadOnlyFile, VolumeFile};

/// The name of the subtree in the root.
pub(super) const NAME: &str = "__sys__";
/// The maximum number of paths that get an inode number. A node has a few hundred.
const PATHS_MAX: usize = 4096;
/// The files are for administrators, so other users of the machine get no access to them.
const OWNER_READS: u32 = 0o500;

/// The subtree and the inode numbers assigned to its paths.
pub(crate) struct System {
    files: Arc<dyn SystemFiles>,
    /// A path keeps its index for as long as the zone is mounted.
    paths: Mutex<Vec<String>>,
}

impl System {
    pub(crate) fn new(files: Arc<dyn SystemFiles>) -> Self {
        let paths = Mutex::default();
        Self { files, paths }
    }

    /// Returns the path that has this index.
    pub(super) fn path(&self, index: usize) -> Result<String> {
        let path = self.paths.lock().get(index).cloned();
        path.ok_or_else(|| Error::not_found("no such inode").with("ino", system_ino(index)))
    }

    fn number(&self, path: &str) -> Result<Ino> {
        let mut paths = self.paths.lock();
        if let Some(index) = paths.iter().position(|known| known == path) {
            return Ok(system_ino(index));
        }
        if paths.len() == PATHS_MAX {
            return Err(Error::limit("/__sys__ has too many paths").with("paths_max", PATHS_MAX));
        }
        paths.push(path.to_owned());
        Ok(system_ino(paths.len() - 1))
    }

    pub(super) async fn stat(&self, path: &str) -> Result<Stat> {
        let stat = self.files.stat(path).await?;
        Ok(shown(stat, self.number(path)?))
    }

    pub(super) async fn readdir(
        &self,
        index: usize,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<DirEntry>> {
        let mut entries = self.files.list(&self.path(index)?).await?;
        for entry in &mut entries {
            entry.ino = self.number(&entry.path)?;
            entry.stat = entry.stat.take().map(|stat| shown(stat, entry.ino));
        }
        entries.retain(|entry| after.is_none_or(|after| entry.name() > after));
        entries.truncate(limit);
        Ok(entries)
    }

    pub(super) fn parent_of(&self, index: usize) -> Result<Ino> {
        match self.path(index)?.rsplit_once('/') {
            None | Some(("", _)) => Ok(Ino::ROOT),
            Some((parent, _)) => self.number(parent),
        }
    }

    pub(super) async fn open(&self, index: usize) -> Result<Arc<dyn VolumeFile>> {
        let file = self.files.read(&self.path(index)?).await?;
        Ok(Arc::new(ReadOnlyFile(Opened(system_ino(index), file))))
    }
}

/// Returns the attributes for the kernel, in which the files belong to the user who mounted the
/// zone.
fn shown(stat: Stat, ino: Ino) -> Stat {
    Stat {
        ino,
        mode: stat.mode & OWNER_READS,
        uid: rustix::process::geteuid().as_raw(),
        gid: rustix::process::getegid().as_raw(),
        ..stat
    }
}

/// A file as it was when it was opened.
struct Opened(Ino, FileBytes);

#[async_trait]
impl PastContent for Opened {
    fn ino(&self) -> Ino {
        self.0
    }

    /// Returns a prefix of the content hash. The kernel keeps its cached pages while this value is
    /// unchanged, and real versions would repeat because they restart from 1 with the node.
    fn version(&self) -> u64 {
        let start = self
            .1
            .stat
            .etag
            .and_then(|etag| etag.hash.first_chunk().copied());
        start.map_or(0, u64::from_le_bytes)
    }

    async fn read(&self, offset: u64, length: usize) -> Result<Bytes> {
        let bytes = &self.1.bytes;
        let start = offset.min(bytes.len() as u64) as usize;
        Ok(bytes.slice(start..bytes.len().min(start + length)))
    }

    async fn backing(&self) -> Result<Option<File>> {
        Ok(None)
    }
}
