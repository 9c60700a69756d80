//! The row that holds the state of a proposal's review, and its last decisions.

use std::collections::BTreeMap;

use nexus_api::path::is_within;
use nexus_api::{ProposalDecision, ProposalState, ProposalVerdict};
use nexus_kernel::{Revision, Timestamp};
use nexus_service_api::Service;
use nexus_service_api::reviews::{ProposalEvent, REVIEWS};
use nexus_services::register::Registered;
use serde::{Deserialize, Serialize};

const DECISIONS_MAX: usize = 5;

/// A changed path, and whether everything below it may change too.
pub(super) type ChangedPath = (String, bool);

/// The review of a proposal. Its row is named by the proposal's id.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Review {
    /// When the proposal entered the state of `event`, in nanoseconds.
    pub since: i64,
    /// The version that was announced or sent back. It is empty if no change was left.
    pub version: String,
    /// The last decisions, newest first.
    pub decisions: Vec<Decision>,
    pub event: ProposalEvent,
    #[serde(default)]
    pub pending: Option<Pending>,
    /// Whether the commit changed only `pending`, so that `event` must not be sent again.
    #[serde(default)]
    pub is_silent: bool,
}

/// An acceptance or a rejection that has begun, and has no verdict yet.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Pending {
    /// Its `paths` and `files` cover all the changes that were waiting.
    pub decision: Decision,
    /// For an acceptance, the last commit that had merged each fork or subfork before it, by path.
    pub merges: BTreeMap<String, u64>,
}

impl Registered for Review {
    const SERVICE: Service = REVIEWS;
    const NOUN: &'static str = "review";
    const BYTES_MAX: usize = 256 << 10;
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Decision {
    pub verdict: ProposalVerdict,
    pub by: String,
    pub time: i64,
    pub comment: Option<String>,
    /// The paths that the comment concerns, so that their erasure finds it.
    #[serde(default)]
    pub paths: Vec<ChangedPath>,
    pub files: u64,
    pub revision: Option<u64>,
}

impl Decision {
    /// Returns whether the decision left no change in the proposal.
    pub(super) fn is_final(&self) -> bool {
        matches!(
            self.verdict,
            ProposalVerdict::Accepted | ProposalVerdict::Rejected
        )
    }

    pub(super) fn to_api(&self) -> ProposalDecision {
        ProposalDecision {
            verdict: self.verdict,
            by: self.by.clone(),
            time: Timestamp(self.time),
            comment: self.comment.clone(),
            files: self.files,
            revision: self.revision.map(Revision),
        }
    }
}

impl Review {
    pub(super) fn enter(&mut self, state: ProposalState, now: i64) {
        if self.event.state != state {
            (self.event.state, self.since) = (state, now);
        }
    }

    pub(super) fn decide(&mut self, mut decision: Decision) {
        if decision.comment.is_some() {
            let paths = self.event.paths.iter();
            decision.paths = paths.map(|it| (it.path.clone(), it.is_tree)).collect();
        }
        self.event.decision = Some((decision.by.clone(), decision.verdict));
        self.pending = None;
        self.decisions.truncate(DECISIONS_MAX - 1);
        self.decisions.insert(0, decision);
    }

    /// Returns the review without its texts about the erased paths, if it concerns one of them.
    pub(super) fn without(&self, erased: &[&str]) -> Option<Self> {
        let is_erased = |path: &str, is_tree: bool| {
            let mut tops = erased.iter();
            tops.any(|top| is_within(path, top) || is_tree && is_within(top, path))
        };
        let mut paths = self.event.paths.iter().chain(&self.event.announced);
        let mut is_concerned = paths.any(|it| is_erased(&it.path, it.is_tree));
        let mut review = self.clone();
        let pending = review.pending.iter_mut().map(|it| &mut it.decision);
        for decision in review.decisions.iter_mut().chain(pending) {
            if decision.paths.iter().any(|it| is_erased(&it.0, it.1)) {
                (decision.comment, decision.paths) = (None, Vec::new());
                is_concerned = true;
            }
        }
        // An event without paths reaches no subscriber, so storing the row repeats none.
        review.event.paths.clear();
        review.event.announced.clear();
        review.event.title = None;
        is_concerned.then_some(review)
    }
}
