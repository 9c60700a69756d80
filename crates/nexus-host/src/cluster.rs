//! The life cycle of a cluster member. It serves the zones that are assigned to it for as long as it
//! runs, and the root zone and the coordinator for each term in which it is elected.
//!
//! A zone is reopened for each of its terms. Everything that it and its services cache in memory is
//! therefore valid, as on a single node.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::FutureExt;
use nexus_app::member::{MemberParts, MemberZones, Replication};
use nexus_app::{ClusterAdmin, Replicas};
use nexus_kernel::{Error, Result, Revision};
use nexus_macros::compile_once;
use nexus_placement::{Policy, Profile};
use nexus_server::gateway::{Gateway, Transport};
use nexus_services::rates::Rates;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::environment::Environment;
use crate::open_node::OpenNode;
use crate::zones::ZoneStores;
use follower::Follower;
use gauges::MemberGauges;

mod follower;
mod gauges;

/// How long a member that stops waits for others to take over its zones.
const HAND_OVER_WITHIN: Duration = Duration::from_secs(4);
/// How long the requests that it is still serving or forwarding then have to finish.
const FINISH_WITHIN: Duration = Duration::from_secs(1);

/// One member's interface to the driver of its cluster. Its backend opens the root zone for
/// the latest [term](Self::term), and any other zone by becoming its leader.
#[async_trait]
pub trait Cluster: Replication + Transport {
    /// Waits until this member leads the root zone, and returns its term.
    async fn term(&self) -> Arc<dyn Term>;

    /// Returns whether this member has replicas that clients may read while it follows.
    fn may_serve_reads(&self) -> bool {
        false
    }

    /// Returns the revision of this member's root zone, or why clients should use another member.
    fn check_ready(&self) -> Result<Revision>;

    /// Returns what serves the API's operations on the cluster.
    fn admin(self: Arc<Self>, member: Arc<MemberZones>) -> Arc<dyn ClusterAdmin>;

    /// Waits until this node can no longer be a member, and returns the reason.
    async fn failed(&self) -> Error;

    /// Lets another member lead the root zone, if this one does.
    async fn hand_over(&self);
}

/// One term in which this member leads the root zone.
#[async_trait]
pub trait Term: Send + Sync + 'static {
    /// Returns a number that is greater than that of every earlier term.
    fn number(&self) -> u64;

    /// Confirms that the term has not ended.
    async fn confirm(&self) -> Result<()>;

    /// Waits until the term is over.
    async fn ended(&self);
}

/// A member of a cluster.
pub struct Member {
    /// The member's interface to the cluster.
    pub cluster: Arc<dyn Cluster>,
    /// The drivers and settings that its zones share, including the TLS configuration and the
    /// sandboxes.
    pub environment: Environment,
    /// What it reports about itself.
    pub profile: Profile,
    /// The settings of placement.
    pub policy: Policy,
    /// Whether it serves reads from the replicas of zones that others lead.
    pub follower_reads: bool,
    /// The longest that a shutdown may wait for requests.
    pub shutdown_deadline: Duration,
    /// Cancel this token to stop the member.
    pub stop: CancellationToken,
}

impl Member {
    /// Serves clients until the member fails or is stopped. When it is stopped, it hands over its
    /// zones first.
    #[compile_once]
    pub async fn serve(&self, listener: TcpListener) -> Result<()> {
        let environment = self.environment.clone();
        let (cache, driver) = environment.storage.drivers.open_cache().await?;
        // The cache store in memory, which no other member sees, has no driver.
        let shared_cache = driver.is_some().then(|| Arc::clone(&cache));
        let (rates, drivers) = (
            Arc::new(Rates::new(environment.rate, cache)),
            Vec::from_iter(driver),
        );
        let stores = Arc::new(ZoneStores::new(environment, Arc::clone(&rates)));
        let sites = self.environment.storage.sites.clone();
        let parts = MemberParts {
            cluster: self.cluster.clone(),
            host: stores.clone(),
            rates: Arc::clone(&rates),
            clock: Arc::clone(&self.environment.zone.clock),
            profile: self.profile.clone(),
            policy: self.policy,
            replicas: sites.map(|(_, groups)| Arc::new(Replicas::new(groups))),
        };
        let (follower, health) = (
            Arc::new(Follower::new(self)),
            Arc::new(MemberGauges::new(self, &drivers)),
        );
        let gateway = self.environment.tenant().sync_scope(|| {
            Gateway::new(
                parts,
                self.cluster.clone(),
                follower.clone(),
                health.clone(),
                shared_cache,
            )
        });
        health.zones.get_or_init(|| Arc::clone(&gateway.member));
        let (member, tls) = (&gateway.member, self.environment.services.tls.clone());
        let mut serving = Box::pin(Arc::clone(&gateway).serve(listener, tls));
        let served = tokio::select! {
            () = &mut serving => unreachable!("it serves until the member is closing"),
            never = Arc::clone(member).run() => match never {},
            never = Box::pin(follower.keep_open(&self.environment, &gateway, rates)) => match never {},
            error = self.cluster.failed() => Err(error),
            led = Box::pin(self.lead_until_stopped(&gateway, &stores)) => led,
        };
        member.closing.cancel();
        gateway.end_term().await;
        drop(timeout(self.shutdown_deadline.min(FINISH_WITHIN), serving).await);
        let closing = async {
            member.close().await;
            stores
                .close()
                .await
                .and(nexus_store_api::opened::close(drivers).await)
        };
        // Without a quorum, zones cannot store their last state, and need not.
        match timeout(HAND_OVER_WITHIN, closing).await {
            Ok(Ok(())) => {}
            outcome => tracing::debug!(?outcome, "the zones did not close cleanly"),
        }
        served
    }

    async fn lead_until_stopped(&self, gateway: &Gateway, stores: &Arc<ZoneStores>) -> Result<()> {
        let emptied = async {
            self.stop.cancelled().await;
            let draining = Arc::clone(&gateway.member).drain(gateway.member.id);
            if !matches!(timeout(HAND_OVER_WITHIN, draining).await, Ok(Ok(()))) {
                tracing::warn!(
                    "stopping before other members have taken over all zones of this one"
                );
            }
        };
        let emptied = pin!(emptied);
        let emptied = emptied.shared();
        loop {
            let term = tokio::select! {
                biased;
                () = emptied.clone() => break,
                term = self.cluster.term() => term,
            };
            match Box::pin(self.lead(&*term, gateway, stores, emptied.clone())).await {
                Err(error) if term.confirm().await.is_ok() => return Err(error),
                Err(error) => tracing::debug!(
                    ?error,
                    "the root zone did not close cleanly because the term had ended"
                ),
                Ok(()) => {}
            }
        }
        self.cluster.hand_over().await;
        Ok(())
    }

    /// Serves the root zone and coordinates for one term, or until `stop` completes.
    async fn lead(
        &self,
        term: &dyn Term,
        gateway: &Gateway,
        stores: &Arc<ZoneStores>,
        stop: impl Future<Output = ()>,
    ) -> Result<()> {
        let mut environment = stores.environment.clone();
        // The site's replicas must not be closed when the term ends.
        environment.storage.sites = None;
        let mut node =
            OpenNode::open_with(environment, None, Some(Arc::clone(&stores.rates))).await?;
        let served = async {
            let (app, mut services, coordinator) = node
                .start_coordinating(&gateway.member, term.number())
                .await?;
            services.cluster = Some(Arc::clone(&self.cluster).admin(Arc::clone(&gateway.member)));
            gateway.begin_term(app, services);
            tracing::info!("serving");
            // It has a task of its own, so that planning delays no new connection.
            let mut coordinating = JoinSet::from_iter([coordinator.run()]);
            let ended = tokio::select! {
                Some(Err(why)) = coordinating.join_next() => Err(Error::unavailable("the coordinator has failed").because(why)),
                () = term.ended() => Ok(()),
                () = stop => Ok(()),
            };
            coordinating.shutdown().await;
            gateway.end_term().await;
            ended
        };
        let served = Box::pin(served).await;
        served.and(node.close().await)
    }
}
