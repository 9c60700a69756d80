//! Adapts the Raft driver to the traits through which `nexus-host` runs a cluster member.

use std::sync::Arc;

use async_trait::async_trait;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use nexus_driver_raft::{Cluster, Following, Leadership, ROOT};
use nexus_fs::Stores;
use nexus_host::{ReadBarrier, SharedZone, SharedZones, Term, for_the_leader};
use nexus_kernel::{Error, Result, Revision};
use nexus_server::Stream;
use nexus_store_api::{Metric, metrics};
use tokio::time::Instant;

use crate::config::MemberConfig;

#[derive(Clone)]
pub(crate) struct Raft {
    pub cluster: Arc<Cluster>,
    pub config: MemberConfig,
}

#[async_trait]
impl nexus_host::Cluster for Raft {
    async fn term(&self) -> Arc<dyn Term> {
        let (root, raft) = (self.cluster.leadership().await, self.clone());
        Arc::new(LeaderTerm { raft, root })
    }

    async fn follow(&self, id: &str) -> Result<(SharedZone, BoxFuture<'static, ()>)> {
        let following = self.cluster.follow(id).await?;
        let (metastore, objects) = (following.metastore(), following.objects());
        let zone = SharedZone {
            stores: Stores { metastore, objects },
            barrier: Arc::new(FollowerBarrier(following.clone())),
            is_read_only: true,
        };
        Ok((zone, Box::pin(async move { following.ended().await })))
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
        metrics! {
            "cluster_is_leader" = Now(own.is_leader.into()), "Whether this member is the leader";
            "cluster_has_leader" = Now(own.has_leader.into()), "Whether this member is the leader, or has heard from one in the last half second";
            "cluster_is_drained" = Now(own.is_drained.into()), "Whether this member is drained";
            "cluster_term" = Now(own.term), "The Raft term, which increases with each election";
            "cluster_members" = Now(own.members), "Members of the cluster";
            "cluster_voters" = Now(own.voters), "Members that vote";
            "cluster_members_unreachable" = Now(own.unreachable), "On the leader, the members that it has not heard from in the last half second; 0 on other members";
            "cluster_lag_entries" = Now(own.lag), "Committed entries of the root zone that this member has not applied, or on the leader, the most that a member lacks";
            "cluster_damaged_replicas" = Now(own.damaged_zones), "Zones whose replica on this member is damaged and is being rebuilt";
        }
    }

    fn clients(&self) -> BoxStream<'static, Box<dyn Stream>> {
        let clients = self.cluster.clients();
        clients.map(|client| Box::new(client) as _).boxed()
    }

    async fn pass_on(&self, connection: Box<dyn Stream>) -> Result<(), (Box<dyn Stream>, Error)> {
        self.cluster.pass_on(connection).await
    }

    async fn failed(&self) -> Error {
        self.cluster.failed().await
    }

    async fn hand_over(&self) {
        self.cluster.hand_over().await;
    }
}

/// The leader's access to all zones, valid for one Raft term of the root zone.
struct LeaderTerm {
    raft: Raft,
    root: Leadership,
}

#[async_trait]
impl Term for LeaderTerm {
    async fn confirm(&self) -> Result<()> {
        self.root.confirm().await
    }

    async fn ended(&self) {
        self.root.ended().await;
    }
}

#[async_trait]
impl SharedZones for LeaderTerm {
    async fn create(&self, id: &str) -> Result<()> {
        self.raft.cluster.found_zone(id).await
    }

    async fn open(&self, id: &str, name: &str) -> Result<SharedZone> {
        let term = match id {
            ROOT => self.root.clone(),
            _ => self.raft.cluster.zone(&self.root, id).await?,
        };
        // Every request passes the read barrier, which confirms the term, so the metastore need not
        // confirm it again.
        let (metastore, by_lease) = (term.metastore_unconfirmed(), self.raft.config.lease_reads);
        let objects = match self.raft.config.waits_for_all(name) {
            true => term.objects_on_all(),
            false => term.objects(),
        };
        Ok(SharedZone {
            stores: Stores { metastore, objects },
            barrier: Arc::new(LeaderBarrier { term, by_lease }),
            is_read_only: false,
        })
    }

    async fn erase(&self, id: &str) -> Result<()> {
        self.raft.cluster.erase_zone(id).await
    }

    fn imports_locally(&self) -> bool {
        true
    }

    async fn replicate(&self, id: &str) -> Result<()> {
        self.raft.cluster.replicate_zone(&self.root, id).await
    }
}

/// The leader's read barrier. A leader that was paused or partitioned may not know that it has been
/// replaced, and must not serve reads from memory without confirming its term.
struct LeaderBarrier {
    term: Leadership,
    by_lease: bool,
}

#[async_trait]
impl ReadBarrier for LeaderBarrier {
    async fn confirm_since(&self, then: Instant) -> Result<()> {
        match self.by_lease {
            true => self.term.confirm_by_lease(then).await,
            false => self.term.confirm_since(then).await,
        }
    }

    async fn admit_change(&self) -> Result<()> {
        self.term.catch_up().await
    }
}

struct FollowerBarrier(Following);

#[async_trait]
impl ReadBarrier for FollowerBarrier {
    async fn confirm_since(&self, then: Instant) -> Result<()> {
        let confirmed = self.0.confirm_since(then).await;
        confirmed.map_err(|_| for_the_leader())
    }
}
