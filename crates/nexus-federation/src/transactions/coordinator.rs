//! Takes the parts of a transaction through their phases.

use std::collections::BTreeMap;

use futures::future::join_all;
use nexus_api::{
    Batch, BatchChanged, BatchStep, Changed, MoveOptions, ONE_TREE, Rename, ZONE_MOUNT, ask,
};
use nexus_dispatch::{Answering, AnyAnswer, AnyRequest, Caller};
use nexus_fs::across_zones::{MAY_RESTART, PREPARED_FOR, Phase, Transfer};
use nexus_fs::{BATCH_STEPS_MAX, Intent};
use nexus_kernel::{Error, Kind, Outcome, Result, Revision};
use nexus_services::task::run_to_completion;
use tokio::time::Instant;

use super::plan::{Carried, Part};
use super::{BatchPart, Destination, TransactionCall};
use crate::mounts::router::Router;
use crate::transport::calls::{Call, decode, not_applied};
use crate::transport::messages::MoveCall;
use crate::transport::sent::Proto;

/// How often a transaction starts, if it fails only because of concurrent changes.
const ATTEMPTS_MAX: usize = 8;

/// The results of each part's steps.
type Results = Vec<Vec<Changed>>;

impl Router {
    /// Serves a `Batch` or a `Rename` whose paths are in several zones. It continues if the caller
    /// leaves, so that no zone is left waiting.
    pub(crate) fn across_zones(&self, caller: &Caller, request: AnyRequest) -> Answering<'static> {
        let (router, caller) = (self.clone(), caller.clone());
        Box::pin(run_to_completion(async move {
            let is_batch = request.get::<Batch>().is_some();
            let (steps, if_match) = if is_batch {
                (request.into_inner::<Batch>().steps, None)
            } else {
                let Rename {
                    from,
                    to,
                    if_match,
                    replace,
                    parents,
                    durability,
                    ..
                } = request.into_inner::<Rename>();
                let options = MoveOptions {
                    replace,
                    parents,
                    durability,
                };
                (vec![BatchStep::Rename { from, to, options }], if_match)
            };
            let mut changes = Box::pin(router.transact(&caller, &steps, if_match)).await?;
            Ok(match is_batch {
                true => AnyAnswer::new(BatchChanged { changes }),
                false => AnyAnswer::new(changes.swap_remove(0)),
            })
        }))
    }

    /// Clients copy and remove upon the fact `zone_mount`, and FUSE also upon `links`. Both are withheld if
    /// the copy would lose a restriction or a denial.
    async fn explain_failure(&self, mut error: Error, in_tree: &[Destination]) -> Error {
        // A file that takes too long to arrive can still be copied.
        if error.fact(MAY_RESTART).is_some() {
            error = error.with(ZONE_MOUNT, true);
        }
        if in_tree.is_empty() || error.fact(ZONE_MOUNT).or(error.fact("links")).is_none() {
            return error;
        }
        for source in in_tree {
            let call = MoveCall::HasBarriers(source.path.clone());
            match self
                .space
                .site()
                .ask_about_moves::<bool>(&source.zone, call)
                .await
            {
                Ok(false) => {}
                Ok(true) => {
                    let why = error.message().split(';').next().unwrap_or_default();
                    return Error::unsupported(format!(
                        "{why}, and a copy would lose restrictions or denials; move it in parts, or \
                         set them at the destination and then copy and remove"
                    ));
                }
                Err(why) => {
                    let message = "cannot check the move for restrictions and denials; try again";
                    return Error::unavailable(message).because(why);
                }
            }
        }
        error.with(ONE_TREE, true)
    }

    async fn transact(
        &self,
        caller: &Caller,
        steps: &[BatchStep],
        if_match: Option<String>,
    ) -> Result<Vec<Changed>> {
        if steps.len() > BATCH_STEPS_MAX {
            return Err(
                Error::limit("a batch can have at most 10000 steps; split it")
                    .with("steps", steps.len()),
            );
        }
        let (begun, mut attempts) = (Instant::now(), 1);
        loop {
            let plan = self
                .plan_parts(caller, steps, if_match.clone())
                .await
                .map_err(not_applied)?;
            let transaction = Transaction {
                router: self,
                caller,
                id: self.space.site().state.random(),
                parts: plan.parts.into_values().collect(),
                has_several_steps: steps.len() > 1,
            };
            // Even if the plan has failed, because `nexus mv` then copies and removes.
            let intents = transaction.ask_hooks(steps).await.map_err(not_applied)?;
            let outcome = transaction
                .run_with_roles(plan.failure, &plan.carried)
                .await;
            match outcome {
                Err(error)
                    if error.fact(MAY_RESTART).is_some()
                        && attempts < ATTEMPTS_MAX
                        && begun.elapsed() < PREPARED_FOR =>
                {
                    attempts += 1;
                }
                Err(error) => return Err(self.explain_failure(error, &plan.in_tree).await),
                Ok(results) => {
                    let mut changes = transaction.in_order(results);
                    transaction.report_grants().await;
                    self.after_transfers(&caller.context, intents);
                    for (position, warning) in plan.warnings {
                        changes[position].warnings.push(warning);
                    }
                    return Ok(changes);
                }
            }
        }
    }
}

/// One attempt to commit a batch.
struct Transaction<'a> {
    router: &'a Router,
    caller: &'a Caller,
    id: String,
    /// In the order of the zones' names.
    parts: Vec<Part>,
    has_several_steps: bool,
}

impl Transaction<'_> {
    /// Lets hooks refuse the moves and copies that the plan has turned into writes.
    async fn ask_hooks(&self, steps: &[BatchStep]) -> Result<Vec<Intent>> {
        let (who, mut intents) = (&self.caller.context, Vec::new());
        let mut asked = None;
        for part in &self.parts {
            for (step, position) in part.steps.iter().zip(&part.positions) {
                let (action, from, to) = match (&steps[*position], step) {
                    (BatchStep::Rename { from, to, .. }, BatchStep::Write { .. }) => {
                        ("rename", from, to)
                    }
                    (BatchStep::Copy { from, to, .. }, BatchStep::Write { .. }) => {
                        ("copy", from, to)
                    }
                    _ => continue,
                };
                // A directory arrives in several steps.
                if asked.replace(*position) == Some(*position) {
                    continue;
                }
                let paths = [from.as_str(), to.as_str()];
                intents.extend(self.router.before_transfer(who, action, paths).await?);
            }
        }
        Ok(intents)
    }

    /// Lets the subzones that may have lost shared files tell their parents. A sweep makes up for a failure.
    async fn report_grants(&self) {
        let site = self.router.space.site();
        for part in &self.parts {
            let mount = part.at.route.first().and_then(|ino| site.state.mount(*ino));
            let removes = part
                .steps
                .iter()
                .any(|it| matches!(it, BatchStep::Remove { .. }));
            let brings_roles = part.moves.iter().flatten().any(|it| it.has_roles);
            if mount.is_some_and(|it| it.is_subzone()) && (removes || brings_roles) {
                drop(site.call::<()>(&part.at.zone, Call::ReportGrants).await);
            }
        }
    }

    async fn run_with_roles(&self, failure: Option<Error>, carried: &[Carried]) -> Result<Results> {
        let site = self.router.space.site();
        if failure.is_some() {
            return Box::pin(self.run(failure)).await;
        }
        for roles in carried {
            roles.store(site, true).await.map_err(not_applied)?;
        }
        let outcome = self.run(None).await;
        for roles in carried {
            match &outcome {
                Ok(_) => roles.finish(site).await.map_err(Error::outcome_unknown)?,
                // Roles that are left on an unused inode number have no effect.
                Err(error) if error.outcome() == Outcome::NotApplied => {
                    _ = roles.store(site, false).await;
                }
                Err(_) => {}
            }
        }
        outcome
    }

    async fn run(&self, failure: Option<Error>) -> Result<Results> {
        let failure = match failure.map(not_applied) {
            Some(error) if self.caller.idempotency.is_none() => return Err(error),
            Some(error) => error,
            None => match self.commit().await? {
                Some(results) => return Ok(results),
                None => Error::conflict(
                    "the change was already applied, but one of its zones no longer has the \
                     result; read the files",
                ),
            },
        };
        let mut results = Vec::new();
        for part in &self.parts {
            match self.send(part, Phase::Replay).await? {
                Some(changes) => results.push(changes),
                None => return Err(failure),
            }
        }
        Ok(results)
    }

    /// Returns `None` if an earlier request with the same idempotency key has committed.
    async fn commit(&self) -> Result<Option<Results>> {
        let (last, others) = self
            .parts
            .split_last()
            .expect("a batch across zones has steps");
        let (id, decider) = (|| self.id.clone(), || last.at.zone.clone());
        let abort = || TransactionCall::Finish {
            id: id(),
            commits: false,
        };
        let mut results = Vec::new();
        for (number, part) in others.iter().enumerate() {
            match self
                .send(
                    part,
                    Phase::Prepare {
                        id: id(),
                        decider: decider(),
                    },
                )
                .await
            {
                Ok(Some(changes)) => results.push(changes),
                unprepared => {
                    self.notify(&others[..=number], &abort).await;
                    return unprepared.map(|_| None).map_err(not_applied);
                }
            }
        }
        let participants = others.iter().map(|part| part.at.zone.clone()).collect();
        match self
            .send(
                last,
                Phase::Decide {
                    id: id(),
                    participants,
                    epoch: last.at.epoch,
                },
            )
            .await
        {
            Ok(Some(changes)) => results.push(changes),
            // Only the deciding zone knows the outcome.
            Err(error)
                if error.outcome() == Outcome::Unknown || error.kind() == Kind::Unavailable =>
            {
                self.notify(others, &|| TransactionCall::Resolve { decider: decider() })
                    .await;
                return Err(error);
            }
            refused => {
                self.notify(others, &abort).await;
                return refused.map(|_| None);
            }
        }
        let applied = self
            .notify(others, &|| TransactionCall::Finish {
                id: id(),
                commits: true,
            })
            .await;
        for (changes, revision) in results.iter_mut().zip(applied) {
            set_revision(changes, revision.ok_or_else(unconfirmed)?);
        }
        Ok(Some(results))
    }

    async fn send(&self, part: &Part, phase: Phase) -> Result<Option<Vec<Changed>>> {
        let mut caller = self.caller.clone();
        caller.context.fences.clone_from(&part.fences);
        let request = BatchPart {
            zone: part.at.zone.clone(),
            batch: Proto(ask!(Batch {
                steps: part.steps.clone()
            })),
            transfers: part.transfers.clone(),
            moves: part.moves.clone(),
            phase,
        };
        match self.router.batch_part(&caller, request).await {
            Ok(answer) => Ok(answer.map(|it| it.changes)),
            Err(error) if self.has_several_steps => Err(with_position(error, &part.positions)),
            Err(error) => Err(error),
        }
    }

    /// Calls the zones of some parts, and returns the revisions that they report. A zone that misses
    /// the call ends its part by itself.
    async fn notify(
        &self,
        parts: &[Part],
        call: &(dyn Fn() -> TransactionCall + Sync),
    ) -> Vec<Option<Revision>> {
        let mut calls = Vec::new();
        for part in parts {
            calls.push(self.call(&part.at.zone, call()));
        }
        join_all(calls).await
    }

    async fn call(&self, zone: &str, call: TransactionCall) -> Option<Revision> {
        let site = self.router.space.site();
        let reply: Result<Option<u64>> = match zone == site.state.name {
            true => site.execute_transaction_call(call).await.and_then(decode),
            false => site.call(zone, Call::Transaction(call)).await,
        };
        if let Err(error) = &reply {
            tracing::debug!(
                ?error,
                zone,
                "cannot end a zone's part of a change across zones"
            );
        }
        reply.ok()?.map(Revision)
    }

    /// Returns the results in the order of the caller's steps. A move has the result of its destination.
    fn in_order(&self, results: Results) -> Vec<Changed> {
        let mut ordered = BTreeMap::new();
        for (part, changes) in self.parts.iter().zip(results) {
            for ((position, transfer), changed) in
                part.positions.iter().zip(&part.transfers).zip(changes)
            {
                if !matches!(transfer, Some(Transfer::Leaves { .. })) {
                    ordered.entry(*position).or_insert(changed);
                }
            }
        }
        ordered.into_values().collect()
    }
}

/// Completes the results of a prepared part.
fn set_revision(changes: &mut [Changed], revision: Revision) {
    for changed in changes {
        changed.revision = revision;
        if let Some(stat) = changed
            .stat
            .as_mut()
            .filter(|stat| stat.revision == Revision::ZERO)
        {
            stat.revision = revision;
        }
    }
}

/// Makes the fact `step` count in the caller's batch.
fn with_position(mut error: Error, positions: &[usize]) -> Error {
    if let [only] = positions {
        return error.with("step", only);
    }
    for (_, step) in error.context_mut().filter(|(name, _)| *name == "step") {
        if let Some(position) = step
            .parse()
            .ok()
            .and_then(|number: usize| positions.get(number))
        {
            *step = position.to_string();
        }
    }
    error
}

fn unconfirmed() -> Error {
    Error::unavailable(
        "the change is committed in all its zones, but one of them has not reported its revision; \
         repeat the request only with the same idempotency key",
    )
    .with("committed", true)
    .outcome_unknown()
}
