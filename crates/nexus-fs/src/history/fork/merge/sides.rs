//! The three trees of a merge: the fork at its base, the fork now, and the target.

use std::sync::Arc;

use nexus_api::run_forks::subfork_of;
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_service_api::Action;
use nexus_service_api::helpers::is_permitted;

use super::history::{MergeHistory, Outcome};
use super::kept::KeptConflicts;
use super::pending::changes_since;
use crate::caller::{ContentRead, ReadKind};
use crate::forks::pins::TakenInode;
use crate::forks::{Baseline, Epoch, Part, part_of};
use crate::history::fork::mounts::SplitOff;
use crate::history::log::MERGE;
use crate::resolve::ResolvedPath;
use crate::session::Session;
use crate::steps::not_a_directory;
use crate::tx::Tx;
use crate::types::FileKind;
use crate::view::View;

/// A directory that a fork is merged into. If it has left with a split, its path and chain are those of the
/// mount point.
pub(super) struct Target {
    pub path: String,
    pub ino: u64,
    /// The inodes along the target's path.
    pub chain: Vec<u64>,
    /// The target's part, if the target is another fork of the same origin.
    pub sibling: Option<Arc<Part>>,
    /// Whether the caller may write to the directory itself, which only a subfork does not require.
    pub is_writable: bool,
}

pub(super) struct Sides<'a> {
    pub session: &'a Session,
    pub part: Arc<Part>,
    pub fork_path: String,
    /// The inodes along the fork's path.
    pub fork_chain: Vec<u64>,
    /// The fork's epoch at `merged`.
    pub epoch: Epoch,
    pub history: MergeHistory,
    pub kept: KeptConflicts,
    /// The revision of the fork that is being merged.
    pub merged: Revision,
    pub target: Target,
    /// Whether this is a run fork in which, or in whose target, the caller lacks a role somewhere.
    /// Each change is then checked separately.
    pub is_partial: bool,
    pub view: View<'a>,
}

impl<'a> Sides<'a> {
    pub(super) async fn find(
        session: &'a Session,
        tx: &mut Tx<'a>,
        fork: &str,
        into: Option<&str>,
    ) -> Result<Self> {
        let place = tx.resolve(fork, true).await?;
        // A subzone's root is only an inner directory of the whole merge, so it needs no role of its own.
        let is_subfork = into.is_some()
            && tx.caller.context.principal.guest().is_some()
            && tx.tree().authorizer.guards_run_forks()
            && subfork_of(&place.path).is_some()
            && place.chain.len() == 2;
        let (on_fork, on_target) = match is_subfork {
            true => (Action::Stat, Action::Stat),
            false => (Action::Read, Action::Write),
        };
        tx.permit(on_fork, &place).await?;
        let reads_all = tx.permit_below(Action::Read, &place).await;
        let part = root_of(tx, &place).await?;
        let target = find_target(tx, &part, into, on_target).await?;
        let writes_all = tx
            .caller
            .permit_below(Action::Write, &target.path, &target.chain);
        let may_be_partial = part.record.is_run_fork() && tx.tree().authorizer.guards_run_forks();
        let is_partial = match reads_all.and(writes_all.await) {
            Err(error) if may_be_partial && error.kind() == Kind::PermissionDenied => true,
            permitted => permitted.map(|()| !target.is_writable)?,
        };
        let (view, tree) = (tx.view(), tx.tree());
        let (epoch, history, kept, merged) = loop {
            let epoch = tree.epoch(&part, None).await?;
            let history = MergeHistory::read(view, &part, epoch, target.ino).await?;
            let kept = match epoch.since == part.since {
                true => KeptConflicts::default(),
                false => Box::pin(KeptConflicts::read(view, &part)).await?,
            };
            let merged = tree.revision_to_read().await?;
            if tree.epoch(&part, None).await? == epoch {
                break (epoch, history, kept, merged);
            }
        };
        Ok(Self {
            session,
            fork_chain: place.chain.to_vec(),
            fork_path: place.path.into_owned(),
            epoch,
            history,
            kept,
            merged,
            target,
            is_partial,
            view,
            part,
        })
    }

    /// Admits the merge as a read of the fork.
    pub(super) async fn admit_read(&self) -> Result<()> {
        let read = ContentRead {
            to: Some(&self.target.path),
            ..ContentRead::of_tree(ReadKind::Merge, &self.fork_path, &self.fork_chain)
        };
        self.session.caller.admit_read(read).await
    }

    /// Returns a view of the fork as it was when it was created, or when this inode was last merged.
    pub(super) fn before_of(&self, ino: u64) -> View<'a> {
        self.at(self.history.base_of(ino))
    }

    /// Returns the inode's own base if it was in the fork then, or else the fork's base if it was in that.
    pub(super) async fn base_with(&self, ino: u64) -> Result<Option<Revision>> {
        let (own, common) = (self.history.base_of(ino), self.history.base);
        if own != common && self.contains(own, ino).await? {
            return Ok(Some(own));
        }
        Ok(self.contains(common, ino).await?.then_some(common))
    }

    /// Returns a view of the fork at the revision being merged.
    pub(super) fn theirs(&self) -> View<'a> {
        self.at(self.merged)
    }

    /// Returns a view of a revision. An update has replaced every earlier base with what the fork inherits.
    pub(super) fn at(&self, revision: Revision) -> View<'a> {
        let baseline = self.is_before_update(revision).then_some(Baseline {
            fork: self.part.fork(),
            epoch: self.epoch,
        });
        View {
            at: Some(baseline.map_or(revision, |_| self.merged)),
            baseline,
            ..self.view
        }
    }

    /// Returns whether the fork has been updated since a revision.
    pub(super) fn is_before_update(&self, revision: Revision) -> bool {
        self.part.since < self.epoch.since && revision < self.epoch.since
    }

    pub(super) fn root(&self) -> u64 {
        self.part.root()
    }

    /// Returns the inode at the target's path.
    pub(super) fn top_of_target(&self) -> u64 {
        self.target.chain.last().copied().unwrap_or(self.target.ino)
    }

    /// Returns whether an inode was in the fork at a revision.
    pub(super) async fn contains(&self, revision: Revision, ino: u64) -> Result<bool> {
        // A removed directory keeps its inode until it is purged, so look for a path.
        let path = self.at(revision).path_within(ino, self.root()).await?;
        Ok(path.is_some())
    }

    /// Records the commit as a merge of the whole fork, or only of the inodes in `taken`.
    pub(super) async fn note_merge(
        &self,
        tx: &mut Tx<'_>,
        outcome: Outcome,
        taken: Option<Vec<TakenInode>>,
    ) -> Result<()> {
        if let Some(taken) = taken {
            // Each base costs a comparison, so partial merges of an unchanged fork share one.
            let last = self.history.bases().pop_last().unwrap_or(self.history.base);
            let is_unchanged = changes_since(self.session, self, last).await?.is_empty();
            let merged = if is_unchanged { last } else { self.merged };
            self.history
                .append_partial(tx, merged, outcome, taken)
                .await?;
        } else {
            self.history.append(tx, self.merged, outcome).await?;
        }
        tx.as_operation(MERGE, vec![self.history.base.0, self.merged.0]);
        tx.explain_too_large(
            "the changes are too large to merge in one commit; merge more often, with \
             fewer changes",
        );
        Ok(())
    }
}

/// Returns the fork whose root directory is at `place`.
pub(super) async fn root_of(tx: &Tx<'_>, place: &ResolvedPath<'_>) -> Result<Arc<Part>> {
    let ino = place.found()?.ino;
    let part = tx.tree().part(part_of(ino)).await?;
    part.filter(|part| part.root() == ino).ok_or_else(|| {
        Error::invalid("this path is not a fork; give the top directory of a fork")
            .with("path", &place.path)
    })
}

async fn find_target(
    tx: &mut Tx<'_>,
    part: &Part,
    into: Option<&str>,
    needed: Action,
) -> Result<Target> {
    let origin = part.record.origin;
    let (path, stands_for_origin) = match into {
        Some(into) => (into.to_owned(), origin),
        None => path_of_origin(tx, origin).await?,
    };
    let place = tx.resolve(&path, true).await?;
    let permitted = tx.permit(needed, &place).await;
    permitted.map_err(|error| match (error.kind(), into) {
        // The origin's path may be hidden from the caller, so the error must not include it.
        (Kind::PermissionDenied | Kind::NotFound, None) => {
            Error::denied("you do not have permission to change the directory that was forked")
        }
        _ => error,
    })?;
    let ino = match place.found()?.ino {
        ino if ino == stands_for_origin => origin,
        ino => ino,
    };
    if place.kind() != Some(FileKind::Directory) {
        return Err(not_a_directory(&place.path));
    }
    let unrelated = || {
        Error::invalid(
            "the target is unrelated to the fork; merge a fork into the directory that \
             was forked, or into another fork of that directory",
        )
        .with("into", &place.path)
    };
    let sibling = if ino == origin {
        None
    } else {
        let other = tx.tree().part(part_of(ino)).await?;
        let related = other.filter(|other| {
            other.root() == ino && other.record.origin == origin && other.fork() != part.fork()
        });
        Some(related.ok_or_else(unrelated)?)
    };
    let is_writable =
        needed == Action::Write || is_permitted(tx.permit(Action::Write, &place).await)?;
    Ok(Target {
        is_writable,
        chain: place.chain.to_vec(),
        path: place.path.into_owned(),
        ino,
        sibling,
    })
}

/// Returns the path and the inode of the origin, or of the mount point of the zone that now has it.
async fn path_of_origin(tx: &Tx<'_>, origin: u64) -> Result<(String, u64)> {
    let view = tx.view();
    let (mut found, mut ino) = (view.path_of(origin).await?, origin);
    if found.is_none()
        && let Some((_, point)) = SplitOff::of(view).find(origin).await?
    {
        (found, ino) = (view.mounts_in(&[point]).await?.pop(), point);
    }
    let (path, _) = found.ok_or_else(|| {
        Error::not_found(
            "the directory that was forked no longer exists, or has since become a zone; name \
             another fork of it to merge into, or copy the changed files",
        )
    })?;
    Ok((path, ino))
}

pub(super) fn reaches_hidden(sides: &Sides<'_>) -> Error {
    Error::denied(
        "this merge would change files that are not shared with you; ask an administrator to merge the fork",
    )
    .with("fork", &sides.fork_path)
}
