//! Keeps the small files that were opened before a program asked for them.
//!
//! When a program reads one small file after another, the mount opens the next files of the
//! directory in one call. Each is kept with its cached attributes, so a recall drops both.
//! When programs return to files that they have read, as compilers do with headers, those are opened
//! ahead again, and each then serves any number of opens.

use std::sync::Arc;
use std::time::Duration;

use nexus_client::{OPEN_AHEAD_MAX, Opened};
use nexus_types::{FileKind, Ino};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::{Cached, DirectoryCache};
use crate::read_ahead::HEAD_BYTES;

/// Files are opened ahead from this many opens in a directory on, each soon after the last.
const STREAK_MIN: u32 = 3;
const SOON: Duration = Duration::from_millis(500);
/// The size of one call's files together, which the program waits for.
const BYTES_MAX: u64 = 512 << 10;

/// What the mount has done with a file's content under the current lease.
pub(super) enum Content {
    Unread,
    Read,
    /// A file that the node does not open ahead stays in this state, and is not requested again.
    Requested,
    Fetched {
        file: Arc<OpenedAhead>,
        is_used: bool,
    },
    /// The file was changed or fetched in vain, and is not opened ahead again.
    Seen,
}

/// The recent opens of small files in a directory.
#[derive(Default)]
pub(super) struct Streak {
    count: u32,
    last: Option<(Ino, Instant)>,
    /// Whether files have been opened ahead for programs that had read them before.
    is_repeated: bool,
}

/// A file that is open on the node. It is closed once it is dropped and no program shares its handle.
pub(crate) struct OpenedAhead {
    pub(crate) opened: Opened,
    /// The file's prefetch generation from before it was requested.
    pub(crate) generation: Option<u64>,
    pub(crate) close: Box<dyn Fn(u64) + Send + Sync>,
    /// The share of the volume's budget that the files of one call hold together.
    pub(crate) _room: Arc<OwnedSemaphorePermit>,
}

impl Drop for OpenedAhead {
    fn drop(&mut self) {
        if let Some(handle) = self.opened.handle {
            (self.close)(handle);
        }
    }
}

impl Streak {
    /// Notes an open, and returns whether the streak is long enough. Polling one file is no streak,
    /// because that file is about to change.
    fn note(&mut self, ino: Ino, may_be_fetched: bool) -> bool {
        let last = self.last.replace((ino, Instant::now()));
        match last.filter(|(_, time)| time.elapsed() < SOON) {
            Some((other, _)) => self.count += u32::from(may_be_fetched && other != ino),
            None => self.count = u32::from(may_be_fetched),
        }
        self.count >= STREAK_MIN
    }
}

impl DirectoryCache {
    /// Notes that a program opens a file. Returns the files to open ahead now, starting with that
    /// one.
    pub(crate) fn plan_opens(&self, ino: Ino) -> Option<Vec<u64>> {
        let mut cached = self.0.lock();
        let directory = cached.inodes.get(&ino)?.by;
        let history = cached.was_read(ino);
        let opens = &mut cached.listings.get_mut(&directory)?.opens;
        if !opens.note(ino, history.is_some()) {
            return None;
        }
        opens.is_repeated |= history?;
        let all = cached
            .listing(directory)?
            .entries
            .values()
            .flatten()
            .map(|(ino, _)| *ino);
        let before = all.clone().take_while(|other| *other != ino);
        let next = all.skip_while(|other| *other != ino).chain(before);
        let next = next.filter(|ino| cached.was_read(*ino) == history);
        let mut bytes = 0;
        let next = next.take_while(|ino| {
            bytes += cached.stat(*ino).map_or(0, |stat| stat.size);
            bytes <= BYTES_MAX
        });
        let planned: Vec<u64> = next.take(OPEN_AHEAD_MAX).map(|ino| ino.0).collect();
        for ino in &planned {
            cached.inodes.get_mut(&Ino(*ino))?.content = Content::Requested;
        }
        Some(planned)
    }

    /// Keeps a planned file, unless it has changed since it was planned.
    pub(crate) fn keep_opened(&self, file: OpenedAhead) {
        let (mut cached, now) = (self.0.lock(), &file.opened.stat);
        if let Some(covered) = cached.inodes.get_mut(&Ino(now.ino))
            && let (Content::Requested, Some(known)) = (&covered.content, &covered.stat)
            && (known.version, known.modified) == (now.version, now.modified)
        {
            covered.content = Content::Fetched {
                file: Arc::new(file),
                is_used: false,
            };
        }
    }

    /// Notes that a file is read. Returns it if it was opened ahead in this prefetch generation, and
    /// its lease still holds. It is kept for further opens if programs reread its directory's files.
    pub(crate) fn use_opened(&self, ino: Ino, generation: u64) -> Option<Arc<OpenedAhead>> {
        let mut cached = self.0.lock();
        let is_leased = cached.stat(ino).is_some();
        let listing = cached.listing(cached.inodes.get(&ino)?.by);
        let is_repeated = listing.is_some_and(|it| it.opens.is_repeated);
        let content = &mut cached.inodes.get_mut(&ino)?.content;
        let file = match content {
            Content::Fetched { file, .. } => Some(Arc::clone(file)),
            Content::Unread => None,
            Content::Read | Content::Requested | Content::Seen => return None,
        };
        let file = file.filter(|it| is_leased && it.generation == Some(generation));
        *content = match &file {
            Some(file) if is_repeated => Content::Fetched {
                file: Arc::clone(file),
                is_used: true,
            },
            _ => Content::Read,
        };
        file
    }

    /// Drops a file if it is still kept with this handle.
    pub(crate) fn expire_opened(&self, ino: Ino, handle: Option<u64>) {
        let mut cached = self.0.lock();
        let Some(covered) = cached.inodes.get_mut(&ino) else {
            return;
        };
        covered.content = match &covered.content {
            Content::Fetched { file, .. } if file.opened.handle != handle => return,
            Content::Fetched { is_used: true, .. } => Content::Read,
            Content::Fetched { is_used: false, .. } => Content::Seen,
            _ => return,
        };
    }
}

impl Cached {
    /// Returns whether a file was read under the current lease, or `None` if it may not be opened
    /// ahead.
    fn was_read(&self, ino: Ino) -> Option<bool> {
        let stat = self.stat(ino)?;
        let is_small = stat.kind == FileKind::File && stat.size < u64::from(HEAD_BYTES);
        match self.inodes.get(&ino)?.content {
            Content::Unread if is_small => Some(false),
            Content::Read if is_small => Some(true),
            _ => None,
        }
    }
}
