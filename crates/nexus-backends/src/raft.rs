//! Adapts the Raft driver to the traits through which `nexus-host` runs a cluster member.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use nexus_app::member::{Condition, MemberZones, Replication};
use nexus_app::{ClusterAdmin, ConsistencyCheck};
use nexus_config::{Config, MemberConfig};
use nexus_driver_raft::{self as driver, Cluster, Following, Leadership, ROOT, ZoneCopies};
use nexus_fs::Housekeeper;
use nexus_host::{Backend, OpenStores, Term, for_the_leader};
use nexus_kernel::{Error, Kind, Metastore, Result, Revision};
use nexus_placement::{Assignment, Member, NodeId};
use nexus_server::Stream;
use nexus_server::gateway::{Lane, Transport};
use nexus_service_api::{Clock, SystemClock};
use nexus_services::zones::ListedZone;
use nexus_store_api::{Metric, metrics};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::member_disk::MemberDisk;
use crate::Local;
use crate::access::Joined;
use crate::bucket::with_bucket;
pub use crate::member_disk::on_member_disk;
pub use admin::Admin;
use copies::RaftCopies;
pub(crate) use threads::start_member;

mod admin;
mod copies;
pub mod setup;
mod threads;

struct Raft {
    cluster: Arc<Cluster>,
    disk: Arc<MemberDisk>,
    /// A zone is imported into local stores, from which the other members then fetch it.
    staging: Local,
    config: MemberConfig,
    admin: Arc<dyn ClusterAdmin>,
    /// This member's latest term in the root zone, which may have ended.
    root: Mutex<Option<Leadership>>,
    /// The epoch and the replicas of each zone that has its own, by id.
    placed: Mutex<HashMap<String, (u64, Vec<NodeId>)>>,
    /// The ids of those among them that this member is to lead.
    led: Mutex<HashSet<String>>,
}

/// Starts the member whose data folder the caller has locked.
#[nexus_macros::compile_once]
pub async fn start(
    config: &Config,
    keeper: Option<Arc<Housekeeper>>,
    stop: CancellationToken,
) -> Result<Joined> {
    let admin = Arc::new(Admin(config.data.clone()));
    let (credentials, disk) = (admin.credentials()?, Arc::new(MemberDisk::open(config)?));
    tracing::info!(node = credentials.id(), "a member of a cluster");
    let cluster = Arc::new(start_member(credentials, disk.clone(), &config.member).await?);
    // No member finishes joining before the coordinator has considered it.
    cluster.note_lacking(0, Vec::new());
    let raft = Arc::new(Raft {
        cluster,
        disk,
        staging: Local::new(config),
        config: config.member.clone(),
        admin,
        root: Mutex::default(),
        placed: Mutex::default(),
        led: Mutex::default(),
    });
    if let (Some(keeper), Some(_)) = (keeper, config.housekeeping.every) {
        tokio::spawn(stop.run_until_cancelled_owned(Arc::clone(&raft).compact_replicas(keeper)));
    }
    Ok(Joined {
        backend: with_bucket(config, raft.clone()),
        cluster: raft.clone(),
        is_first: false,
        leave: Box::pin(async move {
            raft.cluster.stop().await;
            raft.disk.close_all().await
        }),
    })
}

impl Raft {
    /// Compacts the metastores of the zones that other members lead. A leader compacts its own as a
    /// job.
    async fn compact_replicas(self: Arc<Self>, keeper: Arc<Housekeeper>) {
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

    fn may_serve_reads(&self) -> bool {
        let own = self.cluster.health();
        !(own.is_witness || own.is_drained || own.is_leader)
    }

    fn check_ready(&self) -> Result<Revision> {
        self.cluster.health().check_ready()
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

#[nexus_macros::forward(self.cluster)]
#[async_trait]
impl Replication for Raft {
    fn members(&self) -> Vec<Member> {
        let members = self.cluster.members().into_iter();
        members.map(|it| nexus_api::convert!(Member { ..it.{id, address, is_witness, is_joining, is_leaving} })).collect()
    }

    fn is_drained(&self) -> bool {
        self.cluster.health().is_drained
    }

    async fn yield_root_to(&self, successors: &[NodeId]) {
        for &node in successors {
            if !self.cluster.health().is_leader {
                return;
            }
            let transfer = nexus_app::ClusterChange::Transfer(nexus_placement::shown(node));
            match self.admin.change(transfer).await {
                Ok(()) => return,
                Err(error) => tracing::debug!(%error, "a member did not take the root zone"),
            }
        }
    }

    fn condition(&self) -> Condition {
        Condition {
            is_stalled: self.cluster.health().is_stalled,
            spare_bytes: self.disk.spare_bytes(),
            damaged: self.cluster.damaged_zones(),
        }
    }

    async fn begin_placement(&self) -> Result<Vec<NodeId>> {
        self.cluster.begin_placement(&self.root()?).await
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

    fn id(&self) -> NodeId;
    fn leader(&self) -> Option<NodeId>;
    fn is_placed(&self) -> bool;
    fn note_lacking(&self, zones: usize, considered: Vec<NodeId>);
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

#[nexus_macros::forward(self.0)]
#[async_trait]
impl Term for RootTerm {
    fn number(&self) -> u64;
    async fn confirm(&self) -> Result<()>;
    async fn ended(&self);
}

#[async_trait]
impl Backend for Raft {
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

    async fn create(&self, ListedZone { id, .. }: &ListedZone) -> Result<()> {
        let placed = self.placed.lock().get(id).cloned();
        match placed {
            Some((epoch, replicas)) => self.cluster.found_zone_on(id, epoch, &replicas).await,
            None => self.cluster.found_zone(id).await,
        }
    }

    async fn open(&self, zone: Option<&ListedZone>) -> Result<OpenStores> {
        let (id, name) = zone.map_or((ROOT, nexus_api::ROOT_ZONE), |zone| (&zone.id, &zone.name));
        let (by_lease, on_all) = (self.config.lease_reads, self.config.waits_for_all(name));
        led(self.lead(id).await?, Scope::Cluster { by_lease, on_all }).await
    }

    async fn follow(&self, id: &str) -> Result<(OpenStores, BoxFuture<'static, ()>)> {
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

    async fn erase(&self, zone: &ListedZone, _: bool) -> Result<()> {
        self.cluster.erase_zone(&zone.id).await
    }

    async fn stage(&self, zone: &ListedZone) -> Result<OpenStores> {
        self.staging.stage(zone).await
    }

    fn may_be_staged(&self, zone: &ListedZone) -> bool {
        self.staging.may_be_staged(zone)
    }

    async fn publish(&self, zone: &ListedZone) -> Result<()> {
        let (root, id) = (self.root()?, &zone.id);
        self.create(zone).await?;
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
pub(super) async fn led(term: Leadership, scope: Scope) -> Result<OpenStores> {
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
    let by_lease = matches!(scope, Scope::Cluster { by_lease: true, .. });
    let barrier = Arc::new(LeaderBarrier { term, by_lease });
    let mut open = OpenStores::new(metastore, objects, Some(barrier));
    open.copies = Some(copies);
    Ok(open)
}

/// The leader's read barrier. A leader that was paused or partitioned may not know that it has been
/// replaced, and must not serve reads from memory without confirming its term.
struct LeaderBarrier {
    term: Leadership,
    by_lease: bool,
}

#[async_trait]
impl ConsistencyCheck for LeaderBarrier {
    async fn pass(&self) -> Result<()> {
        self.pass_since(Instant::now()).await
    }

    async fn pass_since(&self, then: Instant) -> Result<()> {
        match self.by_lease {
            true => self.term.confirm_by_lease(then).await,
            false => self.term.confirm_since(then).await,
        }
    }

    async fn pass_for_now(&self) -> Result<()> {
        self.term.catch_up().await
    }
}

struct FollowerBarrier(Following);

/// Returns a follower's stores of a zone.
pub(super) fn followed(following: &Following) -> OpenStores {
    let barrier = Arc::new(FollowerBarrier(following.clone()));
    let mut open = OpenStores::new(following.metastore(), following.objects(), Some(barrier));
    open.is_read_only = true;
    open
}

#[async_trait]
impl ConsistencyCheck for FollowerBarrier {
    async fn pass(&self) -> Result<()> {
        self.pass_since(Instant::now()).await
    }

    async fn pass_since(&self, then: Instant) -> Result<()> {
        let confirmed = self.0.confirm_since(then).await;
        confirmed.map_err(|_| for_the_leader())
    }
}
