//! Runs the Raft groups of the zones that span sites.
//!
//! Each group is a cluster of its own, with its own certificate authority and port, whose root zone
//! is the shared zone. The zone's folder has the layout of a [member's data folder](super::member_disk).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use nexus_app::mechanisms::SiteId;
use nexus_app::site_groups::{SiteGroups, SiteMember};
use nexus_config::Config;
use nexus_config::stores::has_usual_objects;
use nexus_host::{Backend, OpenStores, SharedRecords, for_the_leader};
use nexus_kernel::{Error, Kind, Result};
use nexus_services::zones::ListedZone;
use tokio::io::DuplexStream;
use tokio::sync::{Mutex, mpsc};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use folder::{Folder, free_address};
use member::Member;

mod folder;
mod member;
mod stored;

/// How long a member that has failed, for example on a full disk, stays stopped.
const RESTART_AFTER: Duration = Duration::from_secs(5);

#[derive(nexus_macros::SendSync)]
pub struct Groups {
    config: Config,
    /// The database that has the SQL tables of the zones that are not shared, if there is one.
    records: Option<Arc<dyn SharedRecords>>,
    /// The state of each zone's member, by the zone's id.
    members: parking_lot::Mutex<HashMap<String, Arc<Mutex<State>>>>,
    /// Held from the choice of a port until the zone's folder records it.
    choosing_port: Mutex<()>,
    arrivals: mpsc::Sender<(String, DuplexStream)>,
    arrived: Mutex<mpsc::Receiver<(String, DuplexStream)>>,
    closed: CancellationToken,
}

#[derive(Default)]
enum State {
    #[default]
    Stopped,
    Running(Arc<Member>),
    Failed(Instant, Error),
}

impl State {
    async fn stop(&mut self) {
        if let Self::Running(member) = std::mem::take(self) {
            member.stop().await;
        }
    }
}

#[nexus_macros::compile_once]
impl Groups {
    pub fn new(config: Config, records: Option<Arc<dyn SharedRecords>>) -> Self {
        let (arrivals, arrived) = mpsc::channel(1);
        Self {
            config,
            records,
            members: parking_lot::Mutex::default(),
            choosing_port: Mutex::default(),
            arrivals,
            arrived: Mutex::new(arrived),
            closed: CancellationToken::new(),
        }
    }

    fn first_address(&self) -> Result<&str> {
        self.config.member.sites_address.as_deref().ok_or_else(|| {
            Error::invalid(
                "a site needs a port for the replicas of a strong or async zone; on every node, set \
                 `sites.address` to a HOST:PORT that the others can reach, and restart the node",
            )
        })
    }

    /// Other sites must not query this site's database, so a shared zone has its tables in its folder.
    /// The old tables would keep erased names, and after a join they would be those of another zone.
    async fn drop_tables(&self, zone: &ListedZone) -> Result<()> {
        match &self.records {
            Some(records) => records.erase(&zone.id).await,
            None => Ok(()),
        }
    }

    fn state(&self, zone: &ListedZone) -> Arc<Mutex<State>> {
        Arc::clone(self.members.lock().entry(zone.id.clone()).or_default())
    }

    async fn running(&self, zone: &ListedZone) -> Result<Arc<Member>> {
        let mut state = self.state(zone).lock_owned().await;
        // A restart does not help a member that was removed or restored.
        let is_final =
            |error: &Error| matches!(error.kind(), Kind::PermissionDenied | Kind::Conflict);
        let error = match &*state {
            _ if self.closed.is_cancelled() => {
                return Err(Error::unavailable(
                    "the node is stopping; retry after it has restarted",
                ));
            }
            State::Running(member) => match member.failure.get() {
                Some(error) => error.to_not_applied(),
                None => return Ok(Arc::clone(member)),
            },
            State::Failed(at, error) if is_final(error) || at.elapsed() < RESTART_AFTER => {
                return Err(error.to_not_applied());
            }
            State::Failed(..) | State::Stopped => {
                let folder = Folder::of(&self.config, zone)?;
                match Member::start(folder, zone.name.clone(), self.arrivals.clone()).await {
                    Ok(member) => {
                        *state = State::Running(Arc::clone(&member));
                        return Ok(member);
                    }
                    Err(error) => error,
                }
            }
        };
        let error = with_advice(error, &zone.name).with("zone", &zone.name);
        tracing::error!(%error, "this site's replica of a zone has stopped");
        state.stop().await;
        *state = State::Failed(Instant::now(), error.to_not_applied());
        Err(error)
    }
}

/// The driver's own advice is meant for the members of a cluster.
fn with_advice(error: Error, zone: &str) -> Error {
    match error.kind() {
        Kind::Conflict if error.message().contains(" ZONE`") => {
            Error::conflict(error.message().replace(" ZONE`", &format!(" {zone}`")))
        }
        Kind::Conflict => error,
        Kind::PermissionDenied => Error::denied(format!(
            "this site was removed from the zone; `nexus zones leave --force {zone}` keeps its copy \
             as an ordinary zone"
        )),
        _ => Error::unavailable(
            "this site's replica of the zone has stopped, and restarts by itself; check the disk's \
             free space, the bucket if there is one, and the port in `sites.address`",
        )
        .with("cause", error),
    }
}

#[async_trait]
impl SiteGroups for Groups {
    fn has_copy(&self, id: &str) -> bool {
        self.has_folder(id)
    }

    fn stored(&self) -> Vec<String> {
        self.folders()
    }

    async fn discard(&self, id: &str) -> Result<()> {
        self.remove_stores(id).await
    }

    async fn check(&self, zone: &ListedZone) -> Result<()> {
        let checked = self.check_node().await;
        checked.map_err(|error| error.with("zone", &zone.name))
    }

    async fn check_bucket(&self, zone: &ListedZone) -> Result<()> {
        crate::bucket::replica::check(&self.config, zone).await
    }

    async fn check_node(&self) -> Result<()> {
        if !has_usual_objects(&self.config) {
            return Err(Error::unsupported(
                "a replica cannot keep its contents in this node's `object_store`; use a node with \
                 local: or a bucket, or eventual mode",
            ));
        }
        let _choosing = self.choosing_port.lock().await;
        free_address(&self.config.data, self.first_address()?)
            .await
            .map(drop)
    }

    async fn found(&self, zone: &ListedZone, site: SiteId) -> Result<()> {
        self.drop_tables(zone).await?;
        let _choosing = self.choosing_port.lock().await;
        let address = free_address(&self.config.data, self.first_address()?).await?;
        Folder::of(&self.config, zone)?.found(&address, site).await
    }

    async fn join(&self, zone: &ListedZone, token: &str, is_witness: bool) -> Result<()> {
        self.drop_tables(zone).await?;
        let _choosing = self.choosing_port.lock().await;
        let address = free_address(&self.config.data, self.first_address()?).await?;
        Folder::of(&self.config, zone)?
            .join(&address, token, is_witness)
            .await
    }

    async fn detach(&self, zone: &ListedZone) -> Result<()> {
        let mut state = self.state(zone).lock_owned().await;
        state.stop().await;
        Folder::of(&self.config, zone)?.detach().await
    }

    async fn member(&self, zone: &ListedZone) -> Result<Arc<dyn SiteMember>> {
        Ok(self.running(zone).await?)
    }

    async fn accept(&self) -> Option<(String, DuplexStream)> {
        self.arrived.lock().await.recv().await
    }

    async fn close(&self) {
        self.closed.cancel();
        let all = std::mem::take(&mut *self.members.lock());
        let stopping = all
            .into_values()
            .map(|state| async move { state.lock().await.stop().await });
        let stopping = Vec::from_iter(stopping);
        join_all(stopping).await;
    }
}

#[async_trait]
impl Backend for Groups {
    /// Opens the ordinary stores in the zone's folder, before its member is founded or once it is detached.
    async fn stage(&self, zone: &ListedZone) -> Result<OpenStores> {
        crate::Local::new(&self.config).stage(zone).await
    }

    async fn open(&self, zone: Option<&ListedZone>) -> Result<OpenStores> {
        let zone = zone.ok_or_else(for_the_leader)?;
        self.running(zone).await?.open().await
    }
}
