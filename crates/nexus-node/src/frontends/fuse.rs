//! Mounts the zone as a local directory through FUSE.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use nexus_client::Client;
use nexus_fuse::{EnterZone, LocalVolume, Locks, Options};
use nexus_host::OpenNode;
use nexus_kernel::{Durability, Result};
use nexus_remote::RemoteVolume;
use nexus_server::{App, InProcess, Services};
use nexus_service_api::{Context, SystemClock};

use crate::config::MountConfig;

pub(crate) use nexus_fuse::Mount;

/// How long a call to a mounted zone that does not answer is retried.
const PATIENCE: Duration = Duration::from_secs(10);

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
    if let Some((app, services)) = served {
        volume = volume.entering_with(enter_zone(app, services, context.clone())?);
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
    Mount::start_with_system_files(volume, Some(system), &config.directory, options).await
}

/// Enters mounted zones as a client of this process, so that their rules apply as to any other mount.
fn enter_zone(app: App, services: Services, context: Context) -> Result<EnterZone> {
    let named = nexus_client::Options {
        request_id: context.request_id.as_deref().map(str::to_owned),
        ..Default::default()
    };
    let options = nexus_remote::Options {
        patience: PATIENCE,
        durability: Durability::Relaxed,
        clock: Arc::new(SystemClock),
        request_id: named.request_id.clone().unwrap_or_default(),
    };
    let server = InProcess::new(app, services, context);
    let client = Client::in_process(&named, move || server.connect())?;
    Ok(Arc::new(move |point| {
        let (client, options) = (client.clone(), options.clone());
        Box::pin(async move { RemoteVolume::start_mounted(&client, options, point).await })
    }))
}
