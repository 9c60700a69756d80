//! Adapts the Raft driver to the traits through which `nexus-host` runs a cluster member.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use nexus_driver_raft::{self as driver, Cluster, Following, Leadership, ROOT, ZoneCopies};
use nexus_fs::{Housekeeper, Stores};
use nexus_host::{ReadBarrier, SharedZone, SharedZones, Term, for_the_leader};
use nexus_kernel::{Error, Kind, Metastore, Result, Revision};
use nexus_placement::{Assignment, Member, NodeId};
use nexus_server::gateway::{Lane, Transport};
use nexus_server::mechanisms::Copies;
use nexus_server::member::{Condition, MemberZones, Replication};
use nexus_server::{ClusterAdmin, Stream};
use nexus_service_api::{Clock, SystemClock};
use nexus_store_api::{Metric, metrics};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::member_disk::MemberDisk;
use crate::config::MemberConfig;
use copies::RaftCopies;
pub(crate) use threads::start_member;

mod copies;
mod threads;

pub(crate) struct Raft {
    cluster: Arc<Cluster>,
    disk: Arc<MemberDisk>,
    config: MemberConfig,
    admin: Arc<dyn ClusterAdmin>,
    /// This member's latest term in the root zone, which may have ended.
    root: Mutex<Option<Leadership>>,
    /// The epoch and the replicas of each zone that has its own, by id.
    placed: Mutex<HashMap<String, (u64, Vec<NodeId>)>>,
    /// The ids of those among them that this member is to lead.
    led: Mutex<HashSet<String>>,
}

impl Raft {
    pub(crate) fn new(
        cluster: Arc<Cluster>,
        disk: Arc<MemberDisk>,
        config: MemberConfig,
        admin: Arc<dyn ClusterAdmin>,
    ) -> Self {
        // No member finishes joining before the coordinator has considered it.
        cluster.note_lacking(0, Vec::new());
        Self {
            cluster,
            disk,
            config,
            admin,
            root: Mutex::default(),
            placed: Mutex::default(),
            led: Mutex::default(),
        }
    }

    /// Compacts the metastores of the zones that other members lead. A leader compacts its own as a
    /// job.
    pub(crate) async fn compact_replicas(self: Arc<Self>, keeper: Arc<Housekeeper>) {
        // A follower closes a zone ten seconds after its last change.
        const LOOK_EVERY: Duration = Duration::from_secs(3);
        loop {
            sleep(LOOK_EVERY).await;
            for (zone, store) in self.disk.open_states().await {
                let Some(store) = store.upgrade().filter(|_| !self.leads(&zone)) else {
                    continue;
                };
                if store.reclaimable_bytes().await.is_ok_and(|bytes| bytes > 0) {
                    match keeper.compact(&*store).await {
                        Ok(bytes) => {
                            tracing::info!(zone, bytes, "compacted the metastore of a replica");
                        }
                        Err(error) => {
                            tracing::warn!(zone, %error, "could not compact the metastore of a replica");
                        }
                    }
                }
            }
        }
    }

    fn leads(&self, id: &str) -> bool {
        let is_placed = self.placed.lock().contains_key(id);
        match is_placed {
            true => self.led.lock().contains(id),
            false => self.cluster.health().is_leader,
        }
    }

    fn root(&self) -> Result<Leadership> {
        self.root.lock().clone().ok_or_else(|| {
            Error::unavailable("this node does not lead the root zone; retry the request")
        })
    }

    async fn lead(&self, id: &str) -> Result<Leadership> {
        let is_placed = self.placed.lock().contains_key(id);
        match id {
            ROOT => self.root(),
            _ if is_placed => self.cluster.lead_zone(id).await,
            _ => self.cluster.zone(&self.root()?, id).await,
        }
    }
}

#[async_trait]
impl nexus_host::Cluster for Raft {
    async fn term(&self) -> Arc<dyn Term> {
        let root = self.cluster.leadership().await;
        *self.root.lock() = Some(root.clone());
        Arc::new(RootTerm(root))
    }

    async fn follow(&self, id: &str) -> Result<(SharedZone, BoxFuture<'static, ()>)> {
        let following = self.cluster.follow(id).await?;
        let zone = followed(&following);
        let cluster = Arc::clone(&self.cluster);
        let ended = async move {
            tokio::select! {
                () = following.ended() => {}
                _ = cluster.leadership() => {}
            }
        };
        Ok((zone, Box::pin(ended)))
    }

    fn may_serve_reads(&self) -> bool {
        let own = self.cluster.health();
        !(own.is_witness || own.is_drained || own.is_leader)
    }

    fn check_ready(&self) -> Result<Revision> {
        self.cluster.health().check_ready()
    }

    fn metrics(&self) -> Vec<Metric> {
        let own = self.cluster.health();
        let mut all = metrics! {
            "cluster_is_leader" = Now(own.is_leader.into()), "Whether this member is the leader";
            "cluster_has_leader" = Now(own.has_leader.into()), "Whether this member is the leader, or has heard from one in the last half second";
            "cluster_is_drained" = Now(own.is_drained.into()), "Whether this member is drained";
            "cluster_term" = Now(own.term), "The Raft term, which increases with each election";
            "cluster_members" = Now(own.members), "Members of the cluster";
            "cluster_voters" = Now(own.voters), "Members that vote";
            "cluster_members_unreachable" = Now(own.unreachable), "On the leader, the members that it has not heard from in the last half second; 0 on other members";
            "cluster_lag_entries" = Now(own.lag), "Committed entries of the root zone that this member has not applied, or on the leader, the most that a member lacks";
            "cluster_damaged_replicas" = Now(own.damaged_zones), "Zones whose replica on this member is damaged and is being rebuilt";
        };
        all.extend(self.disk.metrics());
        all
    }

    fn admin(self: Arc<Self>, _: Arc<MemberZones>) -> Arc<dyn ClusterAdmin> {
        Arc::clone(&self.admin)
    }

    async fn failed(&self) -> Error {
        self.cluster.failed().await
    }

    async fn hand_over(&self) {
        self.cluster.hand_over().await;
    }
}

#[async_trait]
impl Replication for Raft {
    fn id(&self) -> NodeId {
        self.cluster.id()
    }

    fn leader(&self) -> Option<NodeId> {
        self.cluster.leader()
    }

    fn members(&self) -> Vec<Member> {
        let members = self.cluster.members().into_iter();
        members.map(|it| nexus_api::convert!(Member { ..it.{id, address, is_witness, is_joining, is_leaving} })).collect()
    }

    fn is_drained(&self) -> bool {
        self.cluster.health().is_drained
    }

    fn condition(&self) -> Condition {
        Condition {
            is_stalled: self.cluster.health().is_stalled,
            spare_bytes: self.disk.spare_bytes(),
            damaged: self.cluster.damaged_zones(),
        }
    }

    fn is_placed(&self) -> bool {
        self.cluster.is_placed()
    }

    async fn begin_placement(&self) -> Result<Vec<NodeId>> {
        self.cluster.begin_placement(&self.root()?).await
    }

    fn note_lacking(&self, zones: usize, considered: Vec<NodeId>) {
        self.cluster.note_lacking(zones, considered);
    }

    fn assign(&self, changes: &[(&str, Option<&Assignment>)]) {
        let mut placed = self.placed.lock();
        for &(id, at) in changes {
            match at.filter(|at| at.is_placed()) {
                Some(at) => placed.insert(
                    id.to_owned(),
                    (at.epoch, at.replicas.iter().copied().collect()),
                ),
                None => placed.remove(id),
            };
            match at.is_some_and(|at| at.leader == self.cluster.id()) {
                true => self.led.lock().insert(id.to_owned()),
                false => self.led.lock().remove(id),
            };
            let assignment = at.map(|at| driver::Assignment {
                epoch: at.epoch,
                leader: at.leader,
                holders: at.holders.iter().copied().collect(),
            });
            self.cluster.assign(id, assignment);
        }
        self.cluster.assignments_complete();
    }

    async fn prepare_successor(&self, zone: &str, successor: NodeId) -> Result<()> {
        self.cluster.until_caught_up(zone, successor).await
    }

    async fn replicate(&self, zone: &str, epoch: u64, voters: &[NodeId]) -> Result<()> {
        self.cluster.set_replicas(zone, epoch, voters).await
    }

    async fn recover(&self, zone: &str, epoch: u64) -> Result<()> {
        self.cluster.recover_zone(zone, epoch).await
    }
}

#[async_trait]
impl Transport for Raft {
    async fn connect(&self, node: NodeId, lane: Lane) -> Result<Box<dyn Stream>> {
        let lane = match lane {
            Lane::Clients => driver::Lane::Clients,
            Lane::Members => driver::Lane::Members,
        };
        Ok(Box::new(self.cluster.connect(node, lane).await?))
    }

    fn connections(&self) -> BoxStream<'static, (Lane, Box<dyn Stream>)> {
        self.cluster
            .connections()
            .map(|(lane, stream)| match lane {
                driver::Lane::Clients => (Lane::Clients, Box::new(stream) as _),
                driver::Lane::Members => (Lane::Members, Box::new(stream) as _),
            })
            .boxed()
    }
}

struct RootTerm(Leadership);

#[async_trait]
impl Term for RootTerm {
    fn number(&self) -> u64 {
        self.0.number()
    }

    async fn confirm(&self) -> Result<()> {
        self.0.confirm().await
    }

    async fn ended(&self) {
        self.0.ended().await;
    }
}

#[async_trait]
impl SharedZones for Raft {
    async fn create(&self, id: &str) -> Result<()> {
        let placed = self.placed.lock().get(id).cloned();
        match placed {
            Some((epoch, replicas)) => self.cluster.found_zone_on(id, epoch, &replicas).await,
            None => self.cluster.found_zone(id).await,
        }
    }

    async fn open(&self, id: &str, name: &str) -> Result<SharedZone> {
        let term = self.lead(id).await?;
        led(
            term,
            Scope::Cluster {
                by_lease: self.config.lease_reads,
                on_all: self.config.waits_for_all(name),
            },
        )
        .await
    }

    async fn erase(&self, id: &str) -> Result<()> {
        self.cluster.erase_zone(id).await
    }

    fn imports_locally(&self) -> bool {
        true
    }

    async fn replicate(&self, id: &str) -> Result<()> {
        let root = self.root()?;
        self.create(id).await?;
        loop {
            match self.lead(id).await {
                Err(error) if error.kind() == Kind::Unavailable => {
                    root.confirm().await?;
                    tracing::info!(id, %error, "waiting for the other members to fetch a restored zone");
                    sleep(Duration::from_secs(1)).await;
                }
                led => return led.map(drop),
            }
        }
    }
}

/// What a zone's Raft group spans.
#[derive(Clone, Copy)]
pub(super) enum Scope {
    Cluster {
        /// Whether reads rely on the leader's lease.
        by_lease: bool,
        /// Whether contents must reach all members.
        on_all: bool,
    },
    Sites,
}

/// Returns the stores of a zone that this node leads, in the zone's consistency mode.
pub(super) async fn led(term: Leadership, scope: Scope) -> Result<SharedZone> {
    let copies = Arc::new(RaftCopies {
        zone: ZoneCopies::open(term.clone(), SystemClock.now()).await?,
        in_cluster: matches!(scope, Scope::Cluster { .. }),
    });
    // Every request passes the read barrier, which confirms the term, so the metastore need not
    // confirm it again.
    let metastore = term.metastore_unconfirmed();
    let objects = match scope {
        Scope::Cluster { on_all: true, .. } => term.objects_on_all(),
        _ => term.objects(),
    };
    Ok(SharedZone {
        stores: Stores { metastore, objects },
        barrier: Arc::new(LeaderBarrier {
            term,
            by_lease: matches!(scope, Scope::Cluster { by_lease: true, .. }),
            copies,
        }),
        is_read_only: false,
    })
}

/// The leader's read barrier. A leader that was paused or partitioned may not know that it has been
/// replaced, and must not serve reads from memory without confirming its term.
struct LeaderBarrier {
    term: Leadership,
    by_lease: bool,
    copies: Arc<RaftCopies>,
}

#[async_trait]
impl ReadBarrier for LeaderBarrier {
    async fn confirm_since(&self, then: Instant) -> Result<()> {
        match self.by_lease {
            true => self.term.confirm_by_lease(then).await,
            false => self.term.confirm_since(then).await,
        }
    }

    fn copies(&self) -> Option<Arc<dyn Copies>> {
        Some(self.copies.clone())
    }

    async fn admit_change(&self) -> Result<()> {
        self.term.catch_up().await
    }
}

struct FollowerBarrier(Following);

/// Returns a follower's stores of a zone.
pub(super) fn followed(following: &Following) -> SharedZone {
    let (metastore, objects) = (following.metastore(), following.objects());
    SharedZone {
        stores: Stores { metastore, objects },
        barrier: Arc::new(FollowerBarrier(following.clone())),
        is_read_only: true,
    }
}

#[async_trait]
impl ReadBarrier for FollowerBarrier {
    async fn confirm_since(&self, then: Instant) -> Result<()> {
        let confirmed = self.0.confirm_since(then).await;
        confirmed.map_err(|_| for_the_leader())
    }
}
