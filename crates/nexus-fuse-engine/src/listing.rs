//! The table of open directories, and the `opendir` and `readdir` requests.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use fuser::{Errno, FileHandle, FopenFlags, INodeNo};
use futures::future::join;
use nexus_kernel::{Kind, Timestamp};
use nexus_types::{DirEntry, FileKind, Ino, Stat};
use parking_lot::Mutex;

use crate::bridge::FuseResult;
use crate::mounted::Core;

pub(crate) use positions::Positions;

mod positions;

/// The number of entries fetched at a time, which is about what fits in a typical reply.
const PAGE: usize = 128;
/// The page size for `readdirplus`, whose entries are larger.
const PAGE_PLUS: usize = 96;

/// The maximum number of directories whose cached listing is tracked.
const CACHED_MAX: usize = 1 << 16;

/// The directories that the kernel has open, by handle.
#[derive(Default)]
pub(crate) struct Directories {
    open: Mutex<HashMap<u64, Arc<tokio::sync::Mutex<Positions>>>>,
    next: AtomicU64,
    /// When the kernel last began to cache the listing of each directory, and the directory's
    /// change time then.
    cached: Mutex<HashMap<Ino, (Instant, Timestamp)>>,
}

impl Directories {
    /// Returns whether the kernel's listing is current and younger than `age_max`. If not, the kernel
    /// must drop it.
    fn keeps_listing(&self, ino: Ino, changed: Timestamp, age_max: Duration) -> bool {
        let mut cached = self.cached.lock();
        if cached
            .get(&ino)
            .is_some_and(|(since, then)| *then == changed && since.elapsed() < age_max)
        {
            return true;
        }
        if cached.len() >= CACHED_MAX {
            cached.clear();
        }
        cached.insert(ino, (Instant::now(), changed));
        false
    }
}

/// A directory entry for the kernel, with the offset at which to resume after it.
pub(crate) struct Listed {
    pub name: String,
    pub ino: Ino,
    pub kind: FileKind,
    pub stat: Option<Stat>,
    pub offset: u64,
}

/// A buffer for directory entries. `add` returns `true` if the entry did not fit.
pub(crate) trait Sink: Send {
    fn add(&mut self, entry: &Listed) -> bool;
}

impl Core {
    pub(crate) async fn opendir(
        &self,
        thread: u32,
        ino: INodeNo,
    ) -> FuseResult<(FileHandle, FopenFlags)> {
        let attributes = self.volume.getattr(Ino(ino.0));
        let (checked, stat) = join(self.check_path(thread, ino), attributes).await;
        checked?;
        let stat = stat?;
        if !stat.is_dir() {
            return Err(Errno::ENOTDIR.into());
        }
        let number = self.directories.next.fetch_add(1, Ordering::Relaxed);
        let mut open = self.directories.open.lock();
        open.insert(number, Arc::default());
        // The kernel may cache the listing; it lists again when the modification time changes. That
        // time shows no change of roles, so the listing also expires. The attributes of a mount
        // point show neither changes nor a loss of access in its zone.
        let conflicts = self.conflicts.as_ref();
        let is_kept = self.never_changes(Ino(ino.0))
            || !conflicts.is_some_and(|it| it.affects(Ino(ino.0)))
                && self
                    .directories
                    .keeps_listing(Ino(ino.0), stat.changed, self.options.cache_for);
        let flags = match (stat.mount, is_kept) {
            (true, _) => FopenFlags::empty(),
            (false, false) => FopenFlags::FOPEN_CACHE_DIR,
            (false, true) => FopenFlags::FOPEN_CACHE_DIR | FopenFlags::FOPEN_KEEP_CACHE,
        };
        Ok((FileHandle(number), flags))
    }

    pub(crate) fn releasedir(&self, directory: FileHandle) {
        self.directories.open.lock().remove(&directory.0);
    }

    /// Fills `sink` with the entries after `offset`, in name order. A listing resumes after the
    /// last name that it returned, even if entries are added or removed meanwhile.
    pub(crate) async fn list(
        &self,
        ino: INodeNo,
        directory: FileHandle,
        offset: u64,
        details: bool,
        sink: &mut impl Sink,
    ) -> FuseResult<()> {
        let found = self.directories.open.lock().get(&directory.0).cloned();
        let positions = found.ok_or(Errno::EBADF)?;
        let mut positions = positions.lock().await;
        let ino = Ino(ino.0);
        for at in offset..positions::DOTS {
            let entry = self.dot(ino, at).await?;
            if sink.add(&entry) {
                return Ok(());
            }
        }
        let limit = if details { PAGE_PLUS } else { PAGE };
        let mut after = self.seek(ino, &mut positions, offset).await?;
        loop {
            let page = self.page(ino, after.as_deref(), limit, details).await?;
            let Some(last) = page.last() else {
                return Ok(());
            };
            after = Some(last.name().to_owned());
            for entry in page {
                if details && entry.stat.is_none() {
                    continue;
                }
                let entry = listed(entry, positions.next_offset());
                if sink.add(&entry) {
                    return Ok(());
                }
                positions.push(entry.name);
            }
        }
    }

    async fn page(
        &self,
        ino: Ino,
        after: Option<&str>,
        limit: usize,
        details: bool,
    ) -> FuseResult<Vec<DirEntry>> {
        Ok(self.volume.readdir(ino, after, limit, details).await?)
    }

    /// Returns the name after which to resume. If the name at `offset` is no longer remembered,
    /// counts forward from the nearest one that is.
    async fn seek(
        &self,
        ino: Ino,
        positions: &mut Positions,
        offset: u64,
    ) -> FuseResult<Option<String>> {
        let (mut after, mut missing) = positions.go_to(offset);
        while missing > 0 {
            let limit = missing.min(PAGE as u64) as usize;
            let page = self.page(ino, after.as_deref(), limit, false).await?;
            let Some(last) = page.last() else { break };
            after = Some(last.name().to_owned());
            missing -= page.len() as u64;
            page.iter()
                .for_each(|entry| positions.push(entry.name().to_owned()));
        }
        Ok(after)
    }

    async fn dot(&self, ino: Ino, at: u64) -> FuseResult<Listed> {
        let (name, ino) = match at {
            0 => (".", ino),
            _ => ("..", self.parent(ino).await?),
        };
        Ok(Listed {
            name: name.to_owned(),
            ino,
            kind: FileKind::Directory,
            stat: Some(self.volume.getattr(ino).await?),
            offset: at + 1,
        })
    }

    /// Returns the parent directory, or the directory itself if it has been removed.
    async fn parent(&self, ino: Ino) -> FuseResult<Ino> {
        match self.volume.parent_of(ino).await {
            Err(error) if error.kind() == Kind::NotFound => Ok(ino),
            found => Ok(found?),
        }
    }
}

fn listed(entry: DirEntry, offset: u64) -> Listed {
    Listed {
        name: entry.name().to_owned(),
        ino: entry.ino,
        kind: entry.kind,
        stat: entry.stat,
        offset,
    }
}
