//! A running member. While it leads it opens the zones and serves the clients of all nodes; else it reads for its own, and passes
//! the rest on.
//!
//! A zone is opened anew for each term. So all that it and its services keep in memory is right, as on a single node.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_server::{Limits, Stream, Tls};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::environment::Environment;
use crate::open_node::OpenNode;
use crate::shared_zones::{SharedZone, SharedZones};
use follower::Follower;
pub use follower::for_the_leader;

mod follower;

/// How long requests under way have to be told that the term has ended.
const LAST_ANSWERS_WITHIN: Duration = Duration::from_millis(500);
/// How long they have when the node stops. Meanwhile it leads, and the whole cluster takes no new ones.
const FINISH_WITHIN: Duration = Duration::from_secs(1);

/// The consensus protocol, as one member sees it.
#[async_trait]
pub trait Cluster: Send + Sync + 'static {
    /// Waits until this node leads.
    async fn term(&self) -> Arc<dyn Term>;

    /// This node's replica of a zone, and a future that is ready when the replica must be opened again.
    async fn follow(&self, id: &str) -> Result<(SharedZone, BoxFuture<'static, ()>)>;

    /// Whether this node is a follower that may answer reads. Waits up to `patience` for an election.
    async fn follows(&self, patience: Duration) -> bool;

    /// The connections that members forward to this node.
    fn clients(&self) -> BoxStream<'static, Box<dyn Stream>>;

    /// Forwards a connection to the leader, or returns it with the reason.
    async fn pass_on(&self, connection: Box<dyn Stream>) -> Result<(), (Box<dyn Stream>, Error)>;

    /// Waits until this node cannot remain a member, and returns why.
    async fn failed(&self) -> Error;

    /// Makes another node the leader, if this one leads.
    async fn hand_over(&self);
}

/// All zones, for one term in which this node leads.
#[async_trait]
pub trait Term: SharedZones {
    /// Asks a quorum whether the term still lasts.
    async fn confirm(&self) -> Result<()>;

    /// Waits until the term is over.
    async fn ended(&self);
}

/// A member of a cluster.
pub struct Member {
    /// Its view of the cluster.
    pub cluster: Arc<dyn Cluster>,
    /// What its zones have in common.
    pub environment: Environment,
    /// The certificate of the port for clients.
    pub tls: Option<Tls>,
    /// Whether it answers reads while it does not lead.
    pub follower_reads: bool,
    /// The longest that a shutdown may wait for requests.
    pub shutdown_deadline: Duration,
    /// Cancelled to stop it.
    pub stop: CancellationToken,
}

impl Member {
    /// Serves until it is stopped, and then hands over; or until it fails.
    #[compile_once]
    pub async fn serve(&self, listener: TcpListener) -> Result<()> {
        let follower = Arc::new(Follower::new(&self.cluster, self.follower_reads));
        let leading = async {
            while let Some(term) = self.stop.run_until_cancelled(self.cluster.term()).await {
                match Box::pin(self.lead(&term)).await {
                    Err(error) if term.confirm().await.is_ok() => return Err(error),
                    Err(error) => tracing::debug!(
                        ?error,
                        "the zone was not closed well, as the term had ended"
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

    /// For one term, or until the node stops.
    async fn lead(&self, term: &Arc<dyn Term>) -> Result<()> {
        let mut environment = self.environment.clone();
        environment.storage.shared = Some(term.clone());
        let mut node = OpenNode::open(environment, None).await?;
        let (app, mut services) = node.start_services().await?;
        services.tls.clone_from(&self.tls);
        let ending = || async {
            tokio::select! {
                () = term.ended() => LAST_ANSWERS_WITHIN,
                () = self.stop.cancelled() => self.shutdown_deadline.min(FINISH_WITHIN),
            }
        };
        tracing::info!("serving");
        tokio::select! {
            () = nexus_server::serve_relayed(self.cluster.clients(), app, services, async { _ = ending().await }) => {}
            () = async { tokio::time::sleep(ending().await).await } => tracing::warn!("requests still under way are cut off"),
        }
        node.close().await
    }
}
