//! How files and trees differ, and where contents come from.

use futures::stream::BoxStream;
use nexus_api::{
    DiffFiles, DiffMode, DiffTrees, FileDiff, LineagePage, TraceLineage, TreeChange, TreeDiffPage,
    VersionAt, ask,
};
use nexus_kernel::Result;
use nexus_macros::compile_once;

use crate::connection::Client;
use crate::options::{LineageQuery, TreeDiffQuery};
use crate::paging::{all_pages, page_size};

#[compile_once]
impl Client {
    /// What changed between two contents of a file, as a unified diff; empty if nothing did. Of
    /// what is not text, a line that says so.
    ///
    /// # Errors
    ///
    /// As [`diff_files`](Self::diff_files).
    pub async fn diff(&self, path: &str, from: VersionAt, to: VersionAt) -> Result<String> {
        let diff = self.diff_files((path, from), (path, to), DiffMode::Unified);
        Ok(diff.await?.text)
    }

    /// How two files differ, or two states of one. A path that names nothing at its point counts
    /// as an empty file, unless neither names anything.
    ///
    /// # Errors
    ///
    /// `NotFound` if nothing is there, `WrongType` for a directory, `LimitExceeded` for what is
    /// too large to be compared.
    pub async fn diff_files(
        &self,
        old: (&str, VersionAt),
        new: (&str, VersionAt),
        mode: DiffMode,
    ) -> Result<FileDiff> {
        let ask = ask!(DiffFiles {
            path: old.0.to_owned(),
            from: old.1,
            to: new.1,
            to_path: Some(new.0.to_owned()).filter(|path| path != old.0),
            mode,
        });
        self.call(ask).await
    }

    /// One page of how a directory differs between two points, or from another.
    ///
    /// # Errors
    ///
    /// `NotFound` if nothing is there at either point, `LimitExceeded` if too much differs.
    pub async fn diff_tree(&self, query: TreeDiffQuery) -> Result<TreeDiffPage> {
        self.call(diff_tree_request(query)).await
    }

    /// How a directory differs, asked for page by page as it is consumed.
    #[must_use]
    pub fn diff_tree_all(&self, query: TreeDiffQuery) -> BoxStream<'static, Result<TreeChange>> {
        all_pages!(self, diff_tree_request(query), changes)
    }

    /// One page of where a file comes from and what was made of it, across its names.
    ///
    /// # Errors
    ///
    /// `NotFound` if nothing is there.
    pub async fn lineage(&self, path: &str, query: LineageQuery) -> Result<LineagePage> {
        let ask = ask!(TraceLineage {
            path: path.to_owned(),
            direction: query.direction.map(|way| way.as_str().to_owned()),
            depth: page_size(query.depth),
            limit: page_size(query.limit),
            ..query.{at, cursor}
        });
        self.call(ask).await
    }
}

fn diff_tree_request(query: TreeDiffQuery) -> DiffTrees {
    ask!(DiffTrees {
        limit: page_size(query.limit),
        ..query.{path, from, to, to_path, expand, cursor}
    })
}
