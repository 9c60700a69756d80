//! Tree comparison: lists the differences in a directory between two points in history, or between
//! two directories.
//!
//! Two trees are compared by the inodes that their names point to. A directory is identified by its
//! inode, whatever its name and location. A moved directory is therefore a single change, and its
//! contents are compared instead of being listed as moved. A file is unchanged in place if its name
//! still points to the same inode. Removed names are paired with added names, first by inode (the
//! file moved) and then by path (the file was replaced). The remaining names were added or removed.
//!
//! There are two methods of finding the candidate names, and both give the same result. Reading the
//! operation log between the two revisions takes time proportional to the number of changes.
//! Walking the listings of both trees takes time proportional to their size. The walk is used for
//! small trees with a long log between the two points, and for trees that the log does not connect.

use nexus_kernel::{Error, Result, Revision};
use nexus_macros::compile_once;
use nexus_tree::Compiled;

use crate::forks::Baseline;
use crate::records::DentryRecord;
use crate::resolve::End;
use crate::session::Session;
use crate::types::{At, Stat};
use crate::view::View;

mod compare;
mod gather;
mod log;
mod page;
mod pairs;
mod side;
mod walk;

use gather::{Collector, Method};
pub use page::{DIFF_TREE_LIMIT_MAX, TreeDiffPage, TreeDiffQuery};
use pairs::InPlace;
use side::{NEW, OLD, Side};

pub use nexus_api::TreeChangeKind;

/// The maximum number of names that a comparison holds in memory, counting those that differ and
/// those that may differ.
pub const DIFF_TREE_NAMES_MAX: usize = 250_000;

/// Options for comparing two trees.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiffTreeOptions {
    /// Lists everything below an added or removed directory, not just the directory itself.
    pub expand: bool,
}

/// The differences between two trees.
#[derive(Clone, Debug, PartialEq)]
pub struct TreeDiff {
    /// The revision of the old tree.
    pub from: Revision,
    /// The revision of the new tree.
    pub to: Revision,
    /// The differences, sorted by path in the order of a recursive listing.
    pub changes: Vec<TreeChange>,
}

/// One difference between two trees.
#[derive(Clone, Debug, PartialEq)]
pub struct TreeChange {
    /// The kind of change.
    pub kind: TreeChangeKind,
    /// The path in the new tree or, for a removed entry, in the old tree.
    pub path: String,
    /// The path in the old tree, if it differs from `path`.
    pub old_path: Option<String>,
    /// The entry's attributes in the old tree, or `None` if it was added.
    pub old: Option<Stat>,
    /// The entry's attributes in the new tree, or `None` if it was removed.
    pub new: Option<Stat>,
    /// Whether the content, or the target of a symbolic link, differs.
    pub content: bool,
    /// Whether the mode, POSIX owner or POSIX group differs.
    pub attributes: bool,
    /// Whether the custom metadata or tags differ.
    pub metadata: bool,
    /// For a directory that was added or removed as a whole, the number of entries below it that
    /// are visible to the caller and are not listed separately.
    pub below: u64,
}

impl TreeChange {
    /// Returns whether the entry is in both trees and differs in more than its path.
    #[must_use]
    pub fn is_modified(&self) -> bool {
        self.content || self.attributes || self.metadata
    }

    /// Returns the entry's attributes in the new tree or, if it was removed, in the old tree.
    ///
    /// # Panics
    ///
    /// Panics if `old` and `new` are both `None`, which is never true of a change that a comparison
    /// returns.
    #[must_use]
    pub fn stat(&self) -> &Stat {
        let stat = self.new.as_ref().or(self.old.as_ref());
        stat.expect("a change has an entry in at least one of the trees")
    }
}

#[compile_once]
impl Session {
    /// Compares a file, or a directory and everything below it, between two points in history. If
    /// the path does not exist at one point, everything at the other point is reported as added or
    /// removed. The points may be given in either order.
    ///
    /// The result covers only what is visible to the caller. A move to a path that the caller
    /// cannot see is reported as a removal.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the path exists at neither point, and `LimitExceeded` if more than
    /// [`DIFF_TREE_NAMES_MAX`] names differ. Otherwise fails as [`stat`](Self::stat) does.
    pub async fn diff_tree(
        &self,
        path: &str,
        from: At,
        to: At,
        options: DiffTreeOptions,
    ) -> Result<TreeDiff> {
        self.diff_trees((path, from), (path, to), options).await
    }

    /// Compares a directory at one point in history with the same or another directory at a second
    /// point. Files with different inodes are paired by their paths relative to the two
    /// directories, unless a move accounts for them.
    ///
    /// # Errors
    ///
    /// Fails as [`diff_tree`](Self::diff_tree) does.
    pub async fn diff_trees(
        &self,
        old: (&str, At),
        new: (&str, At),
        options: DiffTreeOptions,
    ) -> Result<TreeDiff> {
        self.compare_trees(old, new, options, Method::Shorter).await
    }

    fn compare_trees<'a>(
        &'a self,
        old: (&'a str, At),
        new: (&'a str, At),
        options: DiffTreeOptions,
        way: Method,
    ) -> Compiled<'a, TreeDiff> {
        Box::pin(async move {
            let sides = [
                self.side_of_diff(old.0, old.1).await?,
                self.side_of_diff(new.0, new.1).await?,
            ];
            if sides.iter().all(|side| side.top.is_none()) {
                return Err(Error::not_found(
                    "there is no such file or directory at either of the two points",
                )
                .with("path", crate::path::shown(new.0))
                .with("from", sides[OLD].at)
                .with("to", sides[NEW].at));
            }
            let subzones = match old.0 == new.0 {
                true => self.split_between([sides[OLD].at, sides[NEW].at]).await?,
                false => Vec::new(),
            };
            let mut diff = self
                .compare_sides(sides, options, way, InPlace::SamePath)
                .await?;
            diff.changes.retain(|it| {
                !subzones
                    .iter()
                    .any(|top| crate::path::is_within(&it.path, top))
            });
            Ok(diff)
        })
    }

    /// Compares a directory, identified by its inode, between two revisions. Paths are reported and
    /// visibility is decided as if the directory had been at `path` in both revisions. The result
    /// is for a merge to replay, so it follows [`InPlace::SameParent`]. With a `baseline`, the old
    /// tree is what that fork inherits, and the first revision is the one that created the fork.
    pub(crate) async fn diff_directory(
        &self,
        (path, chain): (&str, &[u64]),
        directory: DentryRecord,
        [old, new]: [Revision; 2],
        baseline: Option<Baseline>,
        options: DiffTreeOptions,
    ) -> Result<TreeDiff> {
        let points = [
            (old, baseline.map_or(old, |_| new), baseline),
            (new, new, None),
        ];
        let [from, to] = points.map(async |(at, read_at, baseline)| {
            let view = View {
                baseline,
                ..self.view(At::Revision(read_at)).await?
            };
            let found = view.inode(directory.ino).await?.map(|_| directory);
            Ok::<_, Error>(Side::new(view, at, found, path.to_owned(), chain))
        });
        let sides = [from.await?, to.await?];
        self.compare_sides(sides, options, Method::Shorter, InPlace::SameParent)
            .await
    }

    async fn compare_sides(
        &self,
        sides: [Side<'_>; 2],
        options: DiffTreeOptions,
        way: Method,
        in_place: InPlace,
    ) -> Result<TreeDiff> {
        let (from, to) = (sides[OLD].at, sides[NEW].at);
        let mut gather = Collector::new(self, sides);
        gather.gather(way).await?;
        let (sides, found) = gather.done();
        let changes = compare::changes(self, sides, found, options, in_place).await?;
        Ok(TreeDiff { from, to, changes })
    }

    async fn side_of_diff(&self, path: &str, at: At) -> Result<Side<'_>> {
        let mut view = self.view(at).await?;
        let at = match view.at {
            Some(at) => at,
            None => self.zone.revision_to_read().await?,
        };
        view.at = Some(at);
        let place = self.caller.resolve(&view, path, true).await?;
        let is_hidden = self.caller.is_hidden(&place).await?;
        let found = match place.end {
            _ if is_hidden => None,
            End::Found(dentry) if view.inode(dentry.ino).await?.is_some() => Some(dentry),
            End::Circle => return Err(place.obstacle()),
            _ => None,
        };
        Ok(Side::new(
            view,
            at,
            found,
            place.path.into_owned(),
            &place.chain,
        ))
    }
}

#[cfg(test)]
mod tests;
