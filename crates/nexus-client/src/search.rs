//! Client methods that find paths by glob, tag or metadata, and lines by regular expression.

use bytes::Bytes;
use futures::stream::BoxStream;
use nexus_api::{DirEntry, FindByMetadata, FindByTag, Glob, Grep, GrepMatch, ask};
use nexus_kernel::Result;
use nexus_macros::compile_once;

use crate::connection::Client;
use crate::options::{GlobQuery, GrepQuery};

#[compile_once]
impl Client {
    /// Streams the paths that match a glob, as they are found.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` for an invalid pattern, and `NotFound` if the path does not exist.
    pub async fn glob(&self, query: GlobQuery) -> Result<BoxStream<'static, Result<DirEntry>>> {
        let ask = ask!(Glob {
            ..query.{pattern, path, at, ignore}
        });
        self.stream(ask).await
    }

    /// Streams the lines that match a pattern, as they are found. For a file that contains a zero
    /// byte, it returns the matches before that byte, and then one entry if there are more.
    ///
    /// If some files cannot be searched, the search continues. The stream then ends with an error
    /// whose fact `not_searched` gives their number.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` for an invalid pattern, and `NotFound` if the path does not exist.
    pub async fn grep(&self, query: GrepQuery) -> Result<BoxStream<'static, Result<GrepMatch>>> {
        self.grep_as(query, false).await
    }

    /// Searches like [`grep`](Self::grep), but treats every file as text, so all matches in binary
    /// files are returned.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`grep`](Self::grep).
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

    /// Streams the files and directories that have this tag.
    #[must_use]
    pub fn find_by_tag(&self, tag: &str) -> BoxStream<'static, Result<DirEntry>> {
        self.find_by_tag_below("/", tag)
    }

    /// Works like [`find_by_tag`](Self::find_by_tag), at and below a path.
    #[must_use]
    pub fn find_by_tag_below(&self, path: &str, tag: &str) -> BoxStream<'static, Result<DirEntry>> {
        let (tag, path_prefix) = (tag.to_owned(), Some(path.to_owned()));
        self.all_entries(ask!(FindByTag { tag, path_prefix }), |it| &mut it.cursor)
    }

    /// Streams the files and directories that have this metadata key, and this value if one is
    /// given.
    #[must_use]
    pub fn find_by_metadata(
        &self,
        key: &str,
        value: Option<Bytes>,
    ) -> BoxStream<'static, Result<DirEntry>> {
        self.find_by_metadata_below("/", key, value)
    }

    /// Works like [`find_by_metadata`](Self::find_by_metadata), at and below a path.
    #[must_use]
    pub fn find_by_metadata_below(
        &self,
        path: &str,
        key: &str,
        value: Option<Bytes>,
    ) -> BoxStream<'static, Result<DirEntry>> {
        let (key, path_prefix) = (key.to_owned(), Some(path.to_owned()));
        let request = ask!(FindByMetadata {
            key,
            value,
            path_prefix
        });
        self.all_entries(request, |it| &mut it.cursor)
    }
}
