//! Merges the changes made in a fork into its origin, or into another fork of that origin.
//!
//! A merge lists the changes in the fork since it was created or last merged. For each change it
//! compares three states of the file: the base, the fork's ("theirs") and the target's ("ours"). A
//! change made on only one side is accepted. If both sides changed a text file, its lines are
//! merged. A file that has since been moved or [saved](crate::history::identity) on either side is still found.
//! The whole merge is one atomic commit.

use nexus_api::{Merge, MergeResolution, NewReaders, ask};
use nexus_kernel::Revision;
use nexus_tree::Compiled;

use crate::session::Session;

pub use nexus_api::{MergeOptions, MergeStrategy};

mod apply;
mod attributes;
mod authors;
mod before_split;
mod borders;
mod change;
mod commit;
mod contents;
mod counterparts;
mod databases;
mod descriptions;
mod entries;
mod history;
mod in_place;
mod kept;
mod names;
mod needs;
mod new_entry;
mod new_readers;
mod numbers;
mod originals;
mod pending;
mod places;
mod plan;
mod rehearsal;
mod replacement;
mod repositories;
mod resolutions;
mod restricted;
mod review;
mod routes;
mod selection;
mod sides;
mod text;
mod update;

pub use text::{MERGE_LINE_STEPS_MAX, MERGE_TEXT_BYTES_MAX};
pub(crate) use text::{Merged, merge as merge_texts, steps_to_compare};

/// The maximum number of changes in one merge.
pub const MERGE_CHANGES_MAX: usize = 10_000;

/// The result of a merge, or of its dry run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MergeReport {
    /// The path of the fork.
    pub fork: String,
    /// The path of the target directory.
    pub into: String,
    /// The revision of the fork from which changes were counted.
    pub base: Revision,
    /// The revision of the fork that was merged.
    pub merged: Revision,
    /// The revision of the commit, or `None` if nothing changed.
    pub revision: Option<Revision>,
    /// Whether the merge was applied. This is `false` for a dry run, and if a conflict is
    /// unresolved.
    pub applied: bool,
    /// The changes to the target, sorted by path.
    pub changes: Vec<MergeChange>,
    /// The conflicts between the fork and the target.
    pub conflicts: Vec<MergeConflict>,
    /// Backups that are left as they are, because the changes were merged into the file that was saved
    /// in their place.
    pub backups: Vec<String>,
    /// Files that are hard links in the fork, and separate copies in the target.
    pub copied_links: Vec<String>,
    /// Whether other merges also connect the fork and the target. If one side has since deleted or
    /// reverted something that arrived that way, this merge can miss that or bring it back.
    pub other_route: bool,
    /// The moved or copied entries that more people can read after the merge than could read their originals.
    pub new_readers: Vec<NewReaders>,
}

/// One change that a merge makes in the target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MergeChange {
    /// The kind of change.
    pub kind: MergeChangeKind,
    /// The path in the target. Its directories have the names that they had before the merge.
    pub path: String,
    /// For a move, the previous path.
    pub old_path: Option<String>,
}

/// What a merge does to a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MergeChangeKind {
    /// The file is added.
    Added,
    /// The file gets the fork's content.
    Taken,
    /// The file gets a content that combines the changes of both sides.
    Merged,
    /// The file gets both contents, between conflict markers.
    Marked,
    /// The file is moved.
    Renamed,
    /// The file is removed.
    Removed,
    /// The file's mode or owner changes.
    Attributes,
    /// The file's custom metadata or tags change.
    Metadata,
}

impl MergeChangeKind {
    /// Returns the name that the front ends print.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Added => "added",
            Self::Taken => "taken",
            Self::Merged => "merged",
            Self::Marked => "marked",
            Self::Renamed => "renamed",
            Self::Removed => "removed",
            Self::Attributes => "attributes",
            Self::Metadata => "metadata",
        }
    }
}

/// A path at which the fork and the target made conflicting changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MergeConflict {
    /// The kind of conflict.
    pub kind: MergeConflictKind,
    /// The path in the target.
    pub path: String,
    /// Whether the merge strategy resolved the conflict.
    pub resolved: bool,
}

/// The kinds of conflict between a fork and its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MergeConflictKind {
    /// Both sides changed the same lines, or both changed a content that cannot be merged as text.
    Content,
    /// The fork changed a file that the target has removed.
    Removed,
    /// The fork removed a file that the target has changed.
    Changed,
    /// The two sides created different files with the same name.
    Added,
    /// The two sides moved a file to different paths or two directories into each other, or the
    /// fork moved a file to a path that is taken.
    Renamed,
    /// One side has a file where the other has a directory or a symbolic link.
    Kind,
    /// Both sides changed the mode or owner.
    Attributes,
    /// Both sides changed the same custom metadata value.
    Metadata,
}

impl MergeConflictKind {
    /// Returns the name that the front ends print.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Content => "content",
            Self::Removed => "removed",
            Self::Changed => "changed",
            Self::Added => "added",
            Self::Renamed => "renamed",
            Self::Kind => "kind",
            Self::Attributes => "attributes",
            Self::Metadata => "metadata",
        }
    }
}

impl Session {
    /// Merges a fork into its origin, or into another fork of the same origin. The merge covers the
    /// changes since the fork was created or last merged into that target. It is one atomic commit:
    /// if the strategy leaves a conflict unresolved, nothing changes.
    ///
    /// The fork itself is not modified, and it can be merged again after further changes. If the
    /// latest merge has been undone, its changes are merged again too.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if `fork` is not a fork or the target is unrelated to it,
    /// `NotFound` if the origin no longer exists, and `LimitExceeded` for more than
    /// [`MERGE_CHANGES_MAX`] changes. Returns `PermissionDenied` unless the caller may read the
    /// fork and make the changes.
    pub fn merge<'a>(&'a self, fork: &'a str, options: MergeOptions) -> Compiled<'a, MergeReport> {
        self.merge_resolving(fork, options, &[])
    }

    /// Works like [`merge`](Self::merge), but resolves the conflicts at some paths individually.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` for a malformed resolution, and `Conflict` if its path has no such
    /// conflict or its `if_match` is out of date. Otherwise fails as `merge` does.
    pub fn merge_resolving<'a>(
        &'a self,
        fork: &'a str,
        options: MergeOptions,
        resolutions: &'a [MergeResolution],
    ) -> Compiled<'a, MergeReport> {
        let request = ask!(Merge {
            fork: fork.to_owned(),
            into: options.into,
            strategy: options.strategy,
            resolutions: resolutions.to_vec(),
            dry_run: options.dry_run,
            durability: options.durability,
        });
        Box::pin(async move { self.merge_requested(&request).await })
    }
}
