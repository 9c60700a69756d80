//! Accepts, rejects and sends back proposals. One reviewer decides a proposal at a time, and a decision
//! that has begun is finished even if its caller disconnects.

use std::collections::BTreeSet;

use nexus_api::proposal_paths::fork_path;
use nexus_api::{
    AcceptProposal, DecidedProposal, Merge, MergeReport, Proposal, ProposalState, ProposalVerdict,
    RejectProposal, ReturnProposal, ask,
};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_services::task::run_to_completion;
use tokio::sync::OwnedMutexGuard;

use super::git_refs;
use super::review::{ChangedPath, Decision};
use super::reviewing::merge_warnings;
use super::survey::Survey;
use crate::site::Site;

const COMMENT_BYTES_MAX: usize = 4_000;

fn checked_comment(comment: Option<String>) -> Result<Option<String>> {
    match comment.filter(|text| !text.trim().is_empty()) {
        Some(text) if text.len() > COMMENT_BYTES_MAX => Err(Error::limit(
            "a comment has at most 4,000 bytes; shorten it",
        )),
        comment => Ok(comment),
    }
}

/// Returns the paths that a merge has changed or resolved, and the number of its entries.
fn merged_paths(report: MergeReport) -> (Vec<ChangedPath>, u64) {
    let (mut paths, mut entries) = (Vec::new(), BTreeSet::new());
    for change in report.changes {
        // The report does not say whether these are directories.
        let is_tree = change.old_path.is_some() || change.kind == "removed";
        entries.insert(change.path.clone());
        let both = change.old_path.into_iter().chain([change.path]);
        paths.extend(both.map(|path| (path, is_tree)));
    }
    for conflict in report.conflicts.into_iter().filter(|it| it.resolved) {
        entries.insert(conflict.path.clone());
        paths.push((conflict.path, false));
    }
    (paths, entries.len() as u64)
}

#[compile_once]
impl Site {
    /// Merges the reviewed changes of a proposal into the shared tree, with the caller's rights.
    ///
    /// # Errors
    ///
    /// `Conflict` if the result is not the reviewed one or has open conflicts, and `PermissionDenied`
    /// unless the caller is a person who may make the changes.
    pub async fn accept_proposal(
        &self,
        who: Context,
        it: AcceptProposal,
    ) -> Result<DecidedProposal> {
        let site = self.clone();
        run_to_completion(async move { site.accept_changes(&who, it).await }).await
    }

    /// Drops the changes of a proposal.
    ///
    /// # Errors
    ///
    /// `Conflict` if the proposal has another version, and `PermissionDenied` unless the caller is a
    /// person who may make all its changes.
    pub async fn reject_proposal(
        &self,
        who: Context,
        it: RejectProposal,
    ) -> Result<DecidedProposal> {
        let site = self.clone();
        run_to_completion(async move { site.drop_changes(&who, it).await }).await
    }

    /// Sends a proposal back to its author with a comment.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` without a comment, and `NotFound` unless the proposal waits for the caller.
    pub async fn return_proposal(
        &self,
        who: Context,
        it: ReturnProposal,
    ) -> Result<DecidedProposal> {
        let comment = checked_comment(Some(it.comment))?;
        if comment.is_none() {
            return Err(Error::invalid(
                "the comment is empty; say what the author should change",
            ));
        }
        let _turn = self.take_turn(&who, &it.id).await?;
        let seen = self.to_decide(&who, &it.id).await?;
        let paths = self.with_hidden(&it.id, &seen).await?.paths;
        let decision = self.decision(&who, ProposalVerdict::Returned, comment, seen.files);
        self.conclude(&who, &it.id, decision, paths).await
    }

    async fn take_turn(&self, who: &Context, id: &str) -> Result<OwnedMutexGuard<()>> {
        self.check_reviewer(who)?;
        // An id that names no open proposal must not occupy memory.
        if self.state.proposals.records.get(id).is_none() {
            self.to_decide(who, id).await?;
        }
        self.hold_recovered(id).await
    }

    async fn accept_changes(
        &self,
        who: &Context,
        mut it: AcceptProposal,
    ) -> Result<DecidedProposal> {
        let (id, is_whole) = (&it.id.clone(), it.only.is_none());
        let comment = checked_comment(it.comment.take())?;
        if it.only.as_ref().is_some_and(Vec::is_empty) {
            return Err(Error::invalid(
                "`only` is empty; name the changes to accept",
            ));
        }
        let _turn = self.take_turn(who, id).await?;
        let seen = self.to_decide(who, id).await?;
        let conflicts = seen.in_conflict;
        self.check_warning_was_shown(who, &mut it).await?;
        let contested = Box::pin(self.contested_refs(who, id, &conflicts)).await?;
        git_refs::check_can_keep(&contested, &conflicts, &it)?;
        let repacked = Box::pin(self.repack_warnings(who, &conflicts)).await?;
        let merge =
            ask!(Merge { fork: fork_path(id), ..it.{reviewed, only, strategy, resolutions} });
        let verdict = match is_whole {
            true => ProposalVerdict::Accepted,
            false => ProposalVerdict::PartlyAccepted,
        };
        let pending = Decision {
            paths: seen.paths,
            ..self.decision(who, verdict, comment.clone(), seen.files + seen.hidden)
        };
        let report = Box::pin(self.carry_out_acceptance(who, id, pending, merge)).await?;
        if !report.applied {
            let open = report.conflicts.iter().find(|conflict| !conflict.resolved);
            return Err(Error::conflict(
                "the proposal conflicts with the changes of others; choose a strategy and review \
                 it again, accept its other files, or send it back",
            )
            .with("path", open.map_or("/", |conflict| conflict.path.as_str())));
        }
        let kept = Box::pin(self.keep_displaced(who, &contested, &report)).await;
        self.follow_proposal(id).await;
        let revision = report.revision.map(|revision| revision.0);
        let of_merge = merge_warnings(&report.new_readers, &report.copied_links);
        let (paths, files) = merged_paths(report);
        let decision = Decision {
            revision,
            ..self.decision(who, verdict, comment, files)
        };
        let concluded = self.conclude(who, id, decision, paths).await;
        let mut decided = concluded.map_err(Error::outcome_unknown)?;
        decided.proposal.warnings.extend(repacked);
        decided.proposal.warnings.extend(kept);
        decided.proposal.warnings.extend(of_merge);
        Ok(decided)
    }

    async fn drop_changes(&self, who: &Context, it: RejectProposal) -> Result<DecidedProposal> {
        let (id, comment) = (&it.id, checked_comment(it.comment)?);
        let _turn = self.take_turn(who, id).await?;
        // Somebody who may not reject the proposal must not hold up its author.
        self.to_reject(who, id, &it.version).await?;
        let paused = self.pause_author(id).await?;
        let survey = self.to_reject(who, id, &it.version).await?;
        let revision = Some(self.state.files(&Context::system()).revision().await?.0);
        let decision = Decision {
            revision,
            paths: survey.paths,
            ..self.decision(who, ProposalVerdict::Rejected, comment, survey.files)
        };
        let decision = Box::pin(self.carry_out_rejection(who, id, decision, paused)).await?;
        let left = self.survey(who, id).await.map_err(Error::outcome_unknown)?;
        let proposal = self.describe_proposal(who, id, &left).await;
        Ok(DecidedProposal {
            proposal: proposal.map_err(Error::outcome_unknown)?,
            decision: decision.to_api(),
        })
    }

    /// Returns what a rejection would drop, if the caller has seen all of it and could accept it.
    async fn to_reject(&self, who: &Context, id: &str, version: &str) -> Result<Survey> {
        let takes_any = version == Proposal::ANY_VERSION;
        let survey = match self.to_decide(who, id).await {
            Err(error) if takes_any && error.kind() == Kind::LimitExceeded => {
                let may_drop = self.answers_for(who, id).await;
                return may_drop.then(Survey::default).ok_or(error);
            }
            survey => survey?,
        };
        if survey.hidden > 0 || self.first_path(who, &survey, false).await?.is_some() {
            return Err(Error::denied(
                "the proposal has changes that you may not make, so you cannot drop them; send it \
                 back, or ask somebody who may make all of them",
            ));
        }
        if !takes_any && version != survey.version {
            return Err(Error::conflict(
                "nothing was rejected, because the proposal has changed since you saw it; review it \
                 again",
            ));
        }
        Ok(survey)
    }

    fn decision(
        &self,
        who: &Context,
        verdict: ProposalVerdict,
        comment: Option<String>,
        files: u64,
    ) -> Decision {
        Decision {
            verdict,
            by: who.principal.actor(),
            time: self.state.clock.now().0,
            comment,
            paths: Vec::new(),
            files,
            revision: None,
        }
    }

    /// Records a decision about these paths, and returns it with what it has left of the proposal.
    async fn conclude(
        &self,
        who: &Context,
        id: &str,
        decision: Decision,
        paths: Vec<ChangedPath>,
    ) -> Result<DecidedProposal> {
        let left = self.survey(who, id).await?;
        let all = self.with_hidden(id, &left).await?;
        let decision = Box::pin(self.store_verdict(who, id, decision, paths, &all)).await?;
        if decision.is_final() {
            self.forget_writers(id).await;
        }
        Ok(DecidedProposal {
            proposal: self.describe_proposal(who, id, &left).await?,
            decision: decision.to_api(),
        })
    }

    /// Stores a decision with its event in place of the pending one. `left` has all changes that still wait.
    pub(super) async fn store_verdict(
        &self,
        who: &Context,
        id: &str,
        mut decision: Decision,
        paths: Vec<ChangedPath>,
        left: &Survey,
    ) -> Result<Decision> {
        if decision.verdict == ProposalVerdict::PartlyAccepted && left.is_empty() {
            decision.verdict = ProposalVerdict::Accepted;
        }
        let mut review = self.next_review(id, paths).await?;
        // What the author has written since a final decision is announced as a new proposal.
        let state = match (decision.verdict, review.event.state) {
            _ if decision.is_final() => ProposalState::Empty,
            (ProposalVerdict::Returned, _) => ProposalState::Returned,
            (_, ProposalState::Empty) => ProposalState::Open,
            (_, state) => state,
        };
        if !decision.is_final() {
            review.version.clone_from(&left.version);
        }
        review.enter(state, decision.time);
        review.decide(decision.clone());
        self.store_review(who, id, review).await?;
        Ok(decision)
    }
}
