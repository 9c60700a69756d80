//! The life cycle of a cluster member. The leader opens the zones and serves the clients of all
//! members. A follower serves reads for its own clients and forwards their other requests to the
//! leader.
//!
//! Zones are reopened for each term. Everything that a zone and its services cache in memory is
//! therefore valid, as on a single node.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use nexus_kernel::{Error, Result, Revision};
use nexus_macros::compile_once;
use nexus_server::{ClusterAdmin, Limits, Sandboxes, Stream, Tls};
use nexus_store_api::Metric;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::environment::Environment;
use crate::open_node::OpenNode;
use crate::shared_zones::{SharedZone, SharedZones};
use follower::Follower;
pub use follower::for_the_leader;
use gauges::MemberGauges;

mod follower;
mod gauges;

/// How long requests in progress have to return a response after the term has ended.
const LAST_ANSWERS_WITHIN: Duration = Duration::from_millis(500);
/// How long requests in progress have to finish when the node stops. The node is still the leader
/// meanwhile, so the whole cluster accepts no new requests.
const FINISH_WITHIN: Duration = Duration::from_secs(1);

/// One member's interface to the consensus protocol.
#[async_trait]
pub trait Cluster: Send + Sync + 'static {
    /// Waits until this member is the leader, and returns its term.
    async fn term(&self) -> Arc<dyn Term>;

    /// Returns this member's replica of a zone, and a future that completes when the replica must
    /// be reopened.
    async fn follow(&self, id: &str) -> Result<(SharedZone, BoxFuture<'static, ()>)>;

    /// Returns whether this member has replicas that clients may read while it follows.
    fn may_serve_reads(&self) -> bool;

    /// Returns the revision of this member's root zone, or why clients should use another member.
    fn check_ready(&self) -> Result<Revision>;

    /// Returns this member's view of the cluster. It must not wait.
    fn metrics(&self) -> Vec<Metric>;

    /// Returns the client connections that members forward to this one.
    fn clients(&self) -> BoxStream<'static, Box<dyn Stream>>;

    /// Forwards a connection to the leader. On failure, returns the connection with the error.
    async fn pass_on(&self, connection: Box<dyn Stream>) -> Result<(), (Box<dyn Stream>, Error)>;

    /// Waits until this node can no longer be a member, and returns the reason.
    async fn failed(&self) -> Error;

    /// Transfers leadership to another member, if this one is the leader.
    async fn hand_over(&self);
}

/// Access to all zones for one term in which this member is the leader.
#[async_trait]
pub trait Term: SharedZones {
    /// Confirms with a quorum that the term has not ended.
    async fn confirm(&self) -> Result<()>;

    /// Waits until the term is over.
    async fn ended(&self);
}

/// A member of a cluster.
pub struct Member {
    /// The member's interface to the cluster.
    pub cluster: Arc<dyn Cluster>,
    /// The drivers and settings that its zones share.
    pub environment: Environment,
    /// The TLS configuration of the client port.
    pub tls: Option<Tls>,
    /// Serves the API's operations on the cluster.
    pub admin: Arc<dyn ClusterAdmin>,
    /// The sandboxes, which run on this member while it is the leader.
    pub sandboxes: Option<Arc<Sandboxes>>,
    /// Whether the member serves reads while it is a follower.
    pub follower_reads: bool,
    /// The longest that a shutdown may wait for requests.
    pub shutdown_deadline: Duration,
    /// Cancel this token to stop the member.
    pub stop: CancellationToken,
}

impl Member {
    /// Serves clients until the member fails or is stopped. When it is stopped, it transfers
    /// leadership first.
    #[compile_once]
    pub async fn serve(&self, listener: TcpListener) -> Result<()> {
        let follower = Arc::new(Follower::new(self));
        let leading = async {
            while let Some(term) = self.stop.run_until_cancelled(self.cluster.term()).await {
                match Box::pin(self.lead(&term, &follower)).await {
                    Err(error) if term.confirm().await.is_ok() => return Err(error),
                    Err(error) => tracing::debug!(
                        ?error,
                        "the zone did not close cleanly because the term had ended"
                    ),
                    Ok(()) => {}
                }
            }
            self.cluster.hand_over().await;
            Ok(())
        };
        tokio::select! {
            never = nexus_server::relay(listener, self.tls.clone(), Limits::default(), follower.clone()) => match never {},
            error = self.cluster.failed() => Err(error),
            Err(error) = Box::pin(follower.keep_open(&self.environment)) => Err(error),
            led = leading => led,
        }
    }

    /// Serves as the leader for one term, or until the node stops.
    async fn lead(&self, term: &Arc<dyn Term>, follower: &Follower) -> Result<()> {
        let mut environment = self.environment.clone();
        environment.storage.shared = Some(term.clone());
        let mut node = OpenNode::open(environment, None).await?;
        let (mut app, mut services) = node.start_services().await?;
        services.tls.clone_from(&self.tls);
        services.cluster = Some(Arc::clone(&self.admin));
        services.sandboxes.clone_from(&self.sandboxes);
        app.gauges = MemberGauges::beside(&self.cluster, app.gauges);
        let ending = || async {
            tokio::select! {
                () = term.ended() => LAST_ANSWERS_WITHIN,
                () = self.stop.cancelled() => self.shutdown_deadline.min(FINISH_WITHIN),
            }
        };
        tracing::info!("serving");
        let clients = self.cluster.clients();
        follower.is_leading.send_replace(true);
        let shutdown = async {
            ending().await;
            follower.is_leading.send_replace(false);
        };
        tokio::select! {
            biased;
            () = nexus_server::serve_relayed(clients, app, services, shutdown) => {}
            () = async { tokio::time::sleep(ending().await).await } => tracing::warn!("aborting requests that are still in progress"),
        }
        node.close().await
    }
}
