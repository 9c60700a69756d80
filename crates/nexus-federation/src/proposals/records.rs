//! Stores the state of each proposal's review, together with the event that led to it.
//!
//! These rows outlive the forks of proposals, so that an author can read a verdict later.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use nexus_api::path::parent;
use nexus_api::{EraseReport, ProposalState, StatPath, ask};
use nexus_kernel::{Kind, Result};
use nexus_service_api::Context;
use nexus_service_api::reviews::{ProposalEvent, ProposedPath, REVIEWS};

use super::review::{ChangedPath, Pending, Review};
use crate::mounts::router::Router;
use crate::site::Site;

/// The paths of an event are shortened to their directories until they have at most this many bytes.
const PATHS_BYTES_MAX: usize = 6 << 10;
/// What a path counts beyond its own length.
const PATH_BYTES: usize = 16;
/// The number of rows that are kept for the proposals that were closed last.
const CLOSED_MAX: usize = 1_000;
/// The number of older ones that one commit removes.
const REMOVED_MAX: usize = 16;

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
            pending: old.as_ref().and_then(|old| old.pending.clone()),
            decisions: old.map(|old| old.decisions.clone()).unwrap_or_default(),
            event,
            is_silent: false,
        })
    }

    /// Replaces the pending decision, and sends no event. The caller [holds](Self::hold_proposal) the proposal.
    pub(super) async fn store_pending(&self, id: &str, mut pending: Option<Pending>) -> Result<()> {
        if let Some(Pending { decision, .. }) = &mut pending {
            decision.paths = Vec::from_iter(shortened(std::mem::take(&mut decision.paths)));
        }
        let mut review = match self.state.proposals.reviews.get(id) {
            Some(old) => Review::clone(&old),
            None => Box::pin(self.next_review(id, Vec::new())).await?,
        };
        (review.pending, review.is_silent) = (pending, true);
        self.store_review(&Context::system(), id, review).await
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
