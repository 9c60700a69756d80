//! Merges the changes made in a fork into its origin, or into another fork of that origin.
//!
//! A merge lists the changes in the fork since it was created or last merged. For each change it
//! compares three states of the file: the base, the fork's ("theirs") and the target's ("ours"). A
//! change made on only one side is accepted. If both sides changed a text file, its lines are
//! merged. A file that has since been moved or [saved](crate::history::identity) on either side is still found.
//! The whole merge is one atomic commit.

use nexus_api::MergeResolution;
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_tree::Compiled;

use crate::keys;
use crate::session::Session;
use crate::steps::ATTEMPTS_MAX;
use crate::tx::Tx;

pub use nexus_api::{MergeOptions, MergeStrategy};

mod apply;
mod attributes;
mod before_split;
mod borders;
mod change;
mod contents;
mod counterparts;
mod databases;
mod history;
mod in_place;
mod names;
mod new_entry;
mod places;
mod plan;
mod replacement;
mod resolutions;
mod sides;
mod text;

pub use text::{MERGE_LINE_STEPS_MAX, MERGE_TEXT_BYTES_MAX};
pub(crate) use text::{Merged, as_text, merge as merge_texts, steps_to_compare};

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
        Box::pin(async move {
            if !self.zone.tree.mounts.is_empty() && !self.mounts_to_fork(fork).await?.is_empty() {
                let message = "the fork has files in several zones; merge it with `nexus merge`";
                return Err(Error::unsupported(message).with(nexus_api::ZONE_MOUNT, true));
            }
            self.merge_without_mounts(fork, options, resolutions).await
        })
    }

    /// Works like [`merge_resolving`](Self::merge_resolving), for a caller that itself merges what the
    /// fork's mount points lead to.
    #[doc(hidden)]
    pub fn merge_without_mounts<'a>(
        &'a self,
        fork: &'a str,
        options: MergeOptions,
        resolutions: &'a [MergeResolution],
    ) -> Compiled<'a, MergeReport> {
        Box::pin(async move {
            let chosen = resolutions::by_path(resolutions)?;
            let mut texts = contents::Texts::default();
            for attempt in 0..ATTEMPTS_MAX {
                let started = self.zone.revision_to_read().await?;
                let mut tx = Tx::begin(&self.caller, attempt);
                tx.depends_on_path();
                let (sides, mut plan) = match sides_and_plan(
                    self, &mut tx, fork, &options, &chosen, &mut texts,
                )
                .await
                {
                    Err(_) if tx.is_torn() && attempt < crate::steps::TORN_MAX => continue,
                    planned => planned?,
                };
                let decided = plan.conflicts.iter().all(|conflict| conflict.resolved);
                let mut report = MergeReport {
                    fork: sides.fork_path.clone(),
                    into: sides.target.path.clone(),
                    base: sides.history.base,
                    merged: sides.merged,
                    revision: None,
                    applied: decided && !options.dry_run,
                    changes: std::mem::take(&mut plan.changes),
                    conflicts: std::mem::take(&mut plan.conflicts),
                    backups: std::mem::take(&mut plan.backups).into_iter().collect(),
                };
                report.changes.sort_by(|a, b| a.path.cmp(&b.path));
                if !report.applied {
                    return Ok(report);
                }
                sides.admit_read().await?;
                let is_idle = plan.is_idle;
                let changes = match plan.apply(&mut tx, &sides.target.path).await {
                    Err(error) if may_be_outdated(&tx, started, &error).await? => continue,
                    applied => applied?,
                };
                let outcome = match changes {
                    true => history::Outcome::Changed,
                    false if is_idle => history::Outcome::Idle,
                    false => history::Outcome::Empty,
                };
                sides.note_merge(&mut tx, outcome).await?;
                if let Some(note) = &self.note {
                    note.stage(&mut tx);
                }
                if let Some(committed) = tx.commit(options.durability).await? {
                    report.revision = changes.then_some(committed.revision);
                    return Ok(report);
                }
                tokio::task::yield_now().await;
            }
            Err(Error::conflict(
                "the files kept being changed by other writers during the merge; try again",
            ))
        })
    }
}

/// Returns whether a plan may have failed because a directory was moved or removed after `since`.
async fn may_be_outdated(tx: &Tx<'_>, since: Revision, error: &Error) -> Result<bool> {
    let about_paths = [
        Kind::NotFound,
        Kind::WrongType,
        Kind::AlreadyExists,
        Kind::Conflict,
    ];
    if !about_paths.contains(&error.kind()) {
        return Ok(false);
    }
    let topology = tx.view().get(keys::TOPOLOGY).await?;
    Ok(topology.is_some_and(|row| row.revision > since))
}

async fn sides_and_plan<'t>(
    session: &'t Session,
    tx: &mut Tx<'t>,
    fork: &str,
    options: &MergeOptions,
    resolutions: &resolutions::Resolutions<'_>,
    texts: &mut contents::Texts,
) -> Result<(sides::Sides<'t>, plan::Plan)> {
    let sides = sides::Sides::find(session, tx, fork, options.into.as_deref()).await?;
    let plan = plan::Plan::make(session, tx, &sides, options, resolutions, texts).await;
    let plan = plan.map_err(|error| sides.history.explain(error))?;
    resolutions::check_current(tx, resolutions, &plan.conflicts).await?;
    Ok((sides, plan))
}
