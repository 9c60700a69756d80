//! Proposals: the private forks that take the changes of keys that can only propose.
//!
//! This module opens and closes them. `serving` leads a key's requests into its fork, and `following`
//! keeps that fork up to date. `waiting`, `reviewing` and `deciding` are the stages of its review, for
//! which `survey` finds the changes and `records` stores the outcome. `pending` carries a decision through
//! a failure. `state` holds the data of all of them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use nexus_api::proposal_paths::fork_path;
use nexus_api::{MakeFork, ProposalState, ask};
use nexus_fs::{At, Ino};
use nexus_kernel::{Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::helpers::none_if;
use nexus_service_api::{Context, Principal};
use nexus_services::task::run_to_completion;
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

use crate::site::Site;
use crate::transport::calls::Call;
use crate::transport::messages::ForkCall;

mod activity;
mod borders;
mod deciding;
mod following;
mod git_refs;
mod pending;
mod records;
mod review;
mod reviewing;
mod serving;
mod stalls;
pub(crate) mod state;
mod survey;
mod waiting;
mod writers;

use state::ProposalRecord;

/// An empty proposal is closed after this long without a request. It must outlast the pauses of an upload.
const IDLE_MAX: Duration = Duration::from_secs(3600);
/// A mount or a watch uses its proposal more often than this.
pub(crate) const IN_USE: Duration = Duration::from_secs(90);

#[compile_once]
impl Site {
    /// Returns the context with which a caller sees a proposal at the path of its fork.
    pub(crate) fn entering(who: &Context, id: &str) -> Context {
        Context {
            principal: Arc::new(Principal::clone(&who.principal).entering_proposal(id)),
            ..who.clone()
        }
    }

    /// Keeps a proposal from being opened, closed or decided by anybody else.
    pub(crate) async fn hold_proposal(&self, id: &str) -> OwnedMutexGuard<()> {
        let turn = Arc::clone(&self.state.proposals.live(id).turn);
        turn.lock_owned().await
    }

    /// Returns the top directory of a fork, if it exists.
    async fn top_of_fork(&self, path: &str) -> Result<Option<Ino>> {
        let system = self.state.files(&Context::system());
        let found = none_if(Kind::NotFound, system.lstat(path, At::Latest).await)?;
        Ok(found.map(|stat| stat.ino))
    }

    /// Returns the top directory of the caller's proposal. If it has none, `opens` creates it.
    async fn use_proposal(&self, who: &Context, id: &str, opens: bool) -> Result<Option<Ino>> {
        let proposals = &self.state.proposals;
        let exists = proposals.records.get(id).is_some();
        if !exists && (!opens || self.state.is_read_only) {
            return Ok(None);
        }
        if self.state.is_read_only {
            return self.top_of_fork(&fork_path(id)).await;
        }
        if let Some(top) = proposals.live(id).touch() {
            return Ok(Some(top));
        }
        let (site, who, id) = (self.clone(), who.clone(), id.to_owned());
        run_to_completion(async move { site.open_proposal(&who, &id).await }).await
    }

    /// Creates the fork and then the record, so a fork without a record is incomplete and was never used.
    async fn open_proposal(&self, who: &Context, id: &str) -> Result<Option<Ino>> {
        let (state, system, path) = (&self.state, Context::system(), fork_path(id));
        let live = state.proposals.live(id);
        let _turn = self.hold_recovered(id).await?;
        let is_recorded = state.proposals.records.get(id).is_some();
        let mut top = self.top_of_fork(&path).await?;
        if !is_recorded && top.take().is_some() {
            state.remove_fork(&path).await?;
        }
        if top.is_none() {
            top = self.fork_root(&path).await?;
        }
        if !is_recorded {
            let delegation = state.keys.delegation(&who.principal);
            let record = ProposalRecord {
                author: who.principal.actor(),
                delegator: delegation.map(|chain| chain.from.actor()),
                created: state.clock.now().0,
                writers: BTreeSet::new(),
            };
            state
                .proposals
                .records
                .put(&system, id, || Ok(record))
                .await?;
        }
        *live.state.lock() = (Instant::now(), top);
        Ok(top)
    }

    /// Forks the zone's root, and returns the fork's top directory.
    async fn fork_root(&self, path: &str) -> Result<Option<Ino>> {
        let fork = ask!(MakeFork {
            from: "/".to_owned(),
            to: path.to_owned()
        });
        Box::pin(self.fork_with_subzones(&Context::system(), fork)).await?;
        self.top_of_fork(path).await
    }

    /// Gives a proposal a new, empty fork. The caller [holds](Self::hold_proposal) the proposal, and has paused
    /// its author. After a failure, the key's next request creates the fork if it is missing.
    async fn replace_fork(&self, id: &str) -> Result<()> {
        let (live, path) = (self.state.proposals.live(id), fork_path(id));
        live.retire(Duration::ZERO);
        self.state.remove_fork(&path).await?;
        if self.state.zone.mount_points().take_removal() {
            self.release_removed_mounts().await;
        }
        let top = self.fork_root(&path).await?;
        *live.state.lock() = (Instant::now(), top);
        Ok(())
    }

    /// Returns the zone and the id of the subfork that is mounted on an inode.
    fn subfork_on(&self, point: Ino) -> Option<(String, String)> {
        let subfork = self.state.mount(point.0).filter(|it| it.is_subfork())?;
        Some((subfork.label()?, subfork.reference.clone()))
    }

    /// Returns `true` only if a fork and its subforks have nothing to merge. It plans no merge, so it does not
    /// recognise every such fork.
    pub(crate) async fn is_unchanged(&self, path: &str) -> Result<bool> {
        let Some(top) = self.top_of_fork(path).await? else {
            return Ok(true);
        };
        let files = self.state.files(&Context::system());
        if !files.is_fork_unchanged(top).await? {
            return Ok(false);
        }
        for point in files.mounts_to_fork(path).await? {
            let Some((zone, id)) = self.subfork_on(point.ino) else {
                return Ok(false);
            };
            let call = Call::Fork(ForkCall::IsUnchanged(id));
            if self.try_call::<bool>(&zone, call).await? != Some(true) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns whether a proposal has nothing to merge.
    pub(crate) async fn proposal_is_empty(&self, id: &str) -> Result<bool> {
        match Box::pin(self.survey(&Context::system(), id)).await {
            Ok(survey) => Ok(survey.is_empty()),
            Err(error) if error.kind() == Kind::LimitExceeded => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Finishes interrupted decisions. Closes the empty proposals that are no longer used, which frees the
    /// history that they pin.
    pub(crate) async fn sweep_proposals(&self) {
        Box::pin(self.announce_missed()).await;
        if let Err(error) = Box::pin(self.close_idle_proposals(IDLE_MAX)).await {
            tracing::warn!(zone = self.state.name, %error, "cannot close an unused proposal; will retry");
        }
    }

    /// Returns whether a proposal's key has ended, and no change is known to wait in it.
    async fn is_abandoned(&self, id: &str) -> Result<bool> {
        let review = self.state.proposals.reviews.get(id);
        if review.is_some_and(|it| it.event.state != ProposalState::Empty) {
            return Ok(false);
        }
        Ok(self.end_of_key(id).await?.is_some())
    }

    /// Closes the empty proposals that have had no request for so long, or whose keys have ended.
    pub(crate) async fn close_idle_proposals(&self, idle: Duration) -> Result<()> {
        let (state, system) = (&self.state, Context::system());
        if state.is_read_only {
            return Ok(());
        }
        let records = state.proposals.records.all();
        for id in records.keys() {
            let _turn = match self.hold_recovered(id).await {
                Ok(turn) => turn,
                Err(error) => {
                    self.warn_of_pending(id, &error);
                    continue;
                }
            };
            let live = state.proposals.live(id);
            let is_abandoned = self.is_abandoned(id).await?;
            if !live.retire(if is_abandoned { Duration::ZERO } else { idle }) {
                continue;
            }
            // One that stays open is not examined again at each sweep.
            live.touch();
            // A change that began before the key ended must not be removed with the fork.
            let Ok(_paused) = self.pause_author(id).await else {
                continue;
            };
            if self.proposal_is_empty(id).await? {
                state.remove_fork(&fork_path(id)).await?;
                state.proposals.records.remove(&system, id).await?;
                if state.zone.mount_points().take_removal() {
                    self.release_removed_mounts().await;
                }
            }
        }
        state.proposals.forget_closed();
        Ok(())
    }
}
