//! Keeps the small files that were opened before a program asked for them.
//!
//! When a program reads one small file after another, the mount opens the next files of the
//! directory in one call. Each is kept with its cached attributes, so a recall drops both.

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
    Requested,
    Fetched(Box<OpenedAhead>),
    /// The file was read, changed or fetched in vain, and is not opened ahead again.
    Seen,
}

/// The recent opens of small files in a directory.
#[derive(Default)]
pub(super) struct Streak {
    count: u32,
    last: Option<Instant>,
}

/// A file that is open on the node. It is closed if it is dropped unused.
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

impl DirectoryCache {
    /// Notes that a program opens a file. Returns the files to open ahead now, starting with that
    /// one.
    pub(crate) fn plan_opens(&self, ino: Ino) -> Option<Vec<u64>> {
        let mut cached = self.0.lock();
        let directory = cached.inodes.get(&ino)?.by;
        let is_unread = cached.is_small_and_unread(ino);
        let opens = &mut cached.listings.get_mut(&directory)?.opens;
        let goes_on = opens
            .last
            .replace(Instant::now())
            .is_some_and(|last| last.elapsed() < SOON);
        opens.count = u32::from(is_unread) + if goes_on { opens.count } else { 0 };
        if !is_unread || opens.count < STREAK_MIN {
            return None;
        }
        let all = cached
            .listing(directory)?
            .entries
            .values()
            .flatten()
            .map(|(ino, _)| *ino);
        let before = all.clone().take_while(|other| *other != ino);
        let next = all.skip_while(|other| *other != ino).chain(before);
        let next = next.filter(|ino| cached.is_small_and_unread(*ino));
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

    /// Keeps a planned file, unless it has changed or was opened since it was planned.
    pub(crate) fn keep_opened(&self, file: OpenedAhead) {
        let (mut cached, now) = (self.0.lock(), &file.opened.stat);
        if let Some(covered) = cached.inodes.get_mut(&Ino(now.ino))
            && let (Content::Requested, Some(known)) = (&covered.content, &covered.stat)
            && (known.version, known.modified) == (now.version, now.modified)
        {
            covered.content = Content::Fetched(Box::new(file));
        }
    }

    /// Removes a file that was opened ahead. Returns it if its lease still holds.
    pub(crate) fn take_opened(&self, ino: Ino) -> Option<Box<OpenedAhead>> {
        let mut cached = self.0.lock();
        match std::mem::replace(&mut cached.inodes.get_mut(&ino)?.content, Content::Seen) {
            Content::Fetched(file) => cached.stat(ino).and(Some(file)),
            _ => None,
        }
    }
}

impl Cached {
    fn is_small_and_unread(&self, ino: Ino) -> bool {
        self.inodes
            .get(&ino)
            .is_some_and(|it| matches!(it.content, Content::Unread))
            && self.stat(ino).is_some_and(|stat| {
                stat.kind == FileKind::File && stat.size < u64::from(HEAD_BYTES)
            })
    }
}
