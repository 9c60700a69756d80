//! The history collector, which scans history one step at a time and removes what the retention
//! policies allow.

use nexus_macros::compile_once;
use nexus_tree::Compiled;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use nexus_api::CompactReport;
use nexus_kernel::{
    Commit, Durability, Error, Freshness, Guard, Kind, Op, Result, Revision, Timestamp, Txn, Value,
};
use nexus_service_api::Context;
use prost::Message;

use super::agents::Pasts;
use super::clock::SlowClock;
use super::contents::{Blobs, Release, Released};
use super::places::PathResolver;
use super::plan::Plan;
use super::step::{Pass, Step};
use crate::files::uploads::remove_expired;
use crate::keys;
use crate::records;
use crate::session::Session;
use crate::shared::Shared;
use crate::tx::unchanged;

/// The maximum number of contents that a dry run holds in memory to work out which blobs would be
/// deleted.
const RELEASED_MAX: usize = 1_000_000;

/// The result of a collection and, for a dry run, the blobs that would lose their last reference.
pub(crate) struct Compacted {
    pub report: CompactReport,
    pub blobs: Blobs,
}

/// The progress of a pass. Each step's transaction compares and swaps this row.
#[derive(Clone, PartialEq, Message)]
struct Progress {
    /// The row key at which the next step starts. It is empty before the first step.
    #[prost(bytes = "bytes", tag = "1")]
    cursor: Bytes,
}

/// Collects history periodically for as long as the zone is served. An interrupted pass is resumed.
pub(crate) async fn run(zone: Arc<Shared>) {
    let mut clock = SlowClock::begin(&zone);
    loop {
        tokio::time::sleep(zone.config.retention_every).await;
        if let Err(error) = collect(&zone, clock.now(&zone)).await {
            tracing::warn!(
                ?error,
                "failed to collect history or expired uploads; the collection will be \
                 retried"
            );
        }
    }
}

/// Runs one background collection immediately.
pub(crate) async fn run_once(zone: &Arc<Shared>) -> Result<()> {
    collect(zone, SlowClock::begin(zone).now(zone)).await
}

/// Collects history and removes expired uploads and old tasks. Each step runs even if another
/// fails.
async fn collect(zone: &Arc<Shared>, now: Timestamp) -> Result<()> {
    let session = Session::new(zone, Context::system());
    let history = session
        .collect_history(now, CollectionMode::InBackground)
        .await;
    if history.as_ref().is_ok_and(|it| it.report.rows > 0) {
        zone.content.candidates.wake.notify_one();
    }
    let uploads = remove_expired(zone).await;
    history.and(uploads).and(session.purge_queues(now).await)
}

/// The mode in which a collection runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CollectionMode {
    /// Pauses between steps, and resumes an interrupted pass.
    InBackground,
    /// Starts from the beginning and runs without pauses.
    Now,
    /// Only reports what would be removed.
    DryRun,
}

#[compile_once]
impl Session {
    /// Removes all history that the zone's retention policies allow to be deleted as of `now`. A
    /// dry run only reports what would be removed. This is safe to call while other callers read
    /// and write.
    ///
    /// # Errors
    ///
    /// Returns `PermissionDenied` if the caller is not an administrator, `LimitExceeded` if a dry
    /// run would release more than a million contents, or any error from the stores. History
    /// removed before an error stays removed, and the next collection removes the rest.
    pub async fn compact(&self, now: Timestamp, dry_run: bool) -> Result<CompactReport> {
        self.caller.administer().await?;
        let mode = if dry_run {
            CollectionMode::DryRun
        } else {
            CollectionMode::Now
        };
        Ok(self.collect_history(now, mode).await?.report)
    }

    pub(crate) fn collect_history<'a>(
        &'a self,
        now: Timestamp,
        mode: CollectionMode,
    ) -> Compiled<'a, Compacted> {
        Box::pin(async move {
            let zone = &self.zone;
            let _turn = zone.retention.collecting.write().await;
            let dry_run = mode == CollectionMode::DryRun;
            let expired = self.expire_snapshots(now, dry_run).await?;
            let mut report = CompactReport {
                snapshots: expired.len() as u64,
                dry_run,
                ..CompactReport::default()
            };
            // Read the progress row before the policies, so that no policy change goes unnoticed.
            let progress = zone.progress().await?;
            let mut pass = Pass {
                zone,
                plan: Plan::make(zone, now).await?,
                now,
                places: PathResolver::default(),
                pasts: Pasts::default(),
                left_out: if dry_run { expired } else { BTreeSet::new() },
                sources: None,
                hidden_until: None,
                dry_run,
            };
            let released = self.run_steps(&mut pass, progress, mode, &mut report);
            let released = released.await?;
            report.oldest_readable = pass.plan.floor;
            let blobs = released.blobs(zone).await?;
            Ok(Compacted { report, blobs })
        })
    }

    /// Runs the steps of a pass. In a dry run, returns the contents that would be released.
    async fn run_steps(
        &self,
        pass: &mut Pass<'_>,
        mut progress: ProgressRow,
        mode: CollectionMode,
        report: &mut CompactReport,
    ) -> Result<Released> {
        let zone = &self.zone;
        let mut cursor = match mode {
            CollectionMode::InBackground => progress.cursor()?,
            CollectionMode::Now | CollectionMode::DryRun => Bytes::new(),
        };
        let mut released = Released::default();
        while !pass.plan.is_idle() {
            self.caller.check_may_continue()?;
            let turn = match mode {
                CollectionMode::InBackground => zone.turn().await,
                CollectionMode::Now | CollectionMode::DryRun => None,
            };
            if mode != CollectionMode::DryRun
                && !zone.raise_floor(pass.plan.floor, &mut progress).await?
            {
                pass.reload_progress(&mut progress).await?;
                continue;
            }
            let (step, next) = pass.step(&cursor).await?;
            let (rows, versions) = (step.rows, step.versions);
            let end = next.is_none();
            let next = next.unwrap_or_default();
            if mode == CollectionMode::DryRun {
                released.add(step.released);
                check_released(&released)?;
            } else if !zone.take(step, &next, &mut progress).await? {
                pass.reload_progress(&mut progress).await?;
                continue;
            }
            report.rows += rows;
            report.versions += versions;
            if end {
                break;
            }
            cursor = next;
            if mode == CollectionMode::InBackground && turn.is_none() {
                tokio::time::sleep(zone.config.retention_pause).await;
            }
        }
        Ok(released)
    }

    /// Deletes the expired snapshots, unless this is a dry run, and returns the keys of their pins.
    async fn expire_snapshots(&self, now: Timestamp, dry_run: bool) -> Result<BTreeSet<Bytes>> {
        let system = Session::new(&self.zone, Context::system());
        let mut expired = BTreeSet::new();
        for (name, revision) in system.expired_snapshots(now).await? {
            let deleted = match dry_run {
                true => Ok(()),
                false => system.expire_snapshot(&name, now).await,
            };
            match deleted {
                Ok(()) => _ = expired.insert(keys::pin(revision, "")),
                // Another caller has deleted the snapshot or changed its expiry time.
                Err(error) if matches!(error.kind(), Kind::NotFound | Kind::Conflict) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(expired)
    }
}

fn check_released(released: &Released) -> Result<()> {
    if released.len() <= RELEASED_MAX {
        return Ok(());
    }
    Err(Error::limit(
        "too many contents would be released for a dry run to report; collect without a \
             dry run",
    )
    .with("contents_max", RELEASED_MAX))
}

/// The progress row as it was last read or written.
struct ProgressRow(Option<Value>);

impl ProgressRow {
    fn cursor(&self) -> Result<Bytes> {
        let Some(row) = &self.0 else {
            return Ok(Bytes::new());
        };
        let progress: Progress = records::decode(row.bytes.clone())?;
        Ok(progress.cursor)
    }

    fn revision(&self) -> Option<Revision> {
        self.0.as_ref().map(|row| row.revision)
    }

    fn bytes(&self) -> Bytes {
        self.0
            .as_ref()
            .map_or_else(Bytes::new, |row| row.bytes.clone())
    }

    fn guard(&self, key: Bytes) -> Guard {
        unchanged(key, self.0.as_ref().map(|row| row.revision))
    }
}

impl Pass<'_> {
    /// Reloads the progress row after a lost race. If the row has changed, a policy may have
    /// changed too, so the plan is rebuilt.
    async fn reload_progress(&mut self, progress: &mut ProgressRow) -> Result<()> {
        let found = self.zone.progress().await?;
        if found.revision() != progress.revision() {
            self.plan = Plan::make(self.zone, self.now).await?;
        }
        *progress = found;
        Ok(())
    }
}

impl Shared {
    async fn progress(&self) -> Result<ProgressRow> {
        let row = self
            .metastore
            .get(keys::COLLECTING, Freshness::Linearizable)
            .await?;
        Ok(ProgressRow(row))
    }

    /// Raises the oldest readable revision, which must happen before older history is deleted.
    /// Returns `false` if the policies may have changed since the plan was built.
    async fn raise_floor(&self, floor: Revision, progress: &mut ProgressRow) -> Result<bool> {
        if floor <= self.floor.get() {
            return Ok(true);
        }
        let value = Bytes::copy_from_slice(&floor.0.to_be_bytes());
        let raise = Op::Max(Bytes::from_static(keys::COMPACTED), value);
        let txn = Txn {
            ops: vec![raise],
            durability: Durability::Relaxed,
            ..Txn::default()
        };
        let raised = self
            .commit_with_progress(progress, progress.bytes(), txn)
            .await?;
        if raised {
            self.floor.raise(floor);
        }
        Ok(raised)
    }

    /// Commits a step. Returns `false` if a guard failed.
    async fn take(&self, step: Step, next: &Bytes, progress: &mut ProgressRow) -> Result<bool> {
        let at_rest = next.is_empty() && progress.cursor()?.is_empty();
        if step.ops.is_empty() && (at_rest || !next.is_empty()) {
            return Ok(true);
        }
        let Release {
            guards,
            ops,
            locked: _locked,
        } = step.released.into_release(self).await?;
        let mut txn = Txn {
            guards: [guards, step.guards].concat(),
            ops: step.ops,
            durability: Durability::Relaxed,
            ..Txn::default()
        };
        let _lowered = self.content.candidates.lowered_by(&ops);
        txn.ops.extend(ops);
        let value = records::encode(&Progress {
            cursor: next.clone(),
        });
        let taken = self.commit_with_progress(progress, value, txn).await?;
        if taken {
            self.retention
                .collected
                .fetch_add(step.rows, Ordering::Relaxed);
        }
        Ok(taken)
    }

    /// Commits `txn` and rewrites the progress row, provided that the row has not changed since it
    /// was read.
    async fn commit_with_progress(
        &self,
        progress: &mut ProgressRow,
        value: Bytes,
        mut txn: Txn,
    ) -> Result<bool> {
        let key = Bytes::from_static(keys::COLLECTING);
        txn.guards.push(progress.guard(key.clone()));
        txn.ops.push(Op::Put(key, value.clone()));
        // A full metastore reserves its last space for commits that delete more than they write.
        // Pad the commit with deletions so that the pass can still record its progress and finish.
        let deletions = txn
            .ops
            .iter()
            .filter(|op| matches!(op, Op::Delete(_)))
            .count();
        let lacking = (txn.ops.len() + 1).saturating_sub(2 * deletions);
        let room = || Op::Delete(Bytes::from_static(keys::ROOM));
        txn.ops.extend(std::iter::repeat_with(room).take(lacking));
        let commit = self.metastore.commit(txn).await?;
        if let Commit::Applied(revision) = commit {
            progress.0 = Some(Value {
                bytes: value,
                revision,
            });
        }
        Ok(matches!(commit, Commit::Applied(_)))
    }
}
