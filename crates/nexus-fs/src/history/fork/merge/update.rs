//! Updates a fork: brings in what its origin has changed, and keeps the fork's own changes.
//!
//! The system merges the fork into its origin, in a transaction that is never committed. One commit then makes
//! the origin's present state the fork's base, and the result of that merge [the fork's rows](rebase).

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use nexus_api::{ForkUpdate, UpdateFork};
use nexus_kernel::{Error, Guard, Kind, Op, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::{Action, Context};

use super::commit::may_be_outdated;
use super::contents::Texts;
use super::databases::check_closed_in_fork;
use super::history::is_collected;
use super::plan::{Causes, Plan};
use super::rehearsal::readable_paths;
use super::resolutions::Resolutions;
use super::sides::{Sides, root_of};
use super::{MergeConflict, MergeOptions, MergeStrategy};
use crate::caller::ReadKind;
use crate::forks::epochs::ConflictRecord;
use crate::forks::rows::{Overrides, OwnRows};
use crate::forks::{Baseline, Epoch, Part};
use crate::history::diff_tree::TreeChange;
use crate::history::log::{ChangeKind, UPDATE};
use crate::keys;
use crate::records::{self, Pin, kind_code};
use crate::session::Session;
use crate::steps::ATTEMPTS_MAX;
use crate::tx::Tx;
use crate::types::{FileKind, Ino};
use crate::view::View;

mod borders;
mod conflicts;
mod rebase;
mod restrictions;

use rebase::Rebase;

#[compile_once]
impl Session {
    /// Brings the changes of a fork's origin into the fork, in one atomic commit. By default the fork keeps
    /// its side of each conflict, which its next merge then reports. Subzones are updated separately.
    ///
    /// # Errors
    ///
    /// Returns `Conflict` if the strategy cannot keep a change of the fork, or if entries were moved between
    /// the fork and the rest of the zone. Returns `PermissionDenied` unless the caller may read the origin and
    /// change the fork. Otherwise fails as [`merge`](Self::merge) does.
    pub async fn update_fork(&self, request: UpdateFork) -> Result<ForkUpdate> {
        if request.discard && request.strategy != MergeStrategy::Report {
            return Err(Error::invalid(
                "an update that discards the fork's changes has no conflicts; leave out the strategy",
            ));
        }
        let system = Session::new(&self.zone, Context::system());
        let job = Job {
            session: self,
            system: &system,
            request: &request,
        };
        let mut texts = Texts::default();
        for attempt in 0..ATTEMPTS_MAX {
            if let Some(report) = Box::pin(job.attempt(attempt, &mut texts)).await? {
                return Ok(report);
            }
            tokio::task::yield_now().await;
        }
        Err(Error::conflict(
            "the files kept being changed by other writers during the update; try again",
        ))
    }

    /// Returns whether the origin of the fork whose root is `top` may have changed since the fork's base. It
    /// checks no permissions, and normally reads only memory.
    #[doc(hidden)]
    pub async fn is_fork_behind(&self, top: Ino) -> Result<bool> {
        match View::latest(&self.zone).part(top.0).await? {
            Some(part) => self.zone.is_behind(&part).await,
            None => Ok(false),
        }
    }
}

struct Job<'r> {
    session: &'r Session,
    system: &'r Session,
    request: &'r UpdateFork,
}

/// A merge into the origin that was only rehearsed.
#[derive(Default)]
struct Merged {
    changes: Vec<TreeChange>,
    causes: Causes,
    conflicts: Vec<MergeConflict>,
}

/// What an update stores.
struct Outcome {
    wanted: Overrides,
    conflicts: Vec<MergeConflict>,
    kept: Vec<ConflictRecord>,
}

impl<'a> Sides<'a> {
    /// Returns a view of the origin at the revision that becomes the base.
    fn origin(&self) -> View<'a> {
        self.view.as_of(self.merged)
    }

    /// Returns a view of what the fork inherits after the update.
    pub(super) fn inherited_next(&self) -> View<'a> {
        let epoch = Epoch {
            since: self.merged,
            base: self.merged,
            ..self.epoch
        };
        let fork = self.part.fork();
        View {
            baseline: Some(Baseline { fork, epoch }),
            ..self.origin()
        }
    }

    /// Returns the path in the fork that has the same names as a path in the origin.
    fn path_in_fork(&self, path: &str) -> String {
        let top = self.target.path.trim_end_matches('/');
        let rest = path.strip_prefix(top).unwrap_or(path);
        format!("{}{}", self.fork_path, rest.trim_end_matches('/'))
    }
}

impl<'r> Job<'r> {
    /// Returns `None` if another writer got in the way.
    async fn attempt(&self, attempt: usize, texts: &mut Texts) -> Result<Option<ForkUpdate>> {
        let (session, request) = (self.session, self.request);
        let mut tx = Tx::begin(&session.caller, attempt);
        let part = Box::pin(self.admit(&mut tx)).await?;
        if !Box::pin(borders::await_purges(session, &part)).await? {
            return Ok(None);
        }
        // The commit is guarded by these rows, so they must be read before the state that is merged.
        let rows = Box::pin(tx.view().own_rows(&part)).await?;
        let mut trial = Tx::begin(&self.system.caller, attempt);
        let sides = Box::pin(Sides::find(self.system, &mut trial, &request.fork, None)).await?;
        if sides.part.fork() != part.fork()
            || !Box::pin(borders::check(session, &mut tx, &sides, &rows, request)).await?
        {
            return Ok(None);
        }
        if self.session.zone.is_behind(&sides.part).await? {
            Box::pin(restrictions::check_readers(&tx, &sides)).await?;
        }
        Box::pin(check_closed_in_fork(session, &sides, request)).await?;
        let planned = Box::pin(self.plan(&mut trial, &sides, &rows, texts)).await;
        let mut outcome = match planned {
            Err(error) if may_be_outdated(&trial, sides.merged, &error).await? => {
                return Ok(None);
            }
            planned => planned.map_err(|error| sides.history.explain(error))?,
        };
        // Until it is dropped, the transaction keeps the files that it removes from being opened.
        drop(trial);
        let conflicts = std::mem::take(&mut outcome.conflicts);
        let mut report = Box::pin(self.report(&sides, conflicts)).await?;
        if request.dry_run || !self.is_needed(&sides).await? {
            return Ok(Some(report));
        }
        Box::pin(self.admit_origin(&mut tx, &sides)).await?;
        Box::pin(stage(&mut tx, &sides, rows, outcome, texts)).await?;
        let Some(committed) = Box::pin(tx.commit(request.durability)).await? else {
            return Ok(None);
        };
        // The count must finish even if the caller goes away, and cannot fail the commit any more.
        let zone = Arc::clone(&session.zone);
        let counting = tokio::spawn(async move { zone.recount_inside(&part).await });
        if let Ok(Err(error)) = counting.await {
            tracing::warn!(%error, "the quotas in a fork were not counted again after its update");
        }
        (report.base, report.revision) = (sides.merged, Some(committed.revision));
        Ok(Some(report))
    }

    /// Checks that the caller may change the fork and read its origin. A run fork has the roles of its origin,
    /// so it reveals nothing.
    async fn admit(&self, tx: &mut Tx<'r>) -> Result<Arc<Part>> {
        let place = tx.resolve(&self.request.fork, true).await?;
        tx.permit(Action::Write, &place).await?;
        let part = root_of(tx, &place).await?;
        if part.record.is_run_fork() && tx.tree().authorizer.guards_run_forks() {
            return Ok(part);
        }
        tx.permit_below(Action::Write, &place).await?;
        let Some((path, chain)) = tx.view().path_of(part.record.origin).await? else {
            return Err(Error::not_found(
                "the directory that was forked no longer exists, or has since become a zone, so \
                 there is nothing to update from",
            ));
        };
        let caller = &self.session.caller;
        let reads = caller.permit(Action::Read, &path, &chain).await;
        let reads_all = caller.permit_below(Action::Read, &path, &chain).await;
        match reads.and(reads_all) {
            // The origin's path may be hidden from the caller, so the error must not include it.
            Err(error) if matches!(error.kind(), Kind::PermissionDenied | Kind::NotFound) => {
                Err(Error::denied(
                    "an update needs permission to read all of the directory that was forked",
                ))
            }
            permitted => permitted.map(|()| part),
        }
    }

    /// Admits the update as a read of the origin, and logs it. A proposal's feed already has the changes.
    async fn admit_origin(&self, tx: &mut Tx<'r>, sides: &Sides<'r>) -> Result<()> {
        if sides.part.record.is_proposal() {
            return Ok(());
        }
        let from = tx.resolve(&sides.target.path, true).await?;
        let to = tx.resolve(&sides.fork_path, true).await?;
        tx.admit_transfer(ReadKind::Fork, &from, &to).await?;
        let parent = sides.fork_chain.iter().rev().nth(1).copied();
        let (root, parent) = (sides.root(), parent.unwrap_or(Ino::ROOT.0));
        let change = tx.note(ChangeKind::DirCopy, &sides.fork_path, root, parent);
        change.file_kind = kind_code(FileKind::Directory);
        change.old_path = Some(sides.target.path.clone());
        tx.as_operation(UPDATE, vec![sides.epoch.base.0, sides.merged.0]);
        Ok(())
    }

    async fn is_needed(&self, sides: &Sides<'_>) -> Result<bool> {
        let resolves = self.request.strategy != MergeStrategy::Report;
        Ok(self.request.discard
            || sides.history.written > sides.epoch.since
            || resolves && sides.kept.all().next().is_some()
            || self.session.zone.is_behind(&sides.part).await?)
    }

    async fn plan(
        &self,
        trial: &mut Tx<'r>,
        sides: &Sides<'r>,
        rows: &OwnRows,
        texts: &mut Texts,
    ) -> Result<Outcome> {
        let (mut merged, mut rebase) = (Merged::default(), Rebase::new(sides));
        if !self.request.discard {
            merged = Box::pin(self.merge(trial, sides, texts)).await?;
            Box::pin(restrictions::check_moves(trial, sides)).await?;
            Box::pin(rebase.read(trial, &merged, rows)).await?;
        }
        let mut kept = Vec::new();
        if self.request.strategy == MergeStrategy::Report {
            kept = Box::pin(conflicts::to_keep(sides, &merged, &rebase)).await?;
            merged
                .conflicts
                .iter_mut()
                .for_each(|it| it.resolved = false);
        }
        kept.extend(conflicts::stand_ins(sides, &merged, &rebase));
        Ok(Outcome {
            wanted: Box::pin(rebase.into_overrides(rows)).await?,
            conflicts: merged.conflicts,
            kept,
        })
    }

    async fn merge(
        &self,
        trial: &mut Tx<'r>,
        sides: &Sides<'r>,
        texts: &mut Texts,
    ) -> Result<Merged> {
        let options = MergeOptions {
            strategy: match self.request.strategy {
                MergeStrategy::Report => MergeStrategy::Theirs,
                chosen => chosen,
            },
            dry_run: self.request.dry_run,
            ..MergeOptions::default()
        };
        trial.read_as_of(sides.merged);
        let (changes, resolutions) = (Box::pin(sides.changes()).await?, Resolutions::new());
        let plan = Plan::make(trial, sides, &changes, &options, &resolutions, texts);
        let mut plan = Box::pin(plan).await?;
        let conflicts = std::mem::take(&mut plan.conflicts);
        if let Some(open) = conflicts.iter().find(|it| !it.resolved) {
            let error = Error::conflict(
                "nothing was updated, because a change of the fork cannot be kept beside the origin's; \
                 take that change back, or use the strategy `ours` to drop it",
            )
            .with("conflict", open.kind.as_str());
            let path = vec![sides.path_in_fork(&open.path)];
            return Err(match readable_paths(self.session, path).await?.pop() {
                Some(path) => error.with("path", path),
                None => error,
            });
        }
        let (_, causes) = Box::pin(plan.apply(trial, &sides.target.path)).await?;
        Ok(Merged {
            changes,
            causes,
            conflicts,
        })
    }

    async fn report(&self, sides: &Sides<'_>, found: Vec<MergeConflict>) -> Result<ForkUpdate> {
        let mut conflicts: Vec<nexus_api::MergeConflict> = Vec::new();
        for mut conflict in found {
            let path = vec![sides.path_in_fork(&conflict.path)];
            if let Some(path) = readable_paths(self.session, path).await?.pop() {
                conflict.path = path;
                conflicts.push(conflict.into());
            }
        }
        conflicts.sort_by(|a, b| a.path.cmp(&b.path));
        let left_out = Box::pin(borders::left_out(self.session, sides)).await?;
        Ok(ForkUpdate {
            fork: sides.fork_path.clone(),
            base: sides.epoch.base,
            revision: None,
            conflicts,
            left_out,
        })
    }
}

/// Adds everything that the update writes to its transaction.
async fn stage(
    tx: &mut Tx<'_>,
    sides: &Sides<'_>,
    rows: OwnRows,
    outcome: Outcome,
    texts: &Texts,
) -> Result<()> {
    let (mut wanted, kept, fork) = (outcome.wanted, outcome.kept, sides.part.fork());
    let merged_texts = texts.by_etag();
    for state in wanted.inodes.values_mut() {
        if let Some((record, _)) = state
            && let Some(text) = merged_texts.get(&record.etag[..])
        {
            tx.place_content(text, record).await?;
        }
    }
    move_pins(tx, sides, &kept).await?;
    let key = |it: &ConflictRecord| keys::fork_conflict(fork, it.ino, it.kind);
    let staying: BTreeSet<Bytes> = kept.iter().map(key).collect();
    for old in sides.kept.rows().map(key) {
        if !staying.contains(&old) {
            tx.also(Op::Delete(old));
        }
    }
    for conflict in &kept {
        tx.also(Op::Put(key(conflict), records::encode(conflict)));
    }
    sides.history.guard(tx);
    tx.explain_too_large(
        "the fork has too many changes to update in one commit; merge it, or fork the origin again",
    );
    Box::pin(tx.begin_epoch(&sides.part, sides.inherited_next(), rows, wanted)).await
}

/// Pins the new bases and the ancestors of the conflicts, and releases the pins of the epoch that ends.
async fn move_pins(tx: &mut Tx<'_>, sides: &Sides<'_>, kept: &[ConflictRecord]) -> Result<()> {
    let (tree, part, fork) = (tx.tree(), &sides.part, sides.part.fork());
    let mut pins = BTreeSet::new();
    for at in tree.bases_of(&part.record, sides.merged).await? {
        match tree.check_readable(at).await {
            // The origin once contained a fork that has been deleted and collected.
            Err(error) if at != sides.merged && is_collected(&error) => {}
            readable => pins.extend([readable.map(|()| (at, keys::fork_pin(at, fork)))?]),
        }
    }
    let ancestors = kept.iter().filter(|it| it.base != 0);
    let ancestors = ancestors.map(|it| Revision(it.base));
    pins.extend(ancestors.map(|at| (at, keys::conflict_pin(at, fork))));
    // A snapshot keeps the old base only if it is before the end of that pin.
    let mut until = tree.revision().await?;
    let pins_from = |at| keys::pins_between(at, Revision::MAX);
    if tree.first_row(pins_from(until)).await?.is_some() {
        until = until.next();
    }
    tx.add_guard(Guard::RangeEmpty(pins_from(until)));
    for old in tree.pins_of_fork(part).await? {
        let (at, pin) = &old;
        if pins.contains(&old) || *pin == keys::pin(part.since, "") {
            continue;
        }
        if *pin != keys::fork_pin(*at, fork) {
            tx.also(Op::Delete(old.1));
        } else if tx.view().get(pin).await?.is_some() {
            // The fork's earlier states still inherit from this base.
            tx.also(Op::Put(old.1, records::encode(&Pin { until: until.0 })));
        }
    }
    for (at, pin) in pins {
        tx.hold_revision(at, pin).await?;
    }
    Ok(())
}
