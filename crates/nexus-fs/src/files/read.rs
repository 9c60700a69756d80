//! Reading files and attributes.

use std::ops::Range;
use std::sync::Arc;

use nexus_kernel::{Error, Kind, Result, Timestamp};
use nexus_service_api::Action;
use nexus_tree::Compiled;

use crate::cache::CachedInode;
use crate::caller::{ContentRead, ReadKind};
use crate::forks::is_forked;
use crate::records::unreadable;
use crate::resolve::{ResolvedPath, not_found};
use crate::resources::reserve_to_read;
use crate::session::Session;
use crate::steps::{TORN_MAX, is_a_directory};
use crate::types::{At, Content, DirEntry, FileBytes, FileKind, Ino, Stat};
use crate::view::View;

/// The fact of the error for a file that its attached store has listed with a wrong size.
pub(crate) const LISTED_SIZE: &str = "listed_size";

/// The maximum number of bytes that one read returns as a single buffer.
pub const READ_WHOLE_BYTES_MAX: u64 = 64 << 20;

#[nexus_macros::declare_send]
impl Session {
    /// Returns the attributes of the file or directory at a path, following symbolic links.
    ///
    /// # Errors
    ///
    /// `NotFound`, `PermissionDenied`, `WrongType` if an intermediate component is a file, and
    /// `InvalidArgument` for a malformed path or a revision in the future.
    pub async fn stat(&self, path: &str, at: At) -> Result<Stat> {
        self.stat_place(path, at, true).await
    }

    /// Works like [`stat`](Self::stat), but does not follow a final symbolic link.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat).
    pub async fn lstat(&self, path: &str, at: At) -> Result<Stat> {
        self.stat_place(path, at, false).await
    }

    async fn stat_place(&self, path: &str, at: At, follow: bool) -> Result<Stat> {
        let view = self.view(at).await?;
        let found = self
            .resolve_permitted(&view, Action::Stat, path, follow)
            .await?;
        stat_of(&view, found.ino, &found.inode).await
    }

    /// Returns whether a path exists, following symbolic links.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat), except that a missing path gives `false`.
    pub async fn exists(&self, path: &str, at: At) -> Result<bool> {
        match self.stat(path, at).await {
            Ok(_) => Ok(true),
            // An error without a path, such as an unknown snapshot, does not mean that the path is
            // missing.
            Err(error) if error.fact("path").is_none() => Err(error),
            Err(error) if matches!(error.kind(), Kind::NotFound | Kind::WrongType) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns the target of a symbolic link.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if the path is not a symbolic link. Otherwise the same as
    /// [`stat`](Self::stat).
    pub async fn readlink(&self, path: &str, at: At) -> Result<String> {
        let stat = self.lstat(path, at).await?;
        stat.target
            .ok_or_else(|| Error::invalid("the path is not a symbolic link").with("path", path))
    }

    /// Opens a file, or a range of it, as a stream. A range is clipped to the end of the file.
    ///
    /// # Errors
    ///
    /// The same as [`stat`](Self::stat). Also `WrongType` for a directory, and `InvalidArgument`
    /// for a range that begins beyond the end. `Corrupt`, from this call or from the stream, if the
    /// stored content is damaged.
    pub async fn open(&self, path: &str, at: At, range: Option<Range<u64>>) -> Result<Content> {
        match self.open_once(path, at.clone(), range.clone()).await {
            Err(error) if may_read_again(&error, range.as_ref()) => {
                Box::pin(self.open_once(path, at, range)).await
            }
            opened => opened,
        }
    }

    async fn open_once(&self, path: &str, at: At, range: Option<Range<u64>>) -> Result<Content> {
        let (stat, inode) = self.file(path, at, self.reads_as).await?;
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

    /// Reads a range of a file, clipped to the end of the file.
    ///
    /// # Errors
    ///
    /// As [`read`](Self::read).
    pub async fn read_range(&self, path: &str, at: At, range: Range<u64>) -> Result<FileBytes> {
        self.read_bytes(path, at, Some(range)).await
    }

    async fn read_bytes(&self, path: &str, at: At, range: Option<Range<u64>>) -> Result<FileBytes> {
        match self.read_once(path, at.clone(), range.clone()).await {
            Err(error) if may_read_again(&error, range.as_ref()) => {
                Box::pin(self.read_once(path, at, range)).await
            }
            read => read,
        }
    }

    async fn read_once(&self, path: &str, at: At, range: Option<Range<u64>>) -> Result<FileBytes> {
        let (stat, inode) = self.file(path, at, self.reads_as).await?;
        let range = cut(range, stat.size, path)?;
        check_whole(range.end - range.start, &stat, path)?;
        let reserved = reserve_to_read(range.end - range.start).await?;
        let bytes = reserved.attach(self.zone.tree.content.bytes(&inode.record, range).await?);
        Ok(FileBytes { stat, bytes })
    }

    /// Returns whether hooks are called when this caller reads a file.
    #[must_use]
    pub fn has_read_hooks(&self) -> bool {
        self.caller.interceptor(true).is_some()
    }

    /// Admits a search result that reveals a file's content without reading the file.
    #[doc(hidden)]
    pub async fn admit_search_result(&self, path: &str, at: At) -> Result<()> {
        if self.caller.are_reads_observed() {
            self.file(path, at, ReadKind::Search).await?;
        }
        Ok(())
    }

    /// Resolves a path to a regular file, and admits the caller's read of it.
    pub(crate) async fn file(
        &self,
        path: &str,
        at: At,
        kind: ReadKind,
    ) -> Result<(Stat, Arc<CachedInode>)> {
        let view = self.view(at).await?;
        let Found { place, ino, inode } = self.find_file(&view, path).await?;
        let read = ContentRead::of_file(kind, &place.path, &place.chain, &inode.record);
        self.caller
            .admit_read(read.in_past(view.at.is_some()))
            .await?;
        Ok((inode.record.stat(Ino(ino), inode.revision)?, inode))
    }

    /// Resolves a path to a regular file that the caller may read. To return its content, use
    /// [`file`](Self::file).
    pub(crate) async fn find_file<'p>(&self, view: &View<'_>, path: &'p str) -> Result<Found<'p>> {
        let found = self
            .resolve_permitted(view, Action::Read, path, true)
            .await?;
        if found.place.kind() == Some(FileKind::Directory) {
            return Err(is_a_directory(&found.place.path));
        }
        Ok(found)
    }

    /// Resolves a path and checks that the caller may perform `action` on it. An inode can
    /// disappear after its entry was read, usually because another file replaced it; the lookup is
    /// then retried.
    pub(crate) async fn resolve_permitted<'p>(
        &self,
        view: &View<'_>,
        action: Action,
        path: &'p str,
        follow: bool,
    ) -> Result<Found<'p>> {
        let mut torn = 0;
        loop {
            let place = self.caller.resolve(view, path, follow).await?;
            self.caller.permit_at(action, &place).await?;
            let ino = place.found()?.ino;
            if let Some(inode) = view.inode(ino).await? {
                return Ok(Found { place, ino, inode });
            }
            // In a past state only the root can be missing: it has no entry, and is absent before
            // the zone was created.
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

impl Session {
    /// Looks a listed entry of a fork up again, and returns it if it now has another inode. An update of
    /// the fork can renumber an entry, which leaves the old inode missing and without entries.
    pub(crate) fn renumbered<'a>(
        &'a self,
        view: View<'a>,
        action: Action,
        entry: &'a DirEntry,
    ) -> Compiled<'a, Option<Renumbered>> {
        Box::pin(async move {
            if view.at.is_some() || !is_forked(entry.ino.0) {
                return Ok(None);
            }
            let found = self.resolve_permitted(&view, action, &entry.path, false);
            let Found { place, ino, inode } = match found.await {
                Ok(found) => found,
                Err(error) => {
                    return match error.kind() {
                        Kind::NotFound | Kind::PermissionDenied | Kind::WrongType => Ok(None),
                        _ => Err(error),
                    };
                }
            };
            let is_alike = place.links.is_empty() && place.kind() == Some(entry.kind);
            let chain = place.chain.to_vec();
            Ok((is_alike && ino != entry.ino.0).then_some(Renumbered { ino, inode, chain }))
        })
    }
}

/// The result of [`Session::renumbered`].
pub(crate) struct Renumbered {
    pub ino: u64,
    pub inode: Arc<CachedInode>,
    /// The inodes from the root to the entry.
    pub chain: Vec<u64>,
}

/// A resolved path and its inode.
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

/// Validates a requested range and clips it to a file of `size` bytes.
pub(crate) fn cut(range: Option<Range<u64>>, size: u64, path: &str) -> Result<Range<u64>> {
    let Some(range) = range else {
        return Ok(0..size);
    };
    if range.start > range.end {
        return Err(Error::invalid("the range ends before it begins").with("path", path));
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

/// Returns whether a read failed because an attached store's object changed externally after it was
/// listed, or was listed with a wrong size. A retry queries the store again.
pub(crate) fn was_replaced(failed: &Error) -> bool {
    failed.fact(LISTED_SIZE).is_some()
        || (failed.kind() == Kind::NotFound && failed.fact("store").is_some())
}

/// Returns whether a failed read is repeated for its caller. After a wrong size, a range within that
/// size is not: its reader may be fetching the file in parts, and would stop at the wrong end.
pub(crate) fn may_read_again(failed: &Error, range: Option<&Range<u64>>) -> bool {
    let listed = failed
        .fact(LISTED_SIZE)
        .and_then(|it| it.parse::<u64>().ok());
    was_replaced(failed)
        && listed
            .zip(range)
            .is_none_or(|(size, range)| range.end > size)
}

/// Checks that `length` bytes of a file may be read into one buffer.
pub(crate) fn check_whole(length: u64, stat: &Stat, path: &str) -> Result<()> {
    if length <= READ_WHOLE_BYTES_MAX {
        return Ok(());
    }
    Err(
        Error::limit("cannot read more than 64 MiB at once; stream the file or read it in ranges")
            .with("path", path)
            .with("size", stat.size),
    )
}
