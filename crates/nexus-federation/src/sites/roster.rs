//! [`Roster`]: the root zone's handle on the sites of one other zone.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use serde::de::DeserializeOwned;
use tokio::sync::OwnedMutexGuard;
use tokio::time::timeout;

use super::group::{Group, Member, Members, public_key};
use super::messages::ModeCall;
use crate::records::Address;
use crate::site::Site;
use crate::sites::mechanisms::{Consensus, SiteId};
use crate::transport::calls::Call;

const TURN_WITHIN: Duration = Duration::from_secs(30);

#[derive(Clone, nexus_macros::SendSync)]
pub(crate) struct Roster {
    pub root: Site,
    pub zone: String,
    /// The author of the changes in the root zone's log.
    pub who: Context,
}

impl Site {
    /// Call this on the root zone.
    pub(crate) fn roster(&self, zone: &str) -> Roster {
        Roster {
            root: self.clone(),
            zone: zone.to_owned(),
            who: Context::system(),
        }
    }
}

fn cannot_vote() -> Error {
    Error::unsupported(
        "only a node with the feature driver-raft, and redb or PostgreSQL, can hold a strong \
         or async zone together with other sites; use eventual mode, or share without --replica",
    )
}

impl Roster {
    pub(super) fn group(&self) -> Result<Arc<Group>> {
        self.root.state.sites.group(&self.zone).ok_or_else(|| {
            Error::not_found("the zone has no other sites; see `nexus zones status`")
                .with("zone", &self.zone)
        })
    }

    /// Returns the last recorded problem of a site.
    pub(super) fn problem_of(&self, group: &Group, site: SiteId) -> Option<String> {
        let contact = self.root.state.sites.contact(group, site);
        contact.problem.lock().clone()
    }

    pub(super) fn set_problem(&self, group: &Group, site: SiteId, problem: Option<String>) {
        *self.root.state.sites.contact(group, site).problem.lock() = problem;
    }

    pub(super) fn consensus(&self) -> Result<Arc<dyn Consensus>> {
        self.root
            .node
            .mechanisms()
            .consensus
            .ok_or_else(cannot_vote)
    }

    /// Waits until no other operation is changing the zone's members or mode.
    #[compile_once]
    pub(super) async fn turn(&self) -> Result<OwnedMutexGuard<()>> {
        let lock = {
            let mut turns = self.root.state.sites.turns.lock();
            turns.retain(|_, lock| Arc::strong_count(lock) > 1);
            Arc::clone(turns.entry(self.zone.clone()).or_default())
        };
        timeout(TURN_WITHIN, lock.lock_owned())
            .await
            .map_err(|_| self.is_busy())
    }

    pub(super) fn is_busy(&self) -> Error {
        Error::conflict(
            "the sites or the mode of the zone are being changed; see `nexus zones status`, and \
             try again afterwards",
        )
        .with("zone", &self.zone)
    }

    /// Fails unless this site is a full member, and no change of mode is in progress.
    pub(super) fn check_settled(&self, group: &Group) -> Result<()> {
        if !group.has(group.own) {
            return Err(self.was_removed());
        }
        match group.joining.is_some() || group.change.is_some() {
            true => Err(self.is_busy()),
            false => Ok(()),
        }
    }

    pub(super) fn was_removed(&self) -> Error {
        Error::denied(format!(
            "this site was removed from the zone, and no longer exchanges changes; run `nexus \
             zones leave {}` to keep the copy as an independent zone",
            self.zone
        ))
    }

    /// Returns a group whose only member is this site, with a new id and key.
    pub(super) fn new_group(
        &self,
        name: Option<String>,
        address: Option<Address>,
        is_witness: bool,
    ) -> Result<Group> {
        let state = &self.root.state;
        state.check_not_copy()?;
        let (own, secret) = (self.random(), state.new_peer_secret());
        let member = Member {
            name: name.unwrap_or_else(|| format!("site-{}", own % 10_000)),
            address,
            key: public_key(&state.reveal(&secret)?),
            is_witness,
            is_removed: false,
            is_first: false,
            joined_after: 0,
        };
        let mut group = Group {
            own,
            secret,
            members: Members::new(),
            invitations: BTreeMap::new(),
            is_voting: false,
            joining: None,
            change: None,
            incarnations: BTreeMap::new(),
        };
        group.merge([(own, member)].into(), true).map(|()| group)
    }

    pub(super) fn random(&self) -> u64 {
        self.root.state.random_number()
    }

    /// Stores a new group, and gives its link to the Raft mechanism.
    #[compile_once]
    pub(super) async fn create(&self, group: Group) -> Result<()> {
        self.store(Box::new(|| Ok(Some(group)))).await?;
        self.attach_consensus();
        Ok(())
    }

    #[compile_once]
    pub(crate) async fn forget(&self) -> Result<()> {
        let Ok(group) = self.group() else {
            return Ok(());
        };
        self.store(Box::new(|| Ok(None))).await?;
        self.root
            .state
            .sites
            .contacts
            .lock()
            .retain(|(own, _), _| *own != group.own);
        Ok(())
    }

    /// Adds what another site knows about the members.
    #[compile_once]
    pub(super) async fn merge(&self, members: Members) -> Result<()> {
        let known = self.group()?;
        let is_known = |(id, it): (_, &Member)| {
            known.members.get(id).is_some_and(|ours| {
                (ours.is_removed || !it.is_removed) && ours.joined_after >= it.joined_after
            })
        };
        if members.iter().all(is_known) {
            return Ok(());
        }
        self.try_update(|group| group.merge(members, known.is_on_one_machine()))
            .await?;
        self.announce_sites().await;
        Ok(())
    }

    /// Tells the zone's synchroniser that the members have changed.
    #[compile_once]
    pub(super) async fn announce_sites(&self) {
        if !self.group().is_ok_and(|it| it.is_voting)
            && let Err(error) = self.ask::<()>(ModeCall::SitesChanged).await
        {
            tracing::debug!(%error, zone = self.zone, "the zone will learn its sites when it opens");
        }
    }
}

impl Roster {
    pub(super) async fn ask<T: DeserializeOwned>(&self, call: ModeCall) -> Result<T> {
        self.root.call(&self.zone, Call::Mode(call)).await
    }

    pub(super) async fn update(&self, change: impl FnOnce(&mut Group) + Send) -> Result<()> {
        self.try_update(|group| {
            change(group);
            Ok(())
        })
        .await
    }

    pub(super) async fn try_update(
        &self,
        change: impl FnOnce(&mut Group) -> Result<()> + Send,
    ) -> Result<()> {
        self.store(Box::new(|| {
            let mut group = Arc::unwrap_or_clone(self.group()?);
            change(&mut group).map(|()| Some(group))
        }))
        .await
    }

    fn store<'a>(
        &'a self,
        make: Box<dyn FnOnce() -> Result<Option<Group>> + Send + 'a>,
    ) -> futures::future::BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let sites = &self.root.state.sites;
            let groups = sites
                .groups
                .as_ref()
                .expect("a roster belongs to the root zone");
            let stored = groups
                .change_all(&self.who, || {
                    Ok(vec![(self.zone.clone(), make()?.map(Arc::new))])
                })
                .await;
            sites.changed.send_replace(());
            stored
        })
    }
}
