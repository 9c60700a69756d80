//! The moves that somebody asks for: those of an administrator, of a node that needs a zone beside
//! another, and of a node that stops.

use std::sync::{Arc, Weak};
use std::time::Duration;

use nexus_api::path::shown as shown_text;
use nexus_api::{MoveZone, ZonePlacement};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use tokio::time::{Instant, sleep};

use super::Coordinator;
use super::heartbeats::HEARTBEAT;
use super::status::describe;
use crate::nodes::{NodeId, shown};
use crate::planner::Health;
use crate::table::{Assignment, Entry, Table};

const LOOK_EVERY: Duration = Duration::from_millis(50);
/// How long a zone stays where it was called to, so that the caller can begin to use it.
const CALLED_FOR: Duration = Duration::from_secs(3);

#[compile_once]
impl Coordinator {
    /// Pins a zone to nodes, and waits until it is there.
    ///
    /// # Errors
    ///
    /// `NotFound` for an unknown zone or node, and `Conflict` if a node cannot take the zone. After
    /// a failure the zone is pinned as it was before.
    pub async fn move_zone(self: Arc<Self>, request: MoveZone) -> Result<ZonePlacement> {
        let entry = self.placed(&request.name)?;
        let to = request.to.iter().map(|node| self.node_named(node.trim()));
        let to = to.collect::<Result<Vec<_>>>()?;
        self.check_targets(&entry, &to)?;
        if request.recover {
            self.recover(&entry, &to).await?;
        }
        let pins = |at: &mut Assignment| {
            (at.pinned, at.goal) = (to.clone(), Vec::new());
            true
        };
        self.edit(&entry.zone.id, pins).await?;
        let moved = self.call_to(&entry, &to).await;
        if moved.is_err() {
            self.unpin(&entry, &to).await?;
        }
        moved?;
        let table = self.table.borrow();
        let mut zones = self.survey(&table).1.into_iter();
        let zone = zones.find(|it| it.entry.zone.name == request.name);
        zone.as_ref()
            .map(describe)
            .ok_or_else(|| no_zone(&request.name))
    }

    /// Makes `node` the leader of a zone, without pinning the zone there.
    ///
    /// # Errors
    ///
    /// The errors of [`move_zone`](Self::move_zone).
    pub async fn bring(self: Arc<Self>, name: &str, node: NodeId) -> Result<()> {
        let entry = self.table.borrow().find(name).cloned();
        match entry {
            Some(entry) if entry.at.is_placed() => self.call_to(&entry, &[node]).await,
            // Until zones are placed, one node leads all of them.
            _ => Ok(()),
        }
    }

    /// Waits until a drained node leads no zone that another node could lead.
    pub async fn until_evacuated(&self, node: NodeId) {
        let has_more = || {
            let table = self.table.borrow();
            let (mut planner, zones) = self.survey(&table);
            // Its next heartbeat will say so.
            planner
                .nodes
                .entry(node)
                .and_modify(|it| it.health = Health::Drained);
            let mut led = zones
                .iter()
                .filter(|it| it.entry.at.leader == node && !it.entry.zone.unfinished);
            led.any(|zone| planner.successor(zone).is_some())
        };
        while has_more() {
            sleep(LOOK_EVERY).await;
        }
        let all: Vec<_> = self.contacts.borrow().keys().copied().collect();
        drop(tokio::time::timeout(HEARTBEAT, self.until_told(&all)).await);
    }
}

impl Coordinator {
    /// Draws a zone to this node, and lets no other node open it, until the guard is dropped.
    ///
    /// # Errors
    ///
    /// `NotFound` for an unknown zone, and `Conflict` before placement has begun.
    pub fn keep_here(&self, name: &str) -> Result<Arc<()>> {
        let id = self.placed(name)?.zone.id;
        let mut kept = self.kept.lock();
        kept.retain(|_, guard| guard.strong_count() > 0);
        let guard = kept.get(&id).and_then(Weak::upgrade).unwrap_or_default();
        kept.insert(id, Arc::downgrade(&guard));
        Ok(guard)
    }

    pub(super) fn is_kept(&self, id: &str) -> bool {
        self.kept
            .lock()
            .get(id)
            .is_some_and(|guard| guard.strong_count() > 0)
    }

    fn placed(&self, name: &str) -> Result<Entry> {
        let entry = self.table.borrow().find(name).cloned();
        let entry = entry
            .filter(|it| !it.zone.unfinished)
            .ok_or_else(|| no_zone(name))?;
        if !entry.at.is_placed() {
            return Err(Error::conflict(
                "zones cannot move until all members are upgraded and running; see `nexus zones placement`",
            ));
        }
        Ok(entry)
    }

    /// Returns the member with this id or address.
    ///
    /// # Errors
    ///
    /// `NotFound` if there is none.
    pub fn node_named(&self, name: &str) -> Result<NodeId> {
        let mut members = self.nodes.members().into_iter();
        let member = members.find(|it| it.address == name || shown(it.id) == name);
        member.map(|it| it.id).ok_or_else(|| {
            Error::not_found(
                "the cluster has no such node; `nexus cluster status` lists its members",
            )
            .with("node", shown_text(name))
        })
    }

    fn check_targets(&self, entry: &Entry, to: &[NodeId]) -> Result<()> {
        entry.zone.check_not_shared()?;
        let wanted = self.replicas().wanted(&entry.at);
        if to.len() > wanted || (1..to.len()).any(|at| to[..at].contains(&to[at])) {
            let message = "name each node once, and no more nodes than the zone has replicas";
            return Err(Error::invalid(message).with("replicas", wanted));
        }
        let bytes = self
            .usage(&entry.zone.id)
            .map_or(entry.at.bytes, |it| it.bytes);
        let nodes = self.node_states();
        for (place, id) in to.iter().enumerate() {
            let needed = if entry.at.holders.contains(id) {
                0
            } else {
                bytes
            };
            let refusal = match nodes.get(id) {
                Some(node) if node.health == Health::Unknown => continue,
                Some(node) if place == 0 && node.member.is_witness => {
                    "a witness stores no files, so it cannot lead a zone; name another node first"
                }
                Some(node)
                    if place == 0
                        && node.failing.contains(&entry.zone.id)
                        && self.has_quorum(&entry.at)
                        && entry.at.leader != *id =>
                {
                    "the node cannot open this zone; see its log"
                }
                Some(node) if place == 0 && node.lacks_bucket => {
                    "the node does not have the cluster's bucket; give all nodes the same `object_store`"
                }
                Some(node) if place == 0 && node.stands_aside => {
                    "the node cannot use the bucket; see `nexus doctor`"
                }
                Some(node) if node.accepts(needed) => continue,
                Some(node) if node.is_up() => {
                    "the node has too little free disk space for the zone; free some, or choose another node"
                }
                _ => {
                    "the node is down, drained or leaving; choose another, and see `nexus zones placement`"
                }
            };
            let node = nodes
                .get(id)
                .map_or_else(|| shown(*id), |it| it.member.address.clone());
            return Err(Error::conflict(refusal)
                .with("node", node)
                .with("zone", &entry.zone.name));
        }
        Ok(())
    }

    /// Waits until the first of these nodes leads a zone, and the others have a replica.
    async fn call_to(&self, entry: &Entry, to: &[NodeId]) -> Result<()> {
        let id = &entry.zone.id;
        self.progress
            .lock()
            .retain(|other, it| other != id || it.is_copying() || it.is_handing_over());
        let call = |node: NodeId| (node, Instant::now() + CALLED_FOR);
        let Some(leader) = to.first() else {
            self.called.lock().remove(id);
            return Ok(());
        };
        self.called.lock().insert(id.clone(), call(*leader));
        self.stirred.notify_one();
        loop {
            let now = self.placed(&entry.zone.name)?;
            let at = &now.at;
            let is_pinned = to.len() == 1 || at.pinned == to;
            match self.called.lock().get_mut(&now.zone.id) {
                Some(called) if called.0 == *leader && is_pinned => *called = call(*leader),
                _ => {
                    return Err(Error::conflict(
                        "the zone was moved or replaced by another request meanwhile",
                    ));
                }
            }
            let is_settled = at.goal.is_empty() && at.holders == at.replicas;
            if at.leader == *leader && to.iter().all(|it| at.replicas.contains(it)) && is_settled {
                break;
            }
            self.check_targets(&now, to)?;
            if !self.has_quorum(at) {
                return Err(Error::conflict(
                    "most of the zone's replicas are down, so it cannot move; start their nodes, or use --recover if they are lost",
                ));
            }
            if let Some(error) = self.progress.lock().get(id).and_then(|it| it.failure()) {
                return Err(Error::conflict("the zone could not be moved").with("cause", error));
            }
            sleep(LOOK_EVERY).await;
        }
        self.until_told(&[to, &[self.term.node]].concat()).await;
        Ok(())
    }

    async fn unpin(self: &Arc<Self>, before: &Entry, to: &[NodeId]) -> Result<()> {
        let unpins =
            |at: &mut Assignment| std::mem::replace(&mut at.pinned, before.at.pinned.clone()) == to;
        self.edit(&before.zone.id, unpins).await.map(drop)
    }

    fn has_quorum(&self, at: &Assignment) -> bool {
        self.survey(&Table::default()).0.has_quorum(at)
    }

    async fn recover(self: &Arc<Self>, entry: &Entry, to: &[NodeId]) -> Result<()> {
        let id = &entry.zone.id;
        if self.has_quorum(&entry.at) && !entry.at.is_recovering {
            return Err(Error::conflict(
                "the zone has a quorum and needs no recovery; omit --recover",
            ));
        }
        let Some(&survivor) = to.first().filter(|it| entry.at.holders.contains(it)) else {
            return Err(Error::invalid(
                "a recovery continues from a surviving replica; name its node first, and see `nexus zones placement`",
            ));
        };
        tracing::warn!(
            zone = id,
            node = shown(survivor),
            "recovering a zone from one replica"
        );
        // The zone's next step does the work, also under another coordinator.
        let recovers = |at: &mut Assignment| {
            self.set_leader(at, survivor);
            (at.replicas, at.is_recovering) = ([survivor].into(), true);
            true
        };
        self.edit(id, recovers).await.map(drop)
    }
}

fn no_zone(name: &str) -> Error {
    Error::not_found("there is no such zone; see `nexus zones list`").with("zone", shown_text(name))
}
