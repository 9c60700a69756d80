//! Whole-file writes that name the content they were derived from. Changes that other callers have
//! made since are merged in, or the write is refused, so a stale copy never overwrites newer work.

use bytes::Bytes;
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_resources::memory;

use crate::etag::Etag;
use crate::files::writes::{REWRITES_MAX, busy};
use crate::history::fork::{MERGE_TEXT_BYTES_MAX, Merged, merge_texts};
use crate::history::log::LogQuery;
use crate::session::Session;
use crate::types::{At, Changed, FileBytes, Precondition, WriteOptions};

/// How many recent changes of a path are searched for the content that a write is based on.
pub const BASE_CHANGES_MAX: usize = 1_000;

/// The result of a write that is based on an earlier content.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MergedWrite {
    /// The commit.
    pub changed: Changed,
    /// Whether the file had changed since the base content, so that the result is a merge.
    pub merged: bool,
}

#[compile_once]
impl Session {
    /// Replaces a file's content with `content`, which was derived from the content with the etag
    /// `base`. If the file has changed since, both sets of changes are merged line by line.
    /// `options.precondition` is ignored.
    ///
    /// # Errors
    ///
    /// `Conflict`, with the fact `current_etag`, if both sides changed the same lines, if the contents
    /// are not texts in one encoding of at most [`MERGE_TEXT_BYTES_MAX`] bytes, or if `base` is
    /// not among the last [`BASE_CHANGES_MAX`] changes of the path. `NotFound` if the file no
    /// longer exists. Otherwise the same as [`write`](Self::write).
    pub async fn write_based_on(
        &self,
        path: &str,
        content: Bytes,
        base: Etag,
        options: WriteOptions,
    ) -> Result<MergedWrite> {
        for _ in 0..REWRITES_MAX {
            self.caller.check_may_continue()?;
            let made = self.read_base(|at| self.written_over(path, &content, base, at));
            let (text, expected) = made.await??;
            let options = WriteOptions {
                precondition: Precondition::Etag(expected),
                ..options.clone()
            };
            match self.write(path, text, options).await {
                Ok(changed) => {
                    let merged = expected != base;
                    return Ok(MergedWrite { changed, merged });
                }
                // Another write committed first, so retry.
                Err(error) if error.kind() == Kind::Conflict => tokio::task::yield_now().await,
                Err(error) => return Err(error),
            }
        }
        Err(busy(path))
    }

    /// Returns the bytes to write over the file's state at `at`, and the etag of that state.
    async fn written_over(
        &self,
        path: &str,
        content: &Bytes,
        base: Etag,
        at: At,
    ) -> Result<(Bytes, Etag)> {
        let stat = self.stat(path, at.clone()).await?;
        if stat.etag == Some(base) {
            return Ok((content.clone(), base));
        }
        // Two contents are read whole, and small ones are then split into lines and merged.
        let needed = 2 * stat.size.min(crate::READ_WHOLE_BYTES_MAX)
            + 8 * stat.size.min(MERGE_TEXT_BYTES_MAX);
        memory::within(needed, Box::pin(self.merged(path, content, base, at))).await
    }

    /// Merges `content` with the changes since `base`. Returns the result and the file's etag at
    /// `at`.
    async fn merged(
        &self,
        path: &str,
        content: &Bytes,
        base: Etag,
        at: At,
    ) -> Result<(Bytes, Etag)> {
        let theirs = self.read(path, at).await?;
        let current = theirs.stat.etag.unwrap_or(base);
        let refused = |why: &'static str| {
            Error::conflict(why)
                .with("path", path)
                .with("expected_etag", base)
                .with("current_etag", current)
        };
        let Some(before) = self.content_before(path, base).await? else {
            return Err(refused(
                "the file has changed, and the content that this write is based on is not \
                 in its recent history; read the file again",
            ));
        };
        let contents = [before.bytes, content.clone(), theirs.bytes];
        let largest = contents.iter().map(Bytes::len).fold(0, usize::max);
        let merged = match largest as u64 <= MERGE_TEXT_BYTES_MAX {
            true => merge_texts(path, contents).await?,
            false => None,
        };
        match merged {
            Some(Merged::Clean(text)) => Ok((text.into(), current)),
            None => Err(refused(
                "the file has changed since it was read, and cannot be merged because it \
                 is not text or is larger than 4 MiB, or because its encoding or too many of its \
                 lines changed; read it again",
            )),
            Some(Merged::Marked(_)) => Err(refused(
                "the same lines or keys were changed by someone else after the file was read; \
                 read it again and reapply your changes",
            )),
        }
    }

    /// Finds the content with this etag in the path's recent history. The search uses the path
    /// because a file that was deleted and created again has no earlier versions of its own.
    async fn content_before(&self, path: &str, etag: Etag) -> Result<Option<FileBytes>> {
        let changes = LogQuery {
            path_prefix: Some(path.to_owned()),
            newest_first: true,
            limit: BASE_CHANGES_MAX,
            ..LogQuery::default()
        };
        for record in self.log(changes).await?.records {
            let before = At::Revision(Revision(record.revision.0.saturating_sub(1)));
            match self.stat(path, before.clone()).await {
                Ok(stat) if stat.etag == Some(etag) => {
                    return self.read(path, before).await.map(Some);
                }
                Ok(_) => {}
                Err(error) if error.kind() == Kind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }
}
