//! A coordinator for the simulated members. Its table never fails, but reaches them late.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::Result;
use tokio::time::{sleep, timeout};

use super::world::World;
use crate::Assignment;
use crate::error::stopped;
use crate::host::Host;

#[derive(Default)]
pub(super) struct PlacedZone {
    /// The assignment of each epoch.
    history: Vec<Assignment>,
    /// The holders that are known to vote.
    pub(super) voters: Vec<u64>,
    pub(super) moves: u64,
}

impl World {
    pub(super) fn assignment(&self, zone: &str) -> Option<Assignment> {
        self.table.lock().get(zone)?.history.last().cloned()
    }

    /// Begins a new epoch, and returns it. Only the leaders of the zone and the root zone are told.
    pub(super) fn assign(&self, zone: &str, leader: u64, holders: &[u64]) -> u64 {
        let epoch = self.assignment(zone).map_or(1, |at| at.epoch + 1);
        let assignment = Assignment {
            epoch,
            leader,
            holders: holders.into(),
        };
        self.table
            .lock()
            .entry(zone.into())
            .or_default()
            .history
            .push(assignment);
        self.tell(leader);
        self.leaders().iter().for_each(|(id, _)| self.tell(*id));
        epoch
    }

    fn settle(&self, zone: &str, leader: u64, voters: &[u64]) {
        self.assign(zone, leader, voters);
        self.table.lock().get_mut(zone).unwrap().voters = voters.into();
    }

    fn tell(&self, id: u64) {
        let Some(host) = self.host(id) else { return };
        for (zone, placed) in &*self.table.lock() {
            host.assign(zone, placed.history.last().cloned());
        }
        host.assignments_complete();
    }

    pub(super) fn tell_all(&self) {
        self.ids().into_iter().for_each(|id| self.tell(id));
    }

    /// Places the cluster, whose existing zones are `zones`.
    pub(super) async fn place(&self, zones: &[&str]) {
        loop {
            let (id, root) = self.leading().await;
            if let Ok(members) = self.host(id).unwrap().begin_placement(&root).await {
                return zones
                    .iter()
                    .for_each(|zone| self.settle(zone, id, &members));
            }
        }
    }

    /// Founds a zone that the first of `voters` leads.
    pub(super) async fn found_on(&self, zone: &str, voters: &[u64]) -> Result<()> {
        self.list(zone).await?;
        self.host(voters[0])
            .unwrap()
            .found_on(zone, 1, voters)
            .await?;
        self.settle(zone, voters[0], voters);
        Ok(())
    }

    pub(super) async fn move_to(&self, zone: &str, voters: &[u64]) -> Result<()> {
        let at = self.assignment(zone).unwrap();
        let holders = BTreeSet::from_iter(at.holders.iter().chain(voters).copied());
        self.table
            .lock()
            .get_mut(zone)
            .unwrap()
            .voters
            .retain(|id| voters.contains(id));
        let epoch = self.assign(zone, at.leader, &Vec::from_iter(holders));
        self.host(at.leader)
            .ok_or_else(stopped)?
            .set_replicas(zone, epoch, voters)
            .await?;
        self.settle(zone, at.leader, voters);
        self.table.lock().get_mut(zone).unwrap().moves += 1;
        Ok(())
    }

    /// Returns the running members that believe that they are to lead a zone.
    pub(super) fn claimants(&self, zone: &str) -> Vec<Host> {
        let hosts = self.ids().into_iter().filter_map(|id| self.host(id));
        hosts
            .filter(|host| host.assignment(zone).is_some_and(|at| at.leader == host.id))
            .collect()
    }

    /// Passes the table on at random. A member that has just started may get any earlier assignment.
    pub(super) async fn spread_table(self: Arc<Self>) {
        loop {
            sleep(Duration::from_millis(250)).await;
            for host in self.ids().into_iter().filter_map(|id| self.host(id)) {
                if host.leads().is_some() || self.chance.one_in(4) {
                    self.tell(host.id);
                } else if self.chance.one_in(2) {
                    for (zone, PlacedZone { history, .. }) in &*self.table.lock() {
                        host.assign(
                            zone,
                            Some(history[self.chance.below(history.len())].clone()),
                        );
                    }
                    host.assignments_complete();
                }
            }
        }
    }

    /// Keeps giving a zone other leaders and replicas, and abandons some of the moves.
    pub(super) async fn shuffle(self: Arc<Self>, zone: &str) {
        loop {
            sleep(Duration::from_millis(self.chance.below(2000) as u64)).await;
            let Some((_, root)) = self.leaders().pop() else {
                continue;
            };
            if root.confirm().await.is_err() {
                continue;
            }
            let (at, cluster) = (
                self.assignment(zone).unwrap(),
                root.replica.members.borrow().clone(),
            );
            if self.host(at.leader).is_none() || self.chance.one_in(3) {
                let mut able = self.table.lock()[zone].voters.clone();
                able.retain(|id| !cluster.get(*id).unwrap().is_witness);
                self.assign(zone, able[self.chance.below(able.len())], &at.holders);
                continue;
            }
            let mut voters = Vec::from_iter(cluster.voters().filter(|id| *id != at.leader));
            let others = [0, 1, 2, 2, 2, 4][self.chance.below(6)];
            while voters.len() > others {
                voters.remove(self.chance.below(voters.len()));
            }
            voters.push(at.leader);
            let patience = Duration::from_millis(self.chance.below(5000) as u64);
            drop(timeout(patience, self.move_to(zone, &voters)).await);
        }
    }
}
