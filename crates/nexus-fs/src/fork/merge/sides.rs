//! The three trees of a merge: the fork at its base, the fork now, and the target.

use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Error, Guard, Kind, Op, Result, Revision};
use nexus_service_api::Action;

use crate::forks::pins::MergedRecord;
use crate::forks::{Part, part_of};
use crate::keys;
use crate::log::MERGE;
use crate::records;
use crate::resolve::ResolvedPath;
use crate::steps::not_a_directory;
use crate::tx::Tx;
use crate::types::FileKind;
use crate::view::View;

/// A directory that a fork is merged into.
pub(super) struct Target {
    pub path: String,
    pub ino: u64,
    /// The inodes along the target's path.
    chain: Vec<u64>,
    /// The target's part, if the target is another fork of the same origin.
    sibling: Option<Arc<Part>>,
}

pub(super) struct Sides<'a> {
    part: Arc<Part>,
    pub fork_path: String,
    /// The inodes along the fork's path.
    pub fork_chain: Vec<u64>,
    /// The two revisions of the fork: the one merged previously, and the one being merged now.
    pub base: Revision,
    pub merged: Revision,
    pub target: Target,
    /// Whether this is a run fork in which, or in whose target, the caller lacks a role somewhere.
    /// Each change is then checked separately.
    pub is_partial: bool,
    view: View<'a>,
    /// The key of the row that records how far the fork has been merged, and a guard that the row
    /// is unchanged.
    record: Bytes,
    guard: Guard,
}

impl<'a> Sides<'a> {
    pub(super) async fn find(tx: &mut Tx<'a>, fork: &str, into: Option<&str>) -> Result<Self> {
        let place = tx.resolve(fork, true).await?;
        tx.permit(Action::Read, &place).await?;
        let reads_all = tx.permit_below(Action::Read, &place).await;
        let part = root_of(tx, &place).await?;
        let target = find_target(tx, &part, into).await?;
        let writes_all = tx
            .caller
            .permit_below(Action::Write, &target.path, &target.chain);
        let may_be_partial = part.record.is_run_fork() && tx.tree().authorizer.guards_run_forks();
        let is_partial = match reads_all.and(writes_all.await) {
            Err(error) if may_be_partial && error.kind() == Kind::PermissionDenied => true,
            permitted => permitted.map(|()| false)?,
        };
        let record = keys::merged(part.fork(), target.ino);
        let view = tx.view();
        let row = view.get(&record).await?;
        let guard = match &row {
            Some(row) => Guard::RevisionIs(record.clone(), row.revision),
            None => Guard::Absent(record.clone()),
        };
        let base = match row {
            Some(row) => Revision(records::decode::<MergedRecord>(row.bytes)?.revision),
            None => part.since,
        };
        Ok(Self {
            fork_chain: place.chain.to_vec(),
            fork_path: place.path.into_owned(),
            base,
            merged: tx.tree().revision_to_read().await?,
            target,
            is_partial,
            view,
            record,
            guard,
            part,
        })
    }

    /// Returns a view of the fork as it was when it was created or last merged.
    pub(super) fn before(&self) -> View<'a> {
        self.at(self.base)
    }

    /// Returns a view of the fork at the revision being merged.
    pub(super) fn theirs(&self) -> View<'a> {
        self.at(self.merged)
    }

    fn at(&self, revision: Revision) -> View<'a> {
        View {
            at: Some(revision),
            ..self.view
        }
    }

    pub(super) fn root(&self) -> u64 {
        self.part.root()
    }

    /// Returns the target's inode that corresponds to an inode of the fork: its source, or a
    /// sibling fork's counterpart of that source.
    pub(super) async fn counterpart(&self, ino: u64) -> Result<Option<u64>> {
        if ino == self.root() {
            return Ok(Some(self.target.ino));
        }
        let part = self.view.tree.part(part_of(ino)).await?;
        let Some(part) = part.filter(|part| part.fork() == self.part.fork()) else {
            return Ok(None);
        };
        let source = part.source_of(ino);
        Ok(match &self.target.sibling {
            Some(sibling) => sibling.shown(source),
            None => Some(source),
        })
    }

    /// Returns whether an inode of the target is the counterpart of an entry in the fork's base.
    pub(super) async fn has_before(&self, ino: u64) -> Result<bool> {
        let source = match &self.target.sibling {
            Some(_) => match self.view.tree.part(part_of(ino)).await? {
                Some(part) => part.source_of(ino),
                None => return Ok(false),
            },
            None => ino,
        };
        let Some(shown) = self.part.shown(source) else {
            return Ok(false);
        };
        // A removed directory keeps its inode until it is purged, so look for a path.
        let path = self.before().path_within(shown, self.root()).await?;
        Ok(path.is_some())
    }

    /// Records how far the fork has been merged, and pins that state as the base of the next merge.
    pub(super) async fn note_merge(&self, tx: &mut Tx<'_>) -> Result<()> {
        let merged = MergedRecord {
            revision: self.merged.0,
        };
        tx.add_guard(self.guard.clone());
        tx.also(Op::Put(self.record.clone(), records::encode(&merged)));
        let holder = |revision| keys::merge_pin(revision, self.part.fork(), self.target.ino);
        if self.base != self.part.since && self.base != self.merged {
            tx.also(Op::Delete(holder(self.base)));
        }
        tx.hold_revision(self.merged, holder(self.merged)).await?;
        tx.as_operation(MERGE, vec![self.base.0, self.merged.0]);
        tx.explain_too_large(
            "the changes are too large to merge in one commit; merge more often, with \
             fewer changes",
        );
        Ok(())
    }
}

/// Returns the fork whose root directory is at `place`.
async fn root_of(tx: &Tx<'_>, place: &ResolvedPath<'_>) -> Result<Arc<Part>> {
    let ino = place.found()?.ino;
    let part = tx.tree().part(part_of(ino)).await?;
    part.filter(|part| part.root() == ino).ok_or_else(|| {
        Error::invalid("this path is not a fork; give the top directory of a fork")
            .with("path", &place.path)
    })
}

async fn find_target(tx: &mut Tx<'_>, part: &Part, into: Option<&str>) -> Result<Target> {
    let origin = part.record.origin;
    let path = match into {
        Some(into) => into.to_owned(),
        None => path_of_origin(tx, origin).await?,
    };
    let place = tx.resolve(&path, true).await?;
    let permitted = tx.permit(Action::Write, &place).await;
    permitted.map_err(|error| match (error.kind(), into) {
        // The origin's path may be hidden from the caller, so the error must not include it.
        (Kind::PermissionDenied | Kind::NotFound, None) => {
            Error::denied("you do not have permission to change the directory that was forked")
        }
        _ => error,
    })?;
    let ino = place.found()?.ino;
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
    Ok(Target {
        chain: place.chain.to_vec(),
        path: place.path.into_owned(),
        ino,
        sibling,
    })
}

async fn path_of_origin(tx: &Tx<'_>, origin: u64) -> Result<String> {
    let found = tx.view().path_of(origin).await?;
    let (path, _) = found.ok_or_else(|| {
        Error::not_found(
            "the directory that was forked no longer exists; name another fork of it to \
             merge into",
        )
    })?;
    Ok(path)
}
