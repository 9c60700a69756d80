//! Stores the state of each proposal's review, together with the event that led to it.
//!
//! These rows outlive the forks of proposals, so that an author can read a verdict later.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use nexus_api::path::{is_within, parent};
use nexus_api::{EraseReport, ProposalDecision, ProposalState, ProposalVerdict, StatPath, ask};
use nexus_kernel::{Kind, Result, Revision, Timestamp};
use nexus_service_api::reviews::{ProposalEvent, ProposedPath, REVIEWS};
use nexus_service_api::{Context, Service};
use nexus_services::register::Registered;
use serde::{Deserialize, Serialize};

use super::survey::ChangedPath;
use crate::mounts::router::Router;
use crate::site::Site;

const DECISIONS_MAX: usize = 5;
/// The paths of an event are shortened to their directories until they have at most this many bytes.
const PATHS_BYTES_MAX: usize = 6 << 10;
/// What a path counts beyond its own length.
const PATH_BYTES: usize = 16;
/// The number of rows that are kept for the proposals that were closed last.
const CLOSED_MAX: usize = 1_000;
/// The number of older ones that one commit removes.
const REMOVED_MAX: usize = 16;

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
        self.decisions.truncate(DECISIONS_MAX - 1);
        self.decisions.insert(0, decision);
    }

    /// Returns the review without its texts about the erased paths, if it concerns one of them.
    fn without(&self, erased: &[&str]) -> Option<Self> {
        let is_erased = |path: &str, is_tree: bool| {
            let mut tops = erased.iter();
            tops.any(|top| is_within(path, top) || is_tree && is_within(top, path))
        };
        let mut paths = self.event.paths.iter().chain(&self.event.announced);
        let mut is_concerned = paths.any(|it| is_erased(&it.path, it.is_tree));
        let mut review = self.clone();
        for decision in &mut review.decisions {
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

/// Replaces the deepest paths with their directories, until all of them fit into an event.
fn shortened(paths: Vec<ChangedPath>) -> BTreeSet<ChangedPath> {
    let depth = |path: &str| path.matches('/').count();
    let bytes = |(path, _): &ChangedPath| path.len() + PATH_BYTES;
    let mut paths = BTreeSet::from_iter(paths);
    while paths.iter().map(bytes).sum::<usize>() > PATHS_BYTES_MAX {
        let deepest = paths.iter().map(|(path, _)| depth(path)).max();
        let shorten = |(path, is_tree): ChangedPath| match Some(depth(&path)) == deepest {
            true => (parent(&path).to_owned(), true),
            false => (path, is_tree),
        };
        paths = paths.into_iter().map(shorten).collect();
    }
    paths
}

impl Site {
    /// Returns the stored review of an open proposal, with a new event that concerns these paths.
    pub(super) async fn next_review(&self, id: &str, paths: Vec<ChangedPath>) -> Result<Review> {
        let proposals = &self.state.proposals;
        let (opened, old) = (proposals.records.find(id)?, proposals.reviews.get(id));
        let waiting = old.as_ref().map(|old| &old.event);
        let waiting = waiting.filter(|event| event.state != ProposalState::Empty);
        let event = ProposalEvent {
            author: opened.author.clone(),
            delegator: opened.delegator.clone(),
            title: waiting.and_then(|event| event.title.clone()),
            state: waiting.map_or(ProposalState::Empty, |event| event.state),
            decision: None,
            paths: self.located(paths).await?,
            announced: Vec::new(),
        };
        Ok(Review {
            since: old.as_ref().map_or(opened.created, |old| old.since),
            version: String::new(),
            decisions: old.map(|old| old.decisions.clone()).unwrap_or_default(),
            event,
        })
    }

    /// Finds the part of each path that the shared tree has.
    async fn located(&self, paths: Vec<ChangedPath>) -> Result<Vec<ProposedPath>> {
        let (router, system) = (Router::new(Arc::new(self.clone())), Context::system());
        let (mut located, mut found) = (Vec::new(), HashSet::from(["/".to_owned()]));
        for (path, is_tree) in shortened(paths) {
            let mut existing = path.clone();
            while !found.contains(&existing) {
                let stat = ask!(StatPath {
                    path: existing.clone()
                });
                match router.call(&system, stat).await {
                    Ok(_) => _ = found.insert(existing.clone()),
                    Err(error) if error.kind() == Kind::Unavailable => return Err(error),
                    Err(_) => existing = parent(&existing).to_owned(),
                }
            }
            located.push(ProposedPath {
                path,
                existing,
                is_tree,
            });
        }
        Ok(located)
    }

    /// Removes the paths, titles and comments that concern an erased path, and all former values of the rows.
    pub(crate) async fn erase_reviews(&self, path: &str, report: &mut EraseReport) {
        if !report.dry_run
            && let Err(error) = self.erase_in_reviews(path, &report.paths).await
        {
            report.unfinished.push(format!("proposals: {error}"));
        }
    }

    async fn erase_in_reviews(&self, path: &str, former: &[String]) -> Result<()> {
        let mut erased = Vec::from_iter(former.iter().map(String::as_str));
        erased.push(nexus_fs::normalize(path)?);
        let (reviews, system) = (&self.state.proposals.reviews, Context::system());
        let without = |id: &str| reviews.get(id).and_then(|it| it.without(&erased));
        for id in reviews.all().keys() {
            if without(id).is_some() {
                let _turn = self.hold_proposal(id).await;
                if let Some(review) = without(id) {
                    reviews.put(&system, id, || Ok(review)).await?;
                }
            }
        }
        let files = self.state.files(&system);
        files.erase_service_history(REVIEWS, true).await
    }

    /// Stores a review, which sends its event. The caller [holds](Self::hold_proposal) the proposal.
    pub(super) async fn store_review(&self, who: &Context, id: &str, review: Review) -> Result<()> {
        let proposals = &self.state.proposals;
        let changes = || {
            let (all, open) = (proposals.reviews.all(), proposals.records.all());
            let closed = all.iter().filter(|(id, _)| !open.contains_key(*id));
            let mut closed: Vec<_> = closed.map(|(id, it)| (it.since, id)).collect();
            closed.sort_unstable();
            closed.truncate(closed.len().saturating_sub(CLOSED_MAX).min(REMOVED_MAX));
            let mut changes = vec![(id.to_owned(), Some(Arc::new(review)))];
            changes.extend(closed.into_iter().map(|(_, id)| (id.clone(), None)));
            Ok(changes)
        };
        proposals.reviews.change_all(who, changes).await
    }
}
