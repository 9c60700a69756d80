//! Notices that a proposal waits: when its author submits it, or has stopped changing it.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::{Proposal, ProposalState, Right, SubmitProposal};
use nexus_dispatch::AnyRequest;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard};
use tokio::time::{Instant, sleep_until, timeout};

use super::activity::Announcement;
use super::reviewing::own_id;
use super::state::Live;
use crate::site::{Site, WeakSite};

/// A proposal is announced when its author has changed nothing for this long.
const QUIET: Duration = Duration::from_secs(2);
/// How long a rejection waits for the author's requests to finish.
const PAUSE_WAIT_MAX: Duration = Duration::from_secs(5);
const TITLE_BYTES_MAX: usize = 200;
/// The operations that need the right to write, but change no file and may wait for long.
const WAITS: [&str; 4] = [
    "acquire_lock",
    "Inodes/SetFileLock",
    "Inodes/AwaitRecall",
    "Inodes/AwaitSubtreeRecall",
];

/// A request that may change a proposal. Its end schedules the announcement.
pub(super) struct Changing<'a> {
    site: &'a Site,
    id: &'a str,
    live: Arc<Live>,
    _in_progress: OwnedRwLockReadGuard<()>,
}

impl Changing<'_> {
    /// Checks that a rejection which this request has waited for did not leave the proposal without a fork.
    pub(super) fn check_has_fork(&self) -> Result<()> {
        if self.site.state.is_read_only || self.live.touch().is_some() {
            return Ok(());
        }
        Err(Error::unavailable(
            "nothing was changed, because the proposal must be opened again; repeat the request",
        ))
    }
}

impl Drop for Changing<'_> {
    fn drop(&mut self) {
        let due = Announcement::Due(Instant::now() + QUIET);
        let before = std::mem::replace(&mut *self.live.activity.announcement.lock(), due);
        if !matches!(before, Announcement::Due(_))
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let (site, live) = (self.site.node.downgrade(), Arc::clone(&self.live));
            runtime.spawn(announce_when_quiet(site, self.id.to_owned(), live));
        }
    }
}

async fn announce_when_quiet(site: WeakSite, id: String, live: Arc<Live>) {
    while let Some(due) = live.activity.next_due() {
        sleep_until(due).await;
    }
    if let Some(site) = site() {
        site.announce_if_unknown(&id).await;
    }
}

impl Site {
    /// Admits a request of a proposal's author. One that may change it waits for a rejection to end.
    pub(super) async fn begin_change<'a>(
        &'a self,
        id: &'a str,
        may_change: bool,
    ) -> Option<Changing<'a>> {
        let live = may_change.then(|| self.state.proposals.live(id))?;
        Some(Changing {
            _in_progress: Arc::clone(&live.activity.requests).read_owned().await,
            site: self,
            id,
            live,
        })
    }
}

#[compile_once]
impl Site {
    /// Waits for the author's changes in progress, and holds new ones back.
    pub(super) async fn pause_author(&self, id: &str) -> Result<OwnedRwLockWriteGuard<()>> {
        let requests = Arc::clone(&self.state.proposals.live(id).activity.requests);
        let paused = timeout(PAUSE_WAIT_MAX, requests.write_owned()).await;
        paused.map_err(|_| {
            Error::conflict(
                "the author is changing the proposal; review it again when that is done",
            )
        })
    }

    /// Announces the changes whose announcement a restart or an error has prevented.
    pub(super) async fn announce_missed(&self) {
        if self.state.is_read_only {
            return;
        }
        for id in self.state.proposals.records.all().keys() {
            self.announce_if_unknown(id).await;
        }
    }

    async fn announce_if_unknown(&self, id: &str) {
        let live = self.state.proposals.live(id);
        let activity = &live.activity;
        if activity.exchange(Announcement::Unknown, Announcement::Made)
            && let Err(error) = self.announce(id).await
        {
            tracing::warn!(zone = self.state.name, id, %error, "cannot announce a proposal; will retry");
            activity.exchange(Announcement::Made, Announcement::Unknown);
        }
    }

    /// Sends an event if the proposal has begun to wait, or changes paths that it did not.
    async fn announce(&self, id: &str) -> Result<()> {
        let (_turn, system) = (self.hold_recovered(id).await?, Context::system());
        let survey = self.survey(&system, id).await?;
        let (old, is_empty) = (self.state.proposals.reviews.get(id), survey.is_empty());
        let old = old.filter(|old| old.event.state != ProposalState::Empty);
        let is_known = old
            .as_ref()
            .map_or(is_empty, |old| old.version == survey.version);
        if is_known || self.state.proposals.records.get(id).is_none() {
            return Ok(());
        }
        let mut review = self.next_review(id, survey.paths).await?;
        if let Some(old) = old.filter(|old| old.event.decision.is_none() && !is_empty) {
            let announced = &old.event.paths;
            if review.event.paths.iter().all(|it| announced.contains(it)) {
                return Ok(());
            }
            review.event.announced.clone_from(announced);
        }
        let state = match review.event.state {
            _ if is_empty => ProposalState::Empty,
            ProposalState::Submitted => ProposalState::Submitted,
            _ => ProposalState::Open,
        };
        review.enter(state, self.state.clock.now().0);
        review.version = survey.version;
        self.store_review(&system, id, review).await
    }

    /// Asks for a review of the caller's proposal.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` if the key does not propose, and `InvalidArgument` for an invalid title or an
    /// empty proposal.
    pub async fn submit_proposal(
        &self,
        who: &Context,
        request: SubmitProposal,
    ) -> Result<Proposal> {
        let (id, title) = (own_id(who)?, request.title.trim().to_owned());
        if !(1..=TITLE_BYTES_MAX).contains(&title.len()) || title.contains(char::is_control) {
            return Err(Error::invalid(
                "a title must be one line of 1 to 200 bytes; say briefly what the changes do",
            ));
        }
        let turn = self.hold_recovered(id).await?;
        let survey = self.survey(&Context::system(), id).await?;
        if survey.is_empty() {
            return Err(Error::invalid(
                "there is nothing to submit; change some files first",
            ));
        }
        let old = self.state.proposals.reviews.get(id);
        let is_repeated = old.is_some_and(|old| {
            (old.event.state, &old.version) == (ProposalState::Submitted, &survey.version)
                && old.event.title.as_ref() == Some(&title)
        });
        if !is_repeated {
            let mut review = self.next_review(id, survey.paths).await?;
            review.enter(ProposalState::Submitted, self.state.clock.now().0);
            (review.version, review.event.title) = (survey.version, Some(title));
            self.store_review(who, id, review).await?;
        }
        drop(turn);
        self.own_proposal(who).await
    }
}

/// Returns whether a request that is served in a proposal may change its files.
pub(super) fn may_change(request: &AnyRequest) -> bool {
    request.row.right != Right::Read && !WAITS.contains(&request.row.name)
}
