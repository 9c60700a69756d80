//! Makes sure that a decision which has changed files gets its verdict, even if a node fails.
//!
//! The decision is stored as pending before the merge or the reset, and the verdict replaces it. Whoever finds
//! one left over finishes it: an acceptance if any zone has merged since, and a rejection in any case.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use futures::future::BoxFuture;
use nexus_api::proposal_paths::fork_path;
use nexus_api::{Merge, MergeReport, ProposalVerdict};
use nexus_kernel::{Error, Kind, Outcome, Result};
use nexus_service_api::Context;
use nexus_services::task::run_to_completion;
use tokio::sync::{OwnedMutexGuard, OwnedRwLockWriteGuard};

use super::review::{ChangedPath, Decision, Pending};
use super::survey::Survey;
use crate::site::Site;
use crate::transport::calls::{Call, not_applied};
use crate::transport::messages::ForkCall;

impl Site {
    /// [Holds](Self::hold_proposal) a proposal, after finishing a decision that was interrupted.
    pub(super) async fn hold_recovered(&self, id: &str) -> Result<OwnedMutexGuard<()>> {
        let turn = self.hold_proposal(id).await;
        if self.pending_decision(id).is_none() {
            return Ok(turn);
        }
        let (site, id) = (self.clone(), id.to_owned());
        let finishing = async move { site.finish_decision(&id).await.map(|()| turn) };
        run_to_completion(finishing).await.map_err(not_applied)
    }

    /// Lets a read see the verdict of a decision that has begun. The read goes on if that fails.
    pub(super) async fn recover_decision(&self, id: &str) {
        if self.pending_decision(id).is_some()
            && let Err(error) = self.hold_recovered(id).await
        {
            self.warn_of_pending(id, &error);
        }
    }

    pub(super) fn warn_of_pending(&self, id: &str, error: &Error) {
        tracing::warn!(zone = self.state.name, id, %error, "cannot finish the decision on a proposal; will retry");
    }

    fn pending_decision(&self, id: &str) -> Option<Pending> {
        let proposals = &self.state.proposals;
        if self.state.is_read_only || proposals.records.get(id).is_none() {
            return None;
        }
        proposals.reviews.get(id)?.pending.clone()
    }

    fn finish_decision<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let Some(pending) = self.pending_decision(id) else {
                return Ok(());
            };
            if pending.decision.verdict != ProposalVerdict::Rejected {
                return Box::pin(self.finish_acceptance(id, pending)).await;
            }
            let (paused, system) = (self.pause_author(id).await?, Context::system());
            Box::pin(self.carry_out_rejection(&system, id, pending.decision, paused)).await?;
            Ok(())
        })
    }

    /// Stores an acceptance as pending, and merges. If the merge is applied, the caller stores the verdict.
    pub(super) async fn carry_out_acceptance(
        &self,
        who: &Context,
        id: &str,
        decision: Decision,
        merge: Merge,
    ) -> Result<MergeReport> {
        let merges = self.last_merges(&merge.fork).await.map_err(not_applied)?;
        let pending = Some(Pending { decision, merges });
        self.store_pending(id, pending).await.map_err(not_applied)?;
        let reviewer = Self::entering(who, id);
        let merged = Box::pin(self.merge_with_subzones(&reviewer, merge, true)).await;
        let is_refused = match &merged {
            Ok(report) if report.applied => return merged,
            Ok(_) => true,
            Err(error) => error.outcome() == Outcome::NotApplied,
        };
        let mut finished = self.finish_decision(id).await;
        if is_refused && finished.is_ok() && self.pending_decision(id).is_some() {
            finished = self.store_pending(id, None).await;
        }
        if let Err(error) = finished {
            self.warn_of_pending(id, &error);
        }
        merged
    }

    /// Stores the verdict if any zone has merged. Otherwise the acceptance stays pending until the next
    /// decision, because a subzone may still be working on its part.
    async fn finish_acceptance(&self, id: &str, pending: Pending) -> Result<()> {
        let (fork, system) = (fork_path(id), Context::system());
        let mut merges = self.last_merges(&fork).await?;
        merges.retain(|path, commit| pending.merges.get(path).is_none_or(|old| *old < *commit));
        if merges.is_empty() {
            return Ok(());
        }
        self.follow_proposal(id).await;
        let left = match Box::pin(self.survey(&system, id)).await {
            // The author has added more than a merge can take, which must not block a rejection.
            Err(error) if error.kind() == Kind::LimitExceeded => Survey {
                hidden: 1,
                ..Survey::default()
            },
            left => left?,
        };
        let mut decision = pending.decision;
        let mut paths = std::mem::take(&mut decision.paths);
        decision.revision = merges.get(&fork).copied();
        // This zone merges last.
        if decision.revision.is_none() || decision.verdict == ProposalVerdict::PartlyAccepted {
            decision.verdict = ProposalVerdict::PartlyAccepted;
            decision.files = decision.files.saturating_sub(left.files);
            let waiting: HashSet<&ChangedPath> = left.paths.iter().collect();
            // An event without paths would reach no subscriber.
            if paths.iter().any(|it| !waiting.contains(it)) {
                paths.retain(|it| !waiting.contains(it));
            }
        }
        let decision = Box::pin(self.store_verdict(&system, id, decision, paths, &left)).await?;
        if decision.is_final() {
            self.forget_writers(id).await;
        }
        Ok(())
    }

    /// Drops a proposal's changes and stores the verdict. Until then the reset may be repeated, so the author
    /// must not add changes.
    pub(super) async fn carry_out_rejection(
        &self,
        who: &Context,
        id: &str,
        decision: Decision,
        paused: OwnedRwLockWriteGuard<()>,
    ) -> Result<Decision> {
        let rejected = Box::pin(self.reset_and_store(who, id, decision)).await;
        if rejected.is_err() {
            // The author's next request opens the proposal again, which finishes the rejection first.
            self.state.proposals.live(id).retire(Duration::ZERO);
        }
        drop(paused);
        let decision = rejected?;
        self.forget_writers(id).await;
        Ok(decision)
    }

    async fn reset_and_store(
        &self,
        who: &Context,
        id: &str,
        mut decision: Decision,
    ) -> Result<Decision> {
        let stored = self.pending_decision(id).map(|it| it.decision.verdict);
        if stored != Some(ProposalVerdict::Rejected) {
            let pending = Pending {
                decision: decision.clone(),
                merges: BTreeMap::new(),
            };
            self.store_pending(id, Some(pending)).await?;
        }
        let unfinished = |error: Error| {
            let hint = "the proposal was rejected, and the node finishes that as soon as it can";
            error.with("hint", hint).outcome_unknown()
        };
        let reset = Box::pin(self.reset_proposal(id)).await;
        reset.map_err(unfinished)?;
        let (paths, left) = (std::mem::take(&mut decision.paths), Survey::default());
        let stored = Box::pin(self.store_verdict(who, id, decision, paths, &left)).await;
        stored.map_err(unfinished)
    }

    /// Returns the last commit that has merged changes of a fork, and of each of its subforks, by path.
    pub(crate) async fn last_merges(&self, path: &str) -> Result<BTreeMap<String, u64>> {
        let mut merges = BTreeMap::new();
        let Some(top) = self.top_of_fork(path).await? else {
            return Ok(merges);
        };
        let files = self.state.files(&Context::system());
        if let Some(commit) = files.last_merge_into_origin(top).await? {
            merges.insert(path.to_owned(), commit);
        }
        for point in files.mounts_to_fork(path).await? {
            if let Some((zone, id)) = self.subfork_on(point.ino) {
                let call = Call::Fork(ForkCall::LastMerges(id));
                let there = self.try_call::<BTreeMap<String, u64>>(&zone, call).await?;
                merges.extend(there.unwrap_or_default());
            }
        }
        Ok(merges)
    }
}
