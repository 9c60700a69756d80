//! Client methods that compare files and trees, and trace the lineage of a file.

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
    /// Returns a unified diff between two versions of a file, which is empty if they are equal. For
    /// binary files, returns one line that states that they differ.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`diff_files`](Self::diff_files).
    pub async fn diff(&self, path: &str, from: VersionAt, to: VersionAt) -> Result<String> {
        let diff = self.diff_files((path, from), (path, to), DiffMode::Unified);
        Ok(diff.await?.text)
    }

    /// Compares two files, or two versions of one file. If only one side does not exist, it is
    /// treated as an empty file.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if neither side exists, `WrongType` for a directory, and `LimitExceeded`
    /// if the files are too large to compare.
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

    /// Returns one page of the differences between two states of a directory, or between two
    /// directories.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if neither side exists, and `LimitExceeded` if there are too many
    /// differences.
    pub async fn diff_tree(&self, query: TreeDiffQuery) -> Result<TreeDiffPage> {
        self.call(diff_tree_request(query)).await
    }

    /// Streams all differences between two trees, fetching pages as they are consumed.
    #[must_use]
    pub fn diff_tree_all(&self, query: TreeDiffQuery) -> BoxStream<'static, Result<TreeChange>> {
        all_pages!(self, diff_tree_request(query), changes)
    }

    /// Returns one page of a file's lineage: its sources and the files derived from it, followed
    /// across renames.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the path does not exist.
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
