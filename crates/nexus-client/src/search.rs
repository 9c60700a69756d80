//! Finding files and lines.

use bytes::Bytes;
use futures::stream::BoxStream;
use nexus_api::{DirEntry, FindByMetadata, FindByTag, Glob, Grep, GrepMatch, ask};
use nexus_kernel::Result;
use nexus_macros::compile_once;

use crate::connection::Client;
use crate::options::{GlobQuery, GrepQuery};
use crate::reads::{Page, pages};

#[compile_once]
impl Client {
    /// Paths that match a pattern, as they are found.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a pattern that is none, `NotFound` if the path is missing.
    pub async fn glob(&self, query: GlobQuery) -> Result<BoxStream<'static, Result<DirEntry>>> {
        let ask = ask!(Glob {
            pattern: query.pattern,
            path: query.path,
            at: query.at,
            ignore: query.ignore,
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
            pattern: query.pattern,
            path: query.path,
            at: query.at,
            file_pattern: query.file_pattern,
            ignore_case: query.ignore_case,
            literal: query.literal,
            multi_line: query.multi_line,
            before: query.before as usize,
            after: query.after as usize,
            max_per_file: query.max_per_file,
            ignore: query.ignore,
            file_bytes_max: query.file_bytes_max,
            max_results: query.max_results,
            text,
        });
        self.stream(ask).await
    }

    /// Everything with this tag.
    #[must_use]
    pub fn find_by_tag(&self, tag: &str) -> BoxStream<'static, Result<DirEntry>> {
        let (client, tag) = (self.clone(), tag.to_owned());
        pages(None, move |cursor| {
            let client = client.clone();
            let ask = ask!(FindByTag {
                tag: tag.clone(),
                limit: None,
                cursor,
            });
            async move {
                let page = client.call(ask).await?;
                Ok(Page::new(page.entries, page.next))
            }
        })
    }

    /// Everything with this metadata key, and this value if one is given.
    #[must_use]
    pub fn find_by_metadata(
        &self,
        key: &str,
        value: Option<Bytes>,
    ) -> BoxStream<'static, Result<DirEntry>> {
        let (client, key) = (self.clone(), key.to_owned());
        pages(None, move |cursor| {
            let client = client.clone();
            let ask = ask!(FindByMetadata {
                key: key.clone(),
                value: value.clone(),
                limit: None,
                cursor,
            });
            async move {
                let page = client.call(ask).await?;
                Ok(Page::new(page.entries, page.next))
            }
        })
    }
}
