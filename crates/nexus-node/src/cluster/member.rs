//! A running member. While it leads it opens the zones and serves the clients of all nodes; else it reads for its own, and passes
//! the rest on.
//!
//! A zone is opened anew for each term. So all that it and its services keep in memory is right, as on a single node.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use nexus_api::ROOT_ZONE;
use nexus_driver_raft::{Cluster, Leadership};
use nexus_kernel::{Error, Kind, Result};
use nexus_server::{Gate, Limits, Reader, Relay, Stream, Tls};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::commands::{check, credentials, opening};
use super::reading::Reading;
use crate::certificate;
use crate::config::Config;
use crate::data_folder::DataFolder;
use crate::drivers::replicated::{self, MemberDisk};
use crate::drivers::{self, Drivers, Opening, Replicated};
use crate::open_zone::{Environment, OpenZone};
use crate::zone_places;
use crate::zones::ZoneStores;

/// How long requests under way have to be told that the term has ended.
const LAST_ANSWERS_WITHIN: Duration = Duration::from_millis(500);
/// How long they have when the node stops. Meanwhile it leads, and the whole cluster takes no new ones.
const FINISH_WITHIN: Duration = Duration::from_secs(1);
const ELECTION_WITHIN: Duration = Duration::from_secs(1);

struct Member {
    config: Config,
    environment: Environment,
    tls: Option<Tls>,
    cluster: Arc<Cluster>,
    stop: CancellationToken,
}

/// A task that serves until `stop`, or until it has logged why it cannot; and the fingerprint of the port.
pub(crate) async fn start(
    config: Config,
    listener: TcpListener,
    stop: CancellationToken,
) -> Result<(JoinHandle<()>, Option<String>)> {
    check(&config)?;
    let (environment, folder) = (
        Environment::new(&config)?,
        DataFolder::open_of_member(&config.data)?,
    );
    let tls = certificate::open(&config, Some(folder.path()))?;
    let fingerprint = tls.as_ref().map(|tls| tls.fingerprint().to_owned());
    let (credentials, disk) = (
        credentials(&config)?,
        Arc::new(MemberDisk::open(&opening(&config, &environment))?),
    );
    tracing::info!(node = credentials.id(), "a member of a cluster");
    let cluster = Cluster::start(
        credentials,
        disk.clone(),
        Arc::clone(&environment.clock),
        &*environment.entropy,
    );
    let cluster = Arc::new(Box::pin(cluster).await?);
    let member = Member {
        config,
        environment,
        tls,
        cluster,
        stop,
    };
    let serving = async move {
        let served = Box::pin(member.serve(listener)).await;
        member.cluster.stop().await;
        if let Err(error) = served.and(disk.close_all().await) {
            tracing::error!(?error, "this node leaves its cluster to the others");
        }
        drop(folder);
    };
    Ok((tokio::spawn(serving), fingerprint))
}

impl Member {
    async fn serve(&self, listener: TcpListener) -> Result<()> {
        let reading = Arc::new(Reading::default());
        let relay = Arc::new(ToTheLeader {
            cluster: Arc::clone(&self.cluster),
            reading: self
                .config
                .member
                .follower_reads
                .then(|| Arc::clone(&reading)),
        });
        let leading = async {
            while let Some(leadership) = self
                .stop
                .run_until_cancelled(self.cluster.leadership())
                .await
            {
                match Box::pin(self.lead(&leadership)).await {
                    Err(error) if leadership.confirm().await.is_ok() => return Err(error),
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
            never = nexus_server::relay(listener, self.tls.clone(), Limits::default(), relay) => match never {},
            error = self.cluster.failed() => Err(error),
            Err(error) = Box::pin(reading.keep_open(&self.cluster, &self.config, &self.environment)) => Err(error),
            led = leading => led,
        }
    }

    /// For one term, or until the node stops.
    async fn lead(&self, leadership: &Leadership) -> Result<()> {
        let (config, environment) = (&self.config, &self.environment);
        let drivers =
            replicated::drivers(&opening(config, environment), ROOT_ZONE, leadership).await?;
        let mut zone = Box::pin(OpenZone::on(
            drivers,
            ROOT_ZONE,
            None,
            config,
            Some(&config.data),
            environment,
        ))
        .await?;
        let led = Arc::new(Led {
            cluster: Arc::clone(&self.cluster),
            root: leadership.clone(),
        });
        let others = ZoneStores::new(&zone, config, Some(&config.data), environment, Some(led));
        let (app, mut services) = others.start_services(&mut zone).await?;
        services.tls.clone_from(&self.tls);
        services.gate = Some(StillLeading::gate(leadership.clone(), config));
        let clients = self
            .cluster
            .clients()
            .map(|client| Box::new(client) as Box<dyn Stream>);
        let ending = || async {
            tokio::select! {
                () = leadership.ended() => LAST_ANSWERS_WITHIN,
                () = self.stop.cancelled() => config.shutdown_deadline.min(FINISH_WITHIN),
            }
        };
        tracing::info!("serving");
        tokio::select! {
            () = nexus_server::serve_relayed(clients.boxed(), app, services, async { _ = ending().await }) => {}
            () = async { tokio::time::sleep(ending().await).await } => tracing::warn!("requests still under way are cut off"),
        }
        let closed = others.close().await;
        closed.and(zone.close().await)
    }
}

/// The other zones, for one term of the root zone.
struct Led {
    cluster: Arc<Cluster>,
    root: Leadership,
}

#[async_trait]
impl Replicated for Led {
    async fn found(&self, id: &str) -> Result<()> {
        self.cluster.found_zone(id).await
    }

    async fn open(
        &self,
        id: &str,
        name: &str,
        from: &Opening<'_>,
    ) -> Result<(Drivers, Arc<dyn Gate>)> {
        let leadership = self.cluster.zone(&self.root, id).await?;
        let drivers = replicated::drivers(from, name, &leadership).await?;
        Ok((drivers, StillLeading::gate(leadership, from.config)))
    }

    async fn erase(&self, id: &str) -> Result<()> {
        self.cluster.erase_zone(id).await
    }

    /// They are this node's own until the zone is founded on them.
    async fn stage(&self, _: &str, _: &str, from: &Opening<'_>) -> Result<Drivers> {
        zone_places::make_folder(Some(from.folder.to_owned())).await?;
        drivers::open(from.config, from.folder, from.clock).await
    }

    /// The other members fetch the zone as a snapshot. This node gets a term of it once most of them have it.
    async fn replicate(&self, id: &str) -> Result<()> {
        self.cluster.found_zone(id).await?;
        loop {
            match self.cluster.zone(&self.root, id).await {
                Err(error) if error.kind() == Kind::Unavailable => {
                    self.root.confirm().await?;
                    tracing::info!(id, %error, "waiting for the other members to fetch a restored zone");
                    tokio::time::sleep(ELECTION_WITHIN).await;
                }
                led => return led.map(drop),
            }
        }
    }
}

struct ToTheLeader {
    cluster: Arc<Cluster>,
    reading: Option<Arc<Reading>>,
}

#[async_trait]
impl Relay for ToTheLeader {
    async fn pass_on(&self, connection: Box<dyn Stream>) -> Result<(), (Box<dyn Stream>, Error)> {
        self.cluster.pass_on(connection).await
    }

    async fn follows(&self) -> Option<BoxFuture<'static, ()>> {
        let cluster = Arc::clone(&self.cluster);
        // Waiting spares a client a second connection if this node comes to lead, and would hold up those who need no leader.
        let patience = if self.reading.as_ref()?.is_open() {
            Duration::ZERO
        } else {
            ELECTION_WITHIN
        };
        let follows = cluster.follows(patience).await;
        follows.then(|| async move { drop(cluster.leadership().await) }.boxed())
    }

    fn reader(&self) -> Option<Reader> {
        self.reading.as_ref()?.reader()
    }
}

/// A leader that stood still, or is cut off, may not know of its successor yet, and must not answer from memory.
struct StillLeading {
    leadership: Leadership,
    by_lease: bool,
}

impl StillLeading {
    fn gate(leadership: Leadership, config: &Config) -> Arc<dyn Gate> {
        Arc::new(Self {
            leadership,
            by_lease: config.member.lease_reads,
        })
    }
}

#[async_trait]
impl Gate for StillLeading {
    async fn pass(&self) -> Result<()> {
        self.pass_since(Instant::now()).await
    }

    async fn pass_since(&self, then: Instant) -> Result<()> {
        match self.by_lease {
            true => self.leadership.confirm_by_lease(then).await,
            false => self.leadership.confirm_since(then).await,
        }
    }

    async fn pass_for_now(&self) -> Result<()> {
        self.leadership.catch_up().await
    }
}
