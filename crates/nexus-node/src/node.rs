//! Starts a node, and shuts its components down in the correct order.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use nexus_api::{MOUNT_SESSION, ROOT_ZONE};
use nexus_backends::access::{self, Access, Database};
use nexus_backends::{StoreOpener, bucket};
use nexus_config::stores::{is_database, needs_data_folder};
use nexus_config::{Config, MountConfig};
use nexus_host::OpenNode;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_platform::data_folder::{DataFolder, check_kind, member, restoring};
use nexus_platform::logging::SpanLayer;
use nexus_platform::process::host_name;
use nexus_server::{App, Services};
use nexus_service_api::{
    Context, CreatedKey, Entropy, KeyService, NewKey, PrincipalKind, Rights, SystemEntropy,
};
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};
use tokio_util::sync::CancellationToken;

use crate::cluster::{self, ClusterCommand};
use crate::environment::environment;
use crate::frontends::{self, Mount};
use crate::traces::Traces;
use crate::{drivers, sandboxes, tls};

/// The entry point for starting a node and for offline operations on its data.
#[derive(Debug)]
pub struct Node;

/// A running node. Dropping it without calling [`shutdown`](Self::shutdown) stops it as a crash
/// would; no acknowledged write is lost.
pub struct RunningNode {
    address: SocketAddr,
    fingerprint: Option<String>,
    admin_key: Option<CreatedKey>,
    /// The open zones. This is `None` for a cluster member, whose serving task opens them.
    zones: Option<OpenNode>,
    stop: CancellationToken,
    /// The serving task, or `None` after it has ended.
    serving: Option<JoinHandle<()>>,
    mount: Option<Mount>,
    deadline: Duration,
}

/// A zone that is mounted through FUSE and not served on the network.
pub struct MountedZone {
    housekeeping: JoinSet<()>,
    mount: Mount,
    zones: OpenNode,
}

impl Node {
    /// Starts a node like [`start`](Self::start), but as a standby if the zones are in a database.
    /// In that case it waits, without listening, until the database is reachable and no other node
    /// has it to itself. Returns `None` if `stop` completes first.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`start`](Self::start).
    pub async fn start_in_turn(
        config: Config,
        stop: impl Future<Output = ()>,
    ) -> Result<Option<RunningNode>> {
        let (config, mut access) = (drivers::checked(&config)?, Access::Alone(None));
        if is_database(&config.stores.metastore) {
            access = tokio::select! {
                biased;
                taken = stand_by(&config) => taken?,
                () = stop => return Ok(None),
            };
        } else {
            bucket::prepare(&config).await?;
        }
        start_on(config, access).await.map(Some)
    }

    /// Runs a `nexus-node cluster` subcommand for the data folder, and returns the text to print.
    ///
    /// # Errors
    ///
    /// Returns `Unsupported` in a build without cluster support. Other errors describe why the
    /// command failed.
    pub async fn cluster(config: &Config, command: ClusterCommand) -> Result<String> {
        Box::pin(cluster::run(&drivers::with_built_in(config)?, command)).await
    }
}

#[compile_once]
impl Node {
    /// Opens the data and starts serving it. The node accepts connections when this returns.
    ///
    /// # Errors
    ///
    /// Returns `Unsupported` if a driver is not in this build or the data was written by a newer
    /// version, `Unavailable` if the address or the data is in use, and any error from the stores.
    pub async fn start(config: Config) -> Result<RunningNode> {
        let config = drivers::checked(&config)?;
        let access = access::access(&config).await?;
        bucket::prepare(&config).await?;
        start_on(config, access).await
    }

    /// Opens the data and mounts the root zone, without listening on the network.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`start`](Self::start), and `InvalidArgument` if the directory
    /// cannot be used as a mount point.
    pub async fn mount(config: &Config, mount: &MountConfig) -> Result<MountedZone> {
        let config = &drivers::checked(config)?;
        let mut zones = open(config, access::take(config).await?, false).await?;
        let served = match zones.has_mounts() {
            true => Some(zones.start_services().await?),
            false => None,
        };
        let mount = mount_root(&zones, config, mount, served).await?;
        let housekeeping = zones.zone().housekeeping().into_iter();
        let housekeeping = housekeeping
            .map(|it| async move { it.run().await })
            .collect();
        Ok(MountedZone {
            housekeeping,
            mount,
            zones,
        })
    }

    /// Checks that this build supports `config` and can read its secrets, without opening any
    /// store.
    ///
    /// # Errors
    ///
    /// Returns `Unsupported` if a driver is not in this build.
    pub fn check(config: &Config) -> Result<()> {
        let config = &drivers::checked(config)?;
        tls::check(config)?;
        environment(config).map(drop)
    }

    /// Starts exporting traces if `config` names a collector. Add the returned layer to the
    /// process's `tracing` subscriber.
    ///
    /// # Errors
    ///
    /// Returns `Unsupported` in a build without trace export, and `InvalidArgument` if the
    /// collector's URL is invalid.
    pub fn export_traces(config: &Config) -> Result<Option<(SpanLayer, Traces)>> {
        drivers::traces::export(config)
    }

    /// Moves all contents from `object_store_from` to `object_store`. Progress is kept if the move
    /// is interrupted.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if `object_store_from` is not set, `Unavailable` while a node is
    /// using the data, and any error from the stores.
    pub async fn copy_blobs(config: &Config) -> Result<()> {
        const LOOK_EVERY: Duration = Duration::from_millis(100);
        let config = &drivers::checked(config)?;
        if config.objects_from.is_none() {
            return Err(Error::invalid(
                "no source store is configured; name one with, for example, --set \
                 object_store_from=local:",
            ));
        }
        let _lock = DataFolder::open(&config.data)?;
        let stores = StoreOpener::root(config).stores().await?;
        while stores.managed.iter().any(|driver| driver.is_moving()) {
            tokio::time::sleep(LOOK_EVERY).await;
        }
        stores.close_after(Ok(())).await
    }

    /// Creates an additional admin key in the data of a stopped node, to regain access after all
    /// admin keys were lost. Anyone who can write to the data folder can do this.
    ///
    /// # Errors
    ///
    /// Returns `Unavailable` while a node is using the data.
    pub async fn make_admin_key(config: &Config) -> Result<CreatedKey> {
        let config = &drivers::checked(config)?;
        let zones = open(config, access::take(config).await?, false).await?;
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
            // The key is already durable and its secret is shown only once, so return it despite
            // the error.
            tracing::error!(?error, "cannot close the stores cleanly");
        }
        key
    }
}

impl RunningNode {
    /// Returns the address on which the node listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the node's URL. If the node serves TLS on all interfaces, the URL uses the machine's
    /// host name.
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

    /// Returns the fingerprint with which clients verify the node's certificate, if the node serves
    /// TLS.
    #[must_use]
    pub fn fingerprint(&self) -> Option<&str> {
        self.fingerprint.as_deref()
    }

    /// Returns the admin key that was created if this was the first start on this data. Its secret
    /// cannot be retrieved after this start.
    #[must_use]
    pub fn admin_key(&self) -> Option<&CreatedKey> {
        self.admin_key.as_ref()
    }

    /// Returns the directory on which the zone is mounted, if any.
    #[must_use]
    pub fn mounted_at(&self) -> Option<&Path> {
        self.mount.as_ref().map(Mount::directory)
    }

    /// Waits until the node stops serving. Unless [`shutdown`](Self::shutdown) was called, this
    /// means that the node has failed.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel-safe.
    pub async fn ended(&mut self) {
        let Some(serving) = &mut self.serving else {
            return;
        };
        match serving.await {
            Err(error) if error.is_panic() => tracing::error!(%error, "the server task panicked"),
            _ => {}
        }
        self.serving = None;
    }

    /// Stops accepting requests, waits until the shutdown deadline for those in progress, and
    /// closes the stores.
    ///
    /// # Errors
    ///
    /// Returns any error from the stores. Writes that were acknowledged as durable are safe even
    /// then.
    #[compile_once]
    pub async fn shutdown(mut self) -> Result<()> {
        // The mount goes first, because it stores its last writes in mounted zones through the server.
        let unmounted = match self.mount.take() {
            Some(mount) => mount.unmount(false).await,
            None => Ok(()),
        };
        self.stop.cancel();
        if tokio::time::timeout(self.deadline, self.ended())
            .await
            .is_err()
        {
            tracing::warn!(deadline = ?self.deadline, "the shutdown deadline has passed; aborting the remaining requests");
            self.serving.iter().for_each(JoinHandle::abort);
            self.ended().await;
        }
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
    /// Returns the directory on which the zone is mounted.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.mount.directory()
    }

    /// Waits until the directory is unmounted externally.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel-safe.
    pub async fn ended(&mut self) {
        self.mount.ended().await;
    }

    /// Unmounts the zone and closes the stores.
    ///
    /// # Errors
    ///
    /// Returns any error from unmounting or from the stores.
    #[compile_once]
    pub async fn close(mut self) -> Result<()> {
        self.housekeeping.shutdown().await;
        let unmounted = self.mount.unmount(true).await;
        let closed = self.zones.close().await;
        unmounted.and(closed)
    }
}

/// Waits until this node has acquired the database. Problems that would prevent a takeover are
/// reported immediately.
#[compile_once]
async fn stand_by(config: &Config) -> Result<Access> {
    Node::check(config)?;
    listen(config.listen).await?;
    bucket::prepare(config).await?;
    access::wait_for(config).await
}

#[compile_once]
async fn start_on(config: Config, access: Access) -> Result<RunningNode> {
    // Bind before touching the data, so that a failure to listen cannot lose a newly created first
    // admin key.
    let (listener, address) = listen(config.listen).await?;
    tls::check(&config)?;
    let (database, joined) = match access {
        Access::Alone(database) => (database, None),
        Access::Joined(joined) => (None, Some(joined)),
    };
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
    let data = needs_data_folder(&config).then_some(config.data.as_path());
    if joined.is_some() || data.is_some_and(DataFolder::is_of_member) {
        // A member needs extra time after its last request to hand over leadership and close its
        // stores.
        node.deadline += Duration::from_secs(10);
        let stop = node.stop.clone();
        let started = Box::pin(cluster::start(joined, &config, listener, address, stop)).await?;
        (node.serving, node.fingerprint) = (Some(started.serving), started.fingerprint);
        node.admin_key = started.admin_key;
    } else if config.requires_cluster {
        let message = "`cluster.required` is set, or `metastore` is raft, but this data folder does not belong to a \
             cluster member; run `nexus-node cluster join` first, or `cluster init` on the first node";
        return Err(Error::invalid(message).with("folder", config.data.display()));
    } else {
        data.map_or(Ok(()), member::check_not_wiped)?;
        let mut zones = open(&config, database, true).await?;
        let tls = tls::open(&config, data)?;
        node.fingerprint = tls.as_ref().map(|tls| tls.fingerprint().to_owned());
        let sandboxes = sandboxes::open(&config, data, address, tls.as_ref()).await?;
        let (app, mut services) = zones.start_services().await?;
        let served = Some((app.clone(), services.clone()));
        let mount = match &config.mount {
            Some(mount) => Some(mount_root(&zones, &config, mount, served).await?),
            None => None,
        };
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
async fn open(config: &Config, database: Option<Database>, serves: bool) -> Result<OpenNode> {
    let (mut environment, mut lock) = (environment(config)?, None);
    if let Some(data) = &environment.storage.data {
        lock = Some(DataFolder::open(data)?);
        check_kind(data, database.is_some())?;
        restoring::check_finished(data)?;
    }
    environment.compresses = config.compresses.unwrap_or(database.is_none());
    if let Some(database) = database {
        environment.storage.backend = database.backend;
    }
    if serves {
        drivers::add_sites(config, &mut environment.storage);
    }
    OpenNode::open(environment, lock).await
}

/// Mounts the root zone with full permissions, because a user who can do this can already read the
/// data folder.
async fn mount_root(
    zones: &OpenNode,
    config: &Config,
    mount: &MountConfig,
    served: Option<(App, Services)>,
) -> Result<Mount> {
    let run = format!("{MOUNT_SESSION}{}", mount.directory.display());
    let context = Context {
        on_behalf_of: mount.on_behalf_of.clone(),
        session: Some(run.into()),
        request_id: Some(format!("mount-{:032x}", SystemEntropy.id()).into()),
        ..Context::system()
    };
    let data = needs_data_folder(config).then_some(config.data.as_path());
    frontends::mount(
        zones,
        context,
        mount,
        config.mount_shares_locks,
        data,
        served,
    )
    .await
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
                "the address is in use, perhaps by another node; stop that process or \
                 choose another address with --listen"
            }
            _ => "cannot listen on this address; choose another with --listen",
        };
        Error::unavailable(message)
            .with("listen", address)
            .with("cause", &error)
            .because(error)
    })
}
