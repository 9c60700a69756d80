//! A node: everything put together, and taken apart again in order.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use nexus_api::ROOT_ZONE;
use nexus_host::OpenNode;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_platform::data_folder::{DataFolder, check_kind, restoring};
use nexus_platform::logging::SpanLayer;
use nexus_platform::process::host_name;
use nexus_service_api::{
    Context, CreatedKey, Entropy, KeyService, NewKey, PrincipalKind, Rights, SystemEntropy,
};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::cluster::{self, ClusterCommand};
use crate::config::{Config, MountConfig};
use crate::doors::{self, Mount};
use crate::drivers::{self, Database, Opening};
use crate::environment::environment;
use crate::traces::Traces;
use crate::{database, sandboxes, tls};

/// A node to be started.
#[derive(Debug)]
pub struct Node;

/// A node that serves. Dropped without [`shutdown`](Self::shutdown), it stops as in a crash:
/// nothing acknowledged is lost.
pub struct RunningNode {
    address: SocketAddr,
    fingerprint: Option<String>,
    admin_key: Option<CreatedKey>,
    /// None of a cluster's member, which opens the zone only while it leads.
    zones: Option<OpenNode>,
    stop: CancellationToken,
    /// None once it has ended.
    serving: Option<JoinHandle<()>>,
    mount: Option<Mount>,
    deadline: Duration,
}

/// A zone that is mounted, and nothing else: no door on the network is open.
pub struct MountedZone {
    mount: Mount,
    zones: OpenNode,
}

impl Node {
    /// As [`start`](Self::start), but where the zones are in a database, it waits until that answers and no other node has it. Meanwhile it does
    /// not listen. None if `stop` is ready first.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub async fn start_in_turn(
        config: Config,
        stop: impl Future<Output = ()>,
    ) -> Result<Option<RunningNode>> {
        let mut database = None;
        if drivers::is_database(&config.stores.metastore) {
            database = tokio::select! {
                biased;
                taken = stand_by(&config) => Some(taken?),
                () = stop => return Ok(None),
            };
        }
        start_on(config, database).await.map(Some)
    }

    /// Begins, joins, asks or changes the cluster of the data folder. Answers a text for people.
    ///
    /// # Errors
    ///
    /// `Unsupported` in a build without clusters; else each says what stands in the way.
    pub async fn cluster(config: &Config, command: ClusterCommand) -> Result<String> {
        Box::pin(cluster::run(config, command)).await
    }
}

#[compile_once]
impl Node {
    /// Opens the data, and serves it. The address answers when this returns.
    ///
    /// # Errors
    ///
    /// `Unsupported` for a driver that is not in this build or data of a newer version,
    /// `Unavailable` when the address or the data is in use, and whatever the stores answer.
    pub async fn start(config: Config) -> Result<RunningNode> {
        let database = database::take(&config).await?;
        start_on(config, database).await
    }

    /// Opens the data and mounts the zone, with no door on the network.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start); `InvalidArgument` for a directory that cannot be mounted on.
    pub async fn mount(config: &Config, mount: &MountConfig) -> Result<MountedZone> {
        let zones = open(config, database::take(config).await?).await?;
        let mount = mount_root(&zones, config, mount).await?;
        Ok(MountedZone { mount, zones })
    }

    /// Checks that this build can start `config`, and read its secrets, without opening a store.
    ///
    /// # Errors
    ///
    /// `Unsupported` for a driver that is not in this build.
    pub fn check(config: &Config) -> Result<()> {
        drivers::check(config)?;
        tls::check(config)?;
        environment(config).map(drop)
    }

    /// Begins to send traces, if `config` names a collector. The layer belongs into the subscriber of the process.
    ///
    /// # Errors
    ///
    /// `Unsupported` in a build without traces; `InvalidArgument` for the address.
    pub fn export_traces(config: &Config) -> Result<Option<(SpanLayer, Traces)>> {
        drivers::traces::export(config)
    }

    /// Moves all contents from one store to the other, as the configuration says. What was moved before
    /// an interruption stays moved.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if it names no store to move from; `Unavailable` while a node runs on the data;
    /// whatever the stores answer.
    pub async fn copy_blobs(config: &Config) -> Result<()> {
        const LOOK_EVERY: Duration = Duration::from_millis(100);
        drivers::check(config)?;
        if config.objects_from.is_none() {
            return Err(Error::invalid(
                "name the store that contents are to come from: --set object_store_from=local:",
            ));
        }
        let _lock = DataFolder::open(&config.data)?;
        let stores = Opening::root(config).stores().await?;
        while stores.managed.iter().any(|driver| driver.is_moving()) {
            tokio::time::sleep(LOOK_EVERY).await;
        }
        stores.close_after(Ok(())).await
    }

    /// Makes one more admin key in the data of a node that does not run: the way back in
    /// when all admin keys are lost. Whoever can write the data folder may do that.
    ///
    /// # Errors
    ///
    /// `Unavailable` while a node runs on the data.
    pub async fn make_admin_key(config: &Config) -> Result<CreatedKey> {
        let zones = open(config, database::take(config).await?).await?;
        let new = NewKey {
            name: "made on the node's machine".into(),
            kind: PrincipalKind::User,
            id: "admin".into(),
            zone: ROOT_ZONE.into(),
            rights: Rights::Admin,
            prefix: None,
            expires: None,
        };
        let key = zones.keys().create(&Context::system(), new).await;
        if let Err(error) = zones.close().await {
            // The key is durable by now, and nobody else will ever see its secret.
            tracing::error!(?error, "the data could not be closed well");
        }
        key
    }
}

impl RunningNode {
    /// Where it listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Its URL; with the name of this machine, if it serves TLS on all addresses.
    #[must_use]
    pub fn url(&self) -> String {
        let address = self.address;
        match self.fingerprint {
            None => format!("http://{address}"),
            Some(_) if address.ip().is_unspecified() => {
                format!("https://{}:{}", host_name(), address.port())
            }
            Some(_) => format!("https://{address}"),
        }
    }

    /// What clients know its certificate by, if it serves TLS.
    #[must_use]
    pub fn fingerprint(&self) -> Option<&str> {
        self.fingerprint.as_deref()
    }

    /// The admin key that was made at this start, if it was the first on its data. Its
    /// secret cannot be had again.
    #[must_use]
    pub fn admin_key(&self) -> Option<&CreatedKey> {
        self.admin_key.as_ref()
    }

    /// Where the zone is mounted, if it is.
    #[must_use]
    pub fn mounted_at(&self) -> Option<&Path> {
        self.mount.as_ref().map(Mount::directory)
    }

    /// Waits until the node serves no longer, which without [`shutdown`](Self::shutdown)
    /// means that it failed.
    ///
    /// # Cancel safety
    ///
    /// May be dropped at will.
    pub async fn ended(&mut self) {
        let Some(serving) = &mut self.serving else {
            return;
        };
        match serving.await {
            Err(error) if error.is_panic() => tracing::error!(%error, "the server failed"),
            _ => {}
        }
        self.serving = None;
    }

    /// Accepts nothing more, lets requests under way finish until the deadline, and closes
    /// the data.
    ///
    /// # Errors
    ///
    /// Whatever the stores answer; what was acknowledged as durable is safe all the same.
    #[compile_once]
    pub async fn shutdown(mut self) -> Result<()> {
        self.stop.cancel();
        if tokio::time::timeout(self.deadline, self.ended())
            .await
            .is_err()
        {
            tracing::warn!(deadline = ?self.deadline, "requests still under way are cut off");
            self.serving.iter().for_each(JoinHandle::abort);
            self.ended().await;
        }
        let unmounted = match self.mount {
            Some(mount) => mount.unmount().await,
            None => Ok(()),
        };
        let closed = match self.zones {
            Some(zones) => zones.close().await,
            None => Ok(()),
        };
        unmounted.and(closed)?;
        tracing::info!("stopped");
        Ok(())
    }
}

impl MountedZone {
    /// Where it is mounted.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.mount.directory()
    }

    /// Waits until somebody else has unmounted it.
    ///
    /// # Cancel safety
    ///
    /// May be dropped at will.
    pub async fn ended(&mut self) {
        self.mount.ended().await;
    }

    /// Unmounts and closes the data.
    ///
    /// # Errors
    ///
    /// Whatever the stores answer.
    #[compile_once]
    pub async fn close(self) -> Result<()> {
        let unmounted = self.mount.unmount().await;
        let closed = self.zones.close().await;
        unmounted.and(closed)
    }
}

/// Waits until this node has the database. What would keep it from taking over is reported at once.
#[compile_once]
async fn stand_by(config: &Config) -> Result<Database> {
    Node::check(config)?;
    listen(config.listen).await?;
    database::wait_for(config).await
}

#[compile_once]
async fn start_on(config: Config, database: Option<Database>) -> Result<RunningNode> {
    // Before the data is touched: a first admin key must not be made and then lost
    // because nothing can be served.
    let (listener, address) = listen(config.listen).await?;
    tls::check(&config)?;
    let lost = database.as_ref().map(|database| &database.lost);
    let mut node = RunningNode {
        address,
        fingerprint: None,
        admin_key: None,
        zones: None,
        stop: lost.map_or_else(CancellationToken::new, CancellationToken::child_token),
        serving: None,
        mount: None,
        deadline: config.shutdown_deadline,
    };
    let data = drivers::needs_data_folder(&config).then_some(config.data.as_path());
    if data.is_some_and(DataFolder::is_of_member) {
        // After its requests it hands over, and closes its stores.
        node.deadline += Duration::from_secs(10);
        let started = cluster::start(config, listener, node.stop.clone());
        let (serving, fingerprint) = Box::pin(started).await?;
        (node.serving, node.fingerprint) = (Some(serving), fingerprint);
    } else if config.requires_cluster {
        let message = "this data folder is no member's, and `cluster.required` is set; have it join: nexus-node cluster join";
        return Err(Error::invalid(message).with("folder", config.data.display()));
    } else {
        let mut zones = open(&config, database).await?;
        let tls = tls::open(&config, data)?;
        node.fingerprint = tls.as_ref().map(|tls| tls.fingerprint().to_owned());
        let sandboxes = sandboxes::open(&config, data, address, tls.as_ref()).await?;
        let mount = match &config.mount {
            Some(mount) => Some(mount_root(&zones, &config, mount).await?),
            None => None,
        };
        let (app, mut services) = zones.start_services().await?;
        (services.tls, services.sandboxes) = (tls, sandboxes);
        node.admin_key = zones.keys().bootstrap().await?;
        let stopping = node.stop.clone().cancelled_owned();
        let serving = tokio::spawn(nexus_server::serve_with(listener, app, services, stopping));
        (node.serving, node.zones, node.mount) = (Some(serving), Some(zones), mount);
    }
    tracing::info!(%address, fingerprint = node.fingerprint, "listening");
    Ok(node)
}

/// Locks the data folder, if the stores need one, and opens the root zone.
async fn open(config: &Config, database: Option<Database>) -> Result<OpenNode> {
    drivers::check(config)?;
    let (mut environment, mut lock) = (environment(config)?, None);
    if let Some(data) = &environment.storage.data {
        lock = Some(DataFolder::open(data)?);
        check_kind(data, database.is_some())?;
        restoring::check_finished(data)?;
    }
    environment.storage.shared = database.map(|database| database.zones);
    OpenNode::open(environment, lock).await
}

/// Whoever may mount may read the data folder, and so do anything.
async fn mount_root(zones: &OpenNode, config: &Config, mount: &MountConfig) -> Result<Mount> {
    let run = format!("mount:{}", mount.directory.display());
    let context = Context {
        on_behalf_of: mount.on_behalf_of.clone(),
        session: Some(run.into()),
        request_id: Some(format!("mount-{:032x}", SystemEntropy.id()).into()),
        ..Context::system()
    };
    let data = drivers::needs_data_folder(config).then_some(config.data.as_path());
    doors::mount(zones, context, mount, config.mount_shares_locks, data).await
}

async fn listen(address: SocketAddr) -> Result<(TcpListener, SocketAddr)> {
    let listener = TcpListener::bind(address).await;
    let bound = listener.and_then(|listener| {
        let address = listener.local_addr()?;
        Ok((listener, address))
    });
    bound.map_err(|error| {
        let message = match error.kind() {
            std::io::ErrorKind::AddrInUse => {
                "the address is in use, perhaps by another node; stop that one, or choose another with --listen"
            }
            _ => "this address cannot be listened on; choose another with --listen",
        };
        Error::unavailable(message)
            .with("listen", address)
            .with("cause", &error)
            .because(error)
    })
}
