//! Finding files and lines.

use bytes::Bytes;
use futures::stream::BoxStream;
use nexus_api::{DirEntry, FindByMetadata, FindByTag, Glob, Grep, GrepMatch, ask};
use nexus_kernel::Result;
use nexus_macros::compile_once;

use crate::connection::Client;
use crate::options::{GlobQuery, GrepQuery};
use crate::paging::all_pages;

#[compile_once]
impl Client {
    /// Paths that match a pattern, as they are found.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a pattern that is none, `NotFound` if the path is missing.
    pub async fn glob(&self, query: GlobQuery) -> Result<BoxStream<'static, Result<DirEntry>>> {
        let ask = ask!(Glob {
            ..query.{pattern, path, at, ignore}
        });
        self.stream(ask).await
    }

    /// Lines that match a pattern, as they are found. Of a file with a zero byte those before it,
    /// and then whether there are more.
    ///
    /// A file that cannot be searched does not keep the others from it: an error at the end of the
    /// stream tells it, with the fact `not_searched`, how many there were.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a pattern that is none, `NotFound` if the path is missing.
    pub async fn grep(&self, query: GrepQuery) -> Result<BoxStream<'static, Result<GrepMatch>>> {
        self.grep_as(query, false).await
    }

    /// As [`grep`](Self::grep), but a zero byte is a character as any other: all matches of a binary
    /// file come.
    ///
    /// # Errors
    ///
    /// As [`grep`](Self::grep).
    pub async fn grep_text(
        &self,
        query: GrepQuery,
    ) -> Result<BoxStream<'static, Result<GrepMatch>>> {
        self.grep_as(query, true).await
    }

    async fn grep_as(
        &self,
        query: GrepQuery,
        text: bool,
    ) -> Result<BoxStream<'static, Result<GrepMatch>>> {
        let ask = ask!(Grep {
            before: query.before as usize,
            after: query.after as usize,
            text,
            ..query.{
                pattern, path, at, file_pattern, ignore_case, literal, multi_line, max_per_file,
                ignore, file_bytes_max, max_results,
            }
        });
        self.stream(ask).await
    }

    /// Everything with this tag.
    #[must_use]
    pub fn find_by_tag(&self, tag: &str) -> BoxStream<'static, Result<DirEntry>> {
        let tag = tag.to_owned();
        all_pages!(self, ask!(FindByTag { tag }), entries)
    }

    /// Everything with this metadata key, and this value if one is given.
    #[must_use]
    pub fn find_by_metadata(
        &self,
        key: &str,
        value: Option<Bytes>,
    ) -> BoxStream<'static, Result<DirEntry>> {
        let key = key.to_owned();
        all_pages!(self, ask!(FindByMetadata { key, value }), entries)
    }
}
