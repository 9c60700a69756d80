//! Plans a merge, checks it against its review, and commits it.

use std::collections::HashSet;

use nexus_api::{Merge, ZONE_MOUNT};
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::contents::Texts;
use super::history::Outcome;
use super::plan::{Causes, Plan};
use super::rehearsal::{Rehearsal, readable_paths};
use super::resolutions::{self, Resolutions};
use super::selection::Selection;
use super::sides::Sides;
use super::{MergeOptions, MergeReport, authors, databases, entries, new_readers};
use crate::keys;
use crate::session::Session;
use crate::steps::{ATTEMPTS_MAX, TORN_MAX};
use crate::tx::Tx;

/// A result that still differs from its rehearsal in this attempt is not put down to other writers.
const REHEARSALS_MAX: usize = 3;

#[compile_once]
impl Session {
    /// Works like [`merge_resolving`](Self::merge_resolving), and can merge only what was
    /// [reviewed](Self::review_merge), or only some entries.
    ///
    /// # Errors
    ///
    /// Also returns `Conflict` if the result is not the reviewed one, or if the chosen entries need others.
    pub async fn merge_requested(&self, request: &Merge) -> Result<MergeReport> {
        self.check_fork_is_in_one_zone(&request.fork).await?;
        self.merge_without_mounts(request, false).await
    }

    /// Merges this zone's part of a fork, for a caller that itself merges what its mount points lead to.
    /// With `is_private`, the caller has [reviewed](Self::review_without_mounts) a fork that they cannot open.
    /// Each change of the target still needs their own rights.
    #[doc(hidden)]
    pub async fn merge_without_mounts(
        &self,
        request: &Merge,
        is_private: bool,
    ) -> Result<MergeReport> {
        let only = request.only.as_ref();
        let has_digests = only.is_some_and(|only| only.iter().all(|it| it.digest.is_some()));
        if is_private && request.reviewed.is_none() && !has_digests {
            return Err(Error::invalid(
                "these changes can only be merged as reviewed; give the review's token, or the digest \
                 of each chosen entry",
            ));
        }
        let system = Session::new(&self.zone, Context::system());
        let job = Job {
            session: self,
            system: &system,
            is_private,
            fork: &request.fork,
            options: MergeOptions {
                into: request.into.clone(),
                strategy: request.strategy,
                dry_run: request.dry_run,
                durability: request.durability,
            },
            resolutions: resolutions::by_path(&request.resolutions)?,
        };
        let mut texts = Texts::default();
        for attempt in 0..ATTEMPTS_MAX {
            if let Some(report) = Box::pin(job.attempt(request, attempt, &mut texts)).await? {
                return Ok(report);
            }
            tokio::task::yield_now().await;
        }
        Err(Error::conflict(
            "the files kept being changed by other writers during the merge; try again",
        ))
    }
}

impl Session {
    pub(super) async fn check_fork_is_in_one_zone(&self, fork: &str) -> Result<()> {
        if self.zone.tree.mounts.is_empty() || self.mounts_to_fork(fork).await?.is_empty() {
            return Ok(());
        }
        let message = "the fork has files in several zones; merge it with `nexus merge`";
        Err(Error::unsupported(message).with(ZONE_MOUNT, true))
    }
}

/// What a merge and its review have in common.
pub(super) struct Job<'r> {
    pub session: &'r Session,
    pub system: &'r Session,
    /// Whether the system reads the fork in the caller's place.
    pub is_private: bool,
    pub fork: &'r str,
    pub options: MergeOptions,
    pub resolutions: Resolutions<'r>,
}

impl<'r> Job<'r> {
    pub(super) async fn sides(&self, tx: &mut Tx<'r>, attempt: usize) -> Result<Sides<'r>> {
        let into = self.options.into.as_deref();
        if !self.is_private {
            return Box::pin(Sides::find(self.session, tx, self.fork, into)).await;
        }
        let mut tx = Tx::begin(&self.system.caller, attempt);
        Box::pin(Sides::find(self.system, &mut tx, self.fork, into)).await
    }

    /// Returns `None` if another writer got in the way.
    async fn attempt(
        &self,
        request: &Merge,
        attempt: usize,
        texts: &mut Texts,
    ) -> Result<Option<MergeReport>> {
        let started = self.session.zone.revision_to_read().await?;
        let mut tx = Tx::begin(&self.session.caller, attempt);
        tx.depends_on_path();
        let planned = Box::pin(self.plan(&mut tx, request, attempt, texts)).await;
        let (sides, selection, mut plan) = match planned {
            Err(_) if tx.is_torn() && attempt < TORN_MAX => return Ok(None),
            planned => planned?,
        };
        let mut report = self.report(&tx, &sides, &mut plan).await?;
        let is_decided = report.conflicts.iter().all(|it| it.resolved);
        if is_decided {
            // In a dry run too, so that a merge of several zones does not stop halfway.
            let is_closed = databases::check_closed_in_target(self.session, &sides, &report);
            Box::pin(is_closed).await?;
        }
        let is_unchecked = self.options.dry_run && selection.expected.is_none();
        if !is_decided || is_unchecked || selection.is_empty() {
            return Ok(Some(report));
        }
        let is_closed = databases::check_closed(self.session, &sides, &selection.changes);
        Box::pin(is_closed).await?;
        if report.applied {
            sides.admit_read().await?;
            Box::pin(plan.keep_numbers(&sides)).await?;
        }
        if !selection.is_whole {
            selection
                .find_silent(&mut tx, &sides, &mut plan.causes)
                .await?;
        }
        let is_idle = plan.is_idle;
        let (changes, causes) = match Box::pin(plan.apply(&mut tx, &sides.target.path)).await {
            Err(error) if may_be_outdated(&tx, started, &error).await? => return Ok(None),
            applied => applied?,
        };
        if let Some(expected) = &selection.expected {
            // The commit is guarded by every row that these entries were read from.
            let found = entries::list(&tx, &sides, &selection.changes, &causes, &report.conflicts);
            match Box::pin(found)
                .await
                .and_then(|found| expected.check(&found))
            {
                Err(error) if error.kind() == Kind::Conflict && attempt + 1 < REHEARSALS_MAX => {
                    return Ok(None);
                }
                checked => checked?,
            }
        }
        if !report.applied {
            return Ok(Some(report));
        }
        let outcome = match changes {
            true => Outcome::Changed,
            false if is_idle => Outcome::Idle,
            false => Outcome::Empty,
        };
        Box::pin(self.note(&mut tx, &sides, &selection, &causes, outcome)).await?;
        let Some(committed) = tx.commit(self.options.durability).await? else {
            return Ok(None);
        };
        report.revision = changes.then_some(committed.revision);
        Ok(Some(report))
    }

    async fn plan(
        &self,
        tx: &mut Tx<'r>,
        request: &Merge,
        attempt: usize,
        texts: &mut Texts,
    ) -> Result<(Sides<'r>, Selection, Plan)> {
        let sides = self.sides(tx, attempt).await?;
        let explain = |error| sides.history.explain(error);
        let selection = Box::pin(self.select(tx, &sides, request, attempt)).await;
        let selection = selection.map_err(explain)?;
        let (changes, resolutions) = (&selection.changes, &self.resolutions);
        let plan = Box::pin(Plan::make(
            tx,
            &sides,
            changes,
            &self.options,
            resolutions,
            texts,
        ))
        .await;
        let plan = plan.map_err(explain)?;
        let mut resolutions = resolutions.clone();
        if !selection.is_whole {
            // The rehearsal has checked the resolutions of the other entries.
            let paths: HashSet<&String> = plan.conflicts.iter().map(|it| &it.path).collect();
            resolutions.retain(|path, _| paths.contains(path));
        }
        resolutions::check_current(tx, &resolutions, &plan.conflicts).await?;
        Ok((sides, selection, plan))
    }

    async fn select(
        &self,
        tx: &mut Tx<'r>,
        sides: &Sides<'r>,
        request: &Merge,
        attempt: usize,
    ) -> Result<Selection> {
        if request.reviewed.is_none() && request.only.is_none() {
            return Ok(Selection::unreviewed(sides.changes().await?));
        }
        let rehearsal = Box::pin(Rehearsal::of(self, sides, tx, attempt)).await?;
        if let Some(token) = &request.reviewed {
            rehearsal.check(sides, token).await?;
        }
        Selection::of(sides, rehearsal, request.only.as_deref()).await
    }

    async fn report(&self, tx: &Tx<'_>, sides: &Sides<'_>, plan: &mut Plan) -> Result<MergeReport> {
        let new_readers = Box::pin(new_readers::of(plan, tx, sides)).await?;
        let copied_links = plan.copied_links();
        let mut report = MergeReport {
            fork: sides.fork_path.clone(),
            into: sides.target.path.clone(),
            base: sides.history.base,
            merged: sides.merged,
            revision: None,
            applied: !self.options.dry_run && plan.conflicts.iter().all(|it| it.resolved),
            changes: std::mem::take(&mut plan.changes),
            conflicts: std::mem::take(&mut plan.conflicts),
            backups: std::mem::take(&mut plan.backups).into_iter().collect(),
            copied_links,
            new_readers,
            other_route: Box::pin(sides.has_other_route()).await?,
        };
        report.changes.sort_by(|a, b| a.path.cmp(&b.path));
        if self.is_private {
            report.backups = readable_paths(self.session, report.backups).await?;
        }
        Ok(report)
    }

    /// Records the commit as a merge, in the operation log and in the fork's history of merges.
    async fn note(
        &self,
        tx: &mut Tx<'r>,
        sides: &Sides<'r>,
        selection: &Selection,
        causes: &Causes,
        outcome: Outcome,
    ) -> Result<()> {
        let merger = self.session.caller.actor();
        tx.credit(authors::of(sides, &selection.changes, causes, &merger).await?);
        let taken = (!selection.is_whole).then(|| selection.taken(causes));
        sides.note_merge(tx, outcome, taken).await?;
        if let Some(note) = &self.session.note {
            note.stage(tx);
        }
        Ok(())
    }
}

/// Returns whether a plan may have failed because a directory was moved or removed after `since`.
pub(super) async fn may_be_outdated(tx: &Tx<'_>, since: Revision, error: &Error) -> Result<bool> {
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
