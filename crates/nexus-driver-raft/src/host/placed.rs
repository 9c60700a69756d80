//! The operations with which a coordinator gives zones their own leaders and replicas.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Error, Result};
use tokio::time::{Instant, sleep, timeout};

use super::{Host, ZoneRequest};
use crate::async_rows::is_async;
use crate::config::TICK;
use crate::copies::check_versions;
use crate::error::{check_epoch, no_zone_leader, not_assigned, zone_lost};
use crate::group::Role;
use crate::leadership::Leadership;
use crate::placement::Assignment;
use crate::replica::Replica;
use crate::wire::{Member, Membership};

const ELECT_WITHIN: Duration = Duration::from_secs(15);
/// How long an order waits for this member to catch up with the root zone's membership.
const LEARN_WITHIN: Duration = Duration::from_secs(2);
const POLL_EVERY: Duration = Duration::from_millis(25);

impl Host {
    pub(crate) fn is_placed(&self) -> bool {
        self.root.members.borrow().is_placed()
    }

    pub(crate) async fn begin_placement(&self, root: &Leadership) -> Result<Vec<u64>> {
        let term = root.number();
        self.root
            .until(move |group| group.begin_placement(term))
            .await?;
        let cluster = self.root.members.borrow();
        let ids = cluster.placed_on.iter().copied();
        Ok(ids.filter(|id| cluster.get(*id).is_some()).collect())
    }

    pub(crate) fn assign(&self, zone: &str, assignment: Option<Assignment>) {
        if zone != crate::ROOT && self.root.placement.lock().set(zone, assignment) {
            // If this fails, there is no running replica to notify.
            drop(self.send(zone, ZoneRequest::Stir));
        }
    }

    pub(crate) fn assignments_complete(&self) {
        self.root.placement.lock().tables += 1;
    }

    pub(crate) fn assignment(&self, zone: &str) -> Option<Assignment> {
        self.root.placement.lock().get(zone).cloned()
    }

    pub(super) fn assigned_epoch(&self, zone: &str) -> u64 {
        self.assignment(zone).map_or(0, |it| it.epoch)
    }

    /// Returns the epoch of the zone's assignment, if that gives the zone to other members. If all of
    /// them were removed, as by a recovery of the cluster, this member's copy is the last one.
    pub(super) fn excluded_at(&self, zone: &str) -> Option<u64> {
        let Assignment { epoch, holders, .. } = self.assignment(zone)?;
        let cluster = self.root.members.borrow();
        let is_elsewhere = holders.iter().any(|id| !cluster.removed.contains(id));
        (is_elsewhere && !holders.contains(&self.id)).then_some(epoch)
    }

    /// Looks up the members that are to vote in a zone which this member leads.
    async fn voters(&self, ids: &[u64]) -> Result<Vec<Member>> {
        if self.is_witness || !ids.contains(&self.id) {
            return Err(Error::invalid(
                "a zone's leader must be one of its replicas and no witness; choose another node",
            ));
        }
        let look_up = || {
            let cluster = self.root.members.borrow();
            let ids = BTreeSet::from_iter(ids).into_iter();
            let voters = ids.map(|id| Some(cluster.get(*id)?.in_zone(true)));
            voters
                .collect::<Option<Vec<_>>>()
                .filter(|_| cluster.is_placed())
        };
        let end = Instant::now() + LEARN_WITHIN;
        while Instant::now() < end {
            if let Some(voters) = look_up() {
                return Ok(voters);
            }
            sleep(POLL_EVERY).await;
        }
        Err(Error::unavailable(
            "as far as this node knows, the cluster is not placed or lacks one of the zone's \
             members; see `nexus-node cluster status`",
        ))
    }

    pub(crate) async fn found_on(&self, zone: &str, epoch: u64, ids: &[u64]) -> Result<()> {
        check_epoch(epoch, 0)?;
        let members = self.voters(ids).await?;
        let membership = Box::new(Membership {
            members,
            epoch,
            ..Membership::default()
        });
        self.ask(zone, |reply| ZoneRequest::Found(Some(membership), reply))
            .await
    }

    /// Works like [`lead`](Self::lead), but for a term that is independent of the root zone's.
    pub(crate) async fn lead_zone(&self, zone: &str, for_clients: bool) -> Result<Leadership> {
        let assignment = self.assignment(zone);
        if !for_clients && assignment.as_ref().is_some_and(|it| it.leader != self.id) {
            return Err(not_assigned());
        }
        self.voters(&[self.id]).await?;
        let replica = self.ask(zone, ZoneRequest::HoldOrCreate).await;
        if for_clients
            && assignment
                .as_ref()
                .is_some_and(|it| it.holders.iter().eq([&self.id]))
        {
            let is_missing = match &replica {
                Ok(replica) => replica.members.borrow().members.is_empty(),
                Err(_) => self
                    .stored_head(zone)
                    .await?
                    .is_some_and(|it| it.is_tombstone),
            };
            if is_missing {
                return Err(zone_lost(zone));
            }
        }
        elect(replica?, assignment.map_or(0, |it| it.epoch), for_clients).await
    }

    pub(crate) async fn set_replicas(&self, zone: &str, epoch: u64, ids: &[u64]) -> Result<()> {
        check_epoch(epoch, self.assigned_epoch(zone))?;
        let voters = Arc::new(self.voters(ids).await?);
        let replica = self.ask(zone, ZoneRequest::HoldOrCreate).await?;
        check_epoch(epoch, replica.members.borrow().epoch)?;
        let mut led = elect(replica.clone(), epoch, false).await?;
        loop {
            check_epoch(epoch, self.assigned_epoch(zone))?;
            check_newcomers(&led, &voters).await?;
            let voters = Arc::clone(&voters);
            let moved = replica
                .ask(move |group| group.move_to(epoch, &voters))
                .await;
            let is_deposed = matches!(*replica.role.borrow(), Role::Follows(_));
            match moved {
                Ok(true) => return Ok(()),
                Ok(false) => sleep(TICK).await,
                // Each time that the zone is opened for clients, a new term begins.
                Err(_) if led.term.ended.is_cancelled() && !is_deposed => {
                    led = elect(replica.clone(), epoch, false).await?;
                }
                Err(error) => return Err(error.with("zone", zone)),
            }
        }
    }

    pub(crate) async fn recover(&self, zone: &str, epoch: u64) -> Result<()> {
        let members = self.voters(&[self.id]).await?;
        let alone = Box::new(Membership {
            members,
            epoch,
            recovered_at: epoch,
            ..Membership::default()
        });
        self.ask(zone, |reply| ZoneRequest::Recover(alone, reply))
            .await
    }
}

/// Keeps an async zone off the members that could not take it over.
async fn check_newcomers(led: &Leadership, voters: &[Member]) -> Result<()> {
    let mut new = voters.to_vec();
    new.retain(|it| led.replica.members.borrow().get(it.id).is_none());
    match !new.is_empty() && is_async(&*led.term.rows).await? {
        true => check_versions(led, &new).await,
        false => Ok(()),
    }
}

async fn elect(replica: Replica, epoch: u64, for_clients: bool) -> Result<Leadership> {
    let end = Instant::now() + ELECT_WITHIN;
    while Instant::now() < end {
        let has_won = Arc::clone(&replica.has_won).notified_owned();
        let term = replica.ask(move |group| group.seek_as_assigned(epoch, for_clients));
        if let Some(term) = term.await? {
            return Ok(Leadership { replica, term });
        }
        drop(timeout(POLL_EVERY, has_won).await);
    }
    Err(no_zone_leader(&replica.zone))
}
