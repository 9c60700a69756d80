//! Mounts the zone as a local directory through FUSE.

use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use nexus_client::Client;
use nexus_config::MountConfig;
use nexus_fuse::{EnterZone, LocalVolume, Locks, Options};
use nexus_host::OpenNode;
use nexus_kernel::{Durability, Result};
use nexus_remote::RemoteVolume;
use nexus_server::{App, InProcess, Services};
use nexus_service_api::{Context, SystemClock};
use tokio::io::duplex;

/// How long a call to a mounted zone that does not answer is retried.
const PATIENCE: Duration = Duration::from_secs(30);

pub(crate) struct Mount {
    fuse: nexus_fuse::Mount,
    /// The way into mounted zones.
    server: Option<Arc<InProcess>>,
}

impl Mount {
    pub(crate) fn directory(&self) -> &Path {
        self.fuse.directory()
    }

    pub(crate) async fn ended(&mut self) {
        self.fuse.ended().await;
    }

    /// Unmounts the zone. With `is_only_user`, nothing else serves the zones, so they are stopped too.
    pub(crate) async fn unmount(self, is_only_user: bool) -> Result<()> {
        let unmounted = self.fuse.unmount().await;
        if let Some(server) = self.server.filter(|_| is_only_user) {
            server.stop().await;
        }
        unmounted
    }
}

/// Mounts the zone. `data` is the folder whose free space `df` reports, or `None` if the zone is in
/// memory. Mounted zones are reached through `served`.
pub(crate) async fn mount(
    zones: &OpenNode,
    context: Context,
    config: &MountConfig,
    shares_locks: bool,
    data: Option<&Path>,
    served: Option<(App, Services)>,
) -> Result<Mount> {
    let mut volume = LocalVolume::new(zones.zone().session(context.clone()));
    let server =
        served.map(|(app, services)| Arc::new(InProcess::new(app, services, context.clone())));
    if let Some(server) = &server {
        let client = connect(Arc::downgrade(server))?;
        volume = volume
            .with_conflicts(nexus_remote::conflicts_of(client.clone()))
            .entering_with(enter_zone(client, &context));
    }
    let volume = Arc::new(volume);
    let system = Arc::new(zones.system_files().beside(zones.zone().clone(), context));
    let mut options = Options::default();
    options.read_only = config.read_only;
    options.write_cache = config.write_cache;
    if !shares_locks {
        options.locks = Locks::Mount;
    }
    options.space_of = data.map(Path::to_owned);
    let fuse = nexus_fuse::Mount::start_with_system_files(
        volume,
        Some(system),
        &config.directory,
        options,
    );
    Ok(Mount {
        fuse: fuse.await?,
        server,
    })
}

fn connect(server: Weak<InProcess>) -> Result<Client> {
    // After the unmount, a connection ends at once, so that no background task keeps a zone open.
    let connect = move || {
        server
            .upgrade()
            .map_or_else(|| duplex(1).0, |it| it.connect())
    };
    Client::in_process(&nexus_client::Options::default(), connect)
}

/// Enters mounted zones as a client of this process, so that their rules apply as to any other mount.
fn enter_zone(client: Client, context: &Context) -> EnterZone {
    let options = nexus_remote::Options {
        patience: PATIENCE,
        durability: Durability::Relaxed,
        clock: Arc::new(SystemClock),
        request_id: context.request_id.as_deref().unwrap_or_default().to_owned(),
    };
    Arc::new(move |point| {
        let (client, options) = (client.clone(), options.clone());
        Box::pin(async move { RemoteVolume::start_mounted(&client, options, point).await })
    })
}
