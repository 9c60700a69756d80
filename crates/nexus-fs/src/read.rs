//! Reading files and attributes.

use std::ops::Range;
use std::sync::Arc;

use nexus_kernel::{Error, Kind, Result, Timestamp};
use nexus_service_api::Action;

use crate::cache::CachedInode;
use crate::records::unreadable;
use crate::resolve::{ResolvedPath, not_found, resolve};
use crate::session::Session;
use crate::steps::{TORN_MAX, is_a_directory};
use crate::types::{At, Content, FileBytes, FileKind, Ino, Stat};
use crate::view::View;

/// The largest content that is handed out as one piece of memory.
pub const READ_WHOLE_BYTES_MAX: u64 = 64 << 20;

#[nexus_macros::declare_send]
impl Session {
    /// The attributes of what a path names, links followed.
    ///
    /// # Errors
    ///
    /// `NotFound`, `WrongType` when a component on the way is a file, `PermissionDenied`,
    /// `InvalidArgument` for a malformed path or a revision still to come.
    pub async fn stat(&self, path: &str, at: At) -> Result<Stat> {
        self.stat_place(path, at, true).await
    }

    /// As [`stat`](Self::stat), but of a symbolic link itself.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat).
    pub async fn lstat(&self, path: &str, at: At) -> Result<Stat> {
        self.stat_place(path, at, false).await
    }

    async fn stat_place(&self, path: &str, at: At, follow: bool) -> Result<Stat> {
        let view = self.view(at).await?;
        let found = self.seek(&view, Action::Stat, path, follow).await?;
        stat_of(&view, found.ino, &found.inode).await
    }

    /// Whether a path names something, links followed.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat), without `NotFound` and `WrongType`.
    pub async fn exists(&self, path: &str, at: At) -> Result<bool> {
        match self.stat(path, at).await {
            Ok(_) => Ok(true),
            // A point that there is none of is about no path.
            Err(error) if error.fact("path").is_none() => Err(error),
            Err(error) if matches!(error.kind(), Kind::NotFound | Kind::WrongType) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Where a symbolic link points.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` when it is not a link; as [`stat`](Self::stat).
    pub async fn readlink(&self, path: &str, at: At) -> Result<String> {
        let stat = self.lstat(path, at).await?;
        stat.target
            .ok_or_else(|| Error::invalid("this is not a symbolic link").with("path", path))
    }

    /// Opens a file, whole or a range of it, to be read as it arrives. A range is cut at the
    /// end of the file.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat); `WrongType` for a directory; `InvalidArgument` for a range
    /// that begins beyond the end; `Corrupt`, also from the stream, when stored content is
    /// damaged.
    pub async fn open(&self, path: &str, at: At, range: Option<Range<u64>>) -> Result<Content> {
        match self.open_once(path, at.clone(), range.clone()).await {
            Err(error) if was_replaced(&error) => Box::pin(self.open_once(path, at, range)).await,
            opened => opened,
        }
    }

    async fn open_once(&self, path: &str, at: At, range: Option<Range<u64>>) -> Result<Content> {
        let (stat, inode) = self.file(path, at).await?;
        let range = cut(range, stat.size, path)?;
        let body = self
            .zone
            .tree
            .content
            .stream(&inode.record, range.clone())
            .await?;
        let body = self.caller.while_in_force(body);
        Ok(Content { stat, range, body })
    }

    /// Reads a whole file of up to [`READ_WHOLE_BYTES_MAX`].
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open); `LimitExceeded` for a larger file.
    pub async fn read(&self, path: &str, at: At) -> Result<FileBytes> {
        self.read_bytes(path, at, None).await
    }

    /// Reads a range of a file, cut at its end.
    ///
    /// # Errors
    ///
    /// As [`read`](Self::read).
    pub async fn read_range(&self, path: &str, at: At, range: Range<u64>) -> Result<FileBytes> {
        self.read_bytes(path, at, Some(range)).await
    }

    async fn read_bytes(&self, path: &str, at: At, range: Option<Range<u64>>) -> Result<FileBytes> {
        match self.read_once(path, at.clone(), range.clone()).await {
            Err(error) if was_replaced(&error) => Box::pin(self.read_once(path, at, range)).await,
            read => read,
        }
    }

    async fn read_once(&self, path: &str, at: At, range: Option<Range<u64>>) -> Result<FileBytes> {
        let (stat, inode) = self.file(path, at).await?;
        let range = cut(range, stat.size, path)?;
        if range.end - range.start > READ_WHOLE_BYTES_MAX {
            return Err(Error::limit(
                "more than 64 MiB cannot be read in one piece; stream it or read ranges",
            )
            .with("path", path)
            .with("size", stat.size));
        }
        let bytes = self.zone.tree.content.bytes(&inode.record, range).await?;
        Ok(FileBytes { stat, bytes })
    }

    /// A regular file that the caller may read.
    pub(crate) async fn file(&self, path: &str, at: At) -> Result<(Stat, Arc<CachedInode>)> {
        let view = self.view(at).await?;
        let found = self.seek(&view, Action::Read, path, true).await?;
        if found.place.kind() == Some(FileKind::Directory) {
            return Err(is_a_directory(&found.place.path));
        }
        let Found { place, ino, inode } = found;
        self.caller
            .intercept_read(&place.path, inode.record.size)
            .await?;
        Ok((inode.record.stat(Ino(ino), inode.revision)?, inode))
    }

    /// What a path leads to, if the caller may do that there. An inode can go after its name was
    /// read, and as a rule because another took the name: then that one is found.
    pub(crate) async fn seek<'p>(
        &self,
        view: &View<'_>,
        action: Action,
        path: &'p str,
        follow: bool,
    ) -> Result<Found<'p>> {
        let mut torn = 0;
        loop {
            let place = resolve(view, path, follow).await?;
            self.caller.permit_at(action, &place).await?;
            let ino = place.found()?.ino;
            if let Some(inode) = view.inode(ino).await? {
                return Ok(Found { place, ino, inode });
            }
            // Of the past, only the root can be missing: it has no name, and once there was no
            // zone.
            if view.at.is_some() && ino != Ino::ROOT.0 {
                return Err(unreadable("inode of a name").with("path", &place.path));
            }
            if view.at.is_some() || torn == TORN_MAX {
                return Err(not_found(&place.path));
            }
            torn += 1;
            tokio::task::yield_now().await;
        }
    }
}

/// What a path leads to.
pub(crate) struct Found<'p> {
    pub place: ResolvedPath<'p>,
    pub ino: u64,
    pub inode: Arc<CachedInode>,
}

pub(crate) async fn stat_of(view: &View<'_>, ino: u64, inode: &CachedInode) -> Result<Stat> {
    let mut stat = inode.record.stat(Ino(ino), inode.revision)?;
    if stat.is_dir() {
        let names_changed = Timestamp(view.directory_time(ino).await?);
        stat.modified = stat.modified.max(names_changed);
        stat.changed = stat.changed.max(names_changed);
    }
    Ok(stat)
}

/// A wanted range within a file of `size`.
pub(crate) fn cut(range: Option<Range<u64>>, size: u64, path: &str) -> Result<Range<u64>> {
    let Some(range) = range else {
        return Ok(0..size);
    };
    if range.start > range.end {
        return Err(Error::invalid("a range ends before it begins").with("path", path));
    }
    if range.start > size {
        return Err(
            Error::invalid("the range begins beyond the end of the file")
                .with("path", path)
                .with("start", range.start)
                .with("size", size),
        );
    }
    Ok(range.start..range.end.min(size))
}

/// Whether a read failed because others have changed an object of a mounted store since it was listed.
/// The next look asks the store.
fn was_replaced(failed: &Error) -> bool {
    failed.kind() == Kind::NotFound && failed.fact("store").is_some()
}
