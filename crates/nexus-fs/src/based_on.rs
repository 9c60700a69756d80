//! Writing a whole file that was made from what was read before: what others have written since is
//! merged with it, or the write is refused. So nobody's change is lost to a stale copy.

use bytes::Bytes;
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_macros::compile_once;

use crate::etag::Etag;
use crate::fork::{MERGE_TEXT_BYTES_MAX, Merged, as_text, merge_texts};
use crate::log::LogQuery;
use crate::session::Session;
use crate::types::{At, Changed, FileBytes, Precondition, WriteOptions};
use crate::writes::{REWRITES_MAX, busy};

/// Changes of a path through which the content is looked for that a write stands on.
pub const BASE_CHANGES_MAX: usize = 1_000;

/// What became of a write that stands on an earlier content.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MergedWrite {
    /// The commit.
    pub changed: Changed,
    /// Others had changed the file since: it holds their lines too.
    pub merged: bool,
}

#[compile_once]
impl Session {
    /// Replaces a file's content by one that was made from the content `base`. If others have
    /// changed the file since, their lines and these are merged; `options.precondition` is not asked.
    ///
    /// # Errors
    ///
    /// `Conflict`, with `current_etag`, if both changed the same lines, if one of the contents is not
    /// UTF-8 text of at most [`MERGE_TEXT_BYTES_MAX`], or if `base` is not among the last
    /// [`BASE_CHANGES_MAX`] changes of the path; `NotFound` if the file is gone; else as
    /// [`write`](Self::write).
    pub async fn write_based_on(
        &self,
        path: &str,
        content: Bytes,
        base: Etag,
        options: WriteOptions,
    ) -> Result<MergedWrite> {
        for _ in 0..REWRITES_MAX {
            self.caller.check_goes_on()?;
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
                // Somebody was faster.
                Err(error) if error.kind() == Kind::Conflict => tokio::task::yield_now().await,
                Err(error) => return Err(error),
            }
        }
        Err(busy(path))
    }

    /// What is to be written over the content of a state, and the etag of that.
    async fn written_over(
        &self,
        path: &str,
        content: &Bytes,
        base: Etag,
        at: At,
    ) -> Result<(Bytes, Etag)> {
        match self.stat(path, at.clone()).await?.etag {
            Some(current) if current == base => Ok((content.clone(), base)),
            _ => self.merged(path, content, base, at).await,
        }
    }

    /// The text with the changes of others since `base`, and the content that has these.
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
                "others have changed the file since, and the content that this was made from is not in \
                 its recent history; read it again",
            ));
        };
        let texts = [&before.bytes, content, &theirs.bytes].map(|bytes| text_of(bytes));
        let [Some(before), Some(ours), Some(theirs)] = texts else {
            return Err(refused(
                "others have changed the file since it was read, and it is no text that could be merged; \
                 read it again",
            ));
        };
        match merge_texts(before, ours, theirs).await? {
            Some(Merged::Clean(text)) => Ok((text.into(), current)),
            _ => Err(refused(
                "others have changed the same lines since the file was read; read it again and write what \
                 both make",
            )),
        }
    }

    /// What a path held when its content was this one, if that is not long ago. A file that was removed
    /// and made anew has no other history than the path's.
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

fn text_of(bytes: &[u8]) -> Option<String> {
    let fits = bytes.len() as u64 <= MERGE_TEXT_BYTES_MAX;
    fits.then(|| as_text(bytes)).flatten()
}
