//! The life cycle of all zones other than the root zone: creating, opening, closing and destroying
//! them. Each zone has its own dispatcher and stores, so a request cannot refer to anything in
//! another zone.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_api::{CreateZone, DestroyZone, RestoreReport, UpdateZone, ZoneInfo};
use nexus_kernel::{ByteStream, Error, Kind, Result, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::{Context, CreatedKey, NewKey, PrincipalKind, RETRY_AFTER_MS, Rate, Rights};
use nexus_services::rates::Rates;
use nexus_services::task::run_to_completion;
use nexus_services::zones::{ListedZone, ZoneList};
use parking_lot::RwLock;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::read_barrier::ConsistencyLevel;
use crate::{App, ServedZone, Services};

mod open_zone;
mod restoring;
mod waking;

pub use nexus_federation::{ROOT_ADMINISTRATOR_SUFFIX, is_root_administrator};
pub use open_zone::OpenZone;

/// Provides the stores of zones. The host must close the zones that are still open when serving
/// ends.
#[async_trait]
pub trait ZoneHost: Send + Sync + 'static {
    /// Returns the bucket that stores the file contents of new zones, if there is one.
    fn bucket(&self) -> Option<String>;

    /// Creates the storage for a new zone.
    async fn lay_out(&self, zone: &ListedZone) -> Result<()>;

    /// Returns whether the stores are replicated in a cluster. If so, a zone stays closed until a
    /// request needs it, unless it may have background work.
    fn is_replicated(&self) -> bool {
        false
    }

    /// Opens a zone with its quota. It is called again after the zone's [read
    /// barrier](Services::gate) has failed.
    async fn open(&self, zone: &ListedZone) -> Result<(App, Services)>;

    /// Returns how long a zone may be idle before it is [closed](Self::close_unused). By default,
    /// idle zones stay open.
    fn idle_max(&self) -> Option<Duration> {
        None
    }

    /// Returns a name for the store to which open zones move their contents. When it changes, all
    /// closed zones are opened.
    #[doc(hidden)]
    fn contents_store(&self) -> String {
        String::new()
    }

    /// Returns whether an open zone is still moving its contents, and must therefore stay open.
    #[doc(hidden)]
    async fn is_moving(&self, _zone: &ListedZone) -> bool {
        false
    }

    /// Closes an idle zone. The zone is reopened at its next request.
    async fn close_unused(&self, _zone: &ListedZone) {}

    /// Creates the stores of a staged zone, and fills them from the archive of the zone `name`.
    /// Keys and links that are not valid in the replaced zone are revoked in the staged zone.
    async fn import(
        &self,
        _staged: &ListedZone,
        _name: &str,
        _archive: ByteStream,
        _replaced: Option<&nexus_fs::Zone>,
    ) -> Result<RestoreReport> {
        Err(Error::unsupported(
            "this server cannot restore zones while it is running; use `nexus-node \
             import-zone`",
        ))
    }

    /// Waits until a quorum has the imported data. It is called only if zones are
    /// [replicated](Self::is_replicated).
    async fn replicate(&self, _staged: &ListedZone) -> Result<()> {
        Ok(())
    }

    /// Closes a zone if it is open, and deletes its remaining data.
    async fn erase(&self, zone: &ListedZone) -> Result<()>;
}

/// The registry of all zones other than the root zone.
#[derive(nexus_macros::SendSync)]
pub struct Zones {
    list: ZoneList,
    host: Arc<dyn ZoneHost>,
    rates: Arc<Rates>,
    /// The open zones, by name.
    open: RwLock<HashMap<String, OpenZone>>,
    /// One lock for each zone that is being opened, changed or erased, by name.
    zone_locks: parking_lot::Mutex<HashMap<String, Arc<Mutex<Failed>>>>,
}

/// The time and error of the last failure to open a zone. Requests that waited for that attempt get
/// the same error; otherwise each would repeat the slow attempt.
type Failed = Option<(Instant, Kind, String)>;

#[compile_once]
impl Zones {
    /// Creates the registry with all zones closed.
    #[must_use]
    pub fn new(list: ZoneList, host: Arc<dyn ZoneHost>, rates: Arc<Rates>) -> Self {
        Self {
            list,
            host,
            rates,
            open: RwLock::default(),
            zone_locks: parking_lot::Mutex::default(),
        }
    }

    /// Opens the zones one at a time so that their background work runs, and erases zones that a
    /// crash left half created or half destroyed.
    pub(crate) async fn open_all(self: Arc<Self>, root: ServedZone) {
        let mut all = self.list.all();
        all.retain(|zone| zone.destroyed || zone.unfinished || !self.host.is_replicated());
        all.sort_by_key(|zone| zone.destroyed);
        for zone in all {
            let _guard = self.zone_lock(&zone.name).await;
            let Some(zone) = self
                .list
                .all()
                .into_iter()
                .find(|listed| listed.id == zone.id)
            else {
                continue;
            };
            let done = match zone.destroyed || zone.unfinished {
                _ if root.app.closing.is_cancelled() => return,
                true => self.erase(&zone).await,
                false => self.opened(&root, &zone.name).await.map(drop),
            };
            if let Err(error) = done {
                tracing::error!(
                    ?error,
                    zone = zone.name,
                    "failed to open or erase the stores of a zone; the other zones are \
                     still served"
                );
            }
        }
    }

    /// Periodically closes idle zones, if the host sets an idle limit.
    pub(crate) async fn close_idle(self: Arc<Self>, closing: CancellationToken) {
        let Some(idle_max) = self.host.idle_max() else {
            return;
        };
        let watch = async {
            loop {
                sleep(idle_max / 4).await;
                let names: Vec<_> = self.open.read().keys().cloned().collect();
                for name in names {
                    if let Err(error) = Box::pin(self.close_if_idle(&name, idle_max)).await {
                        tracing::warn!(
                            ?error,
                            zone = name,
                            "failed to close an idle zone; it stays open"
                        );
                    }
                }
            }
        };
        closing.run_until_cancelled(watch).await;
    }

    async fn close_if_idle(self: &Arc<Self>, name: &str, idle_max: Duration) -> Result<()> {
        let is_idle = move |open_zone: &&OpenZone| open_zone.is_idle_for(idle_max);
        let idle = self
            .open
            .read()
            .get(name)
            .filter(is_idle)
            .map(|open_zone| open_zone.zone.clone());
        let Some(idle) = idle else {
            return Ok(());
        };
        let may_answer = match &idle.services.gate {
            Some(barrier) => barrier.pass_for_now().await.is_ok(),
            None => true,
        };
        let is_moving = self.host.is_moving(&*self.list.find(name)?).await;
        if may_answer && (is_moving || !idle.app.zone.finish_work().await?) {
            return Ok(());
        }
        let sleeps = match idle.root().filter(|_| may_answer) {
            Some(root) => Some((root, waking::may_sleep_until(&idle).await?)),
            None => None,
        };
        let (zones, name) = (Arc::clone(self), name.to_owned());
        run_to_completion(async move {
            let (_guard, zone) = (zones.zone_lock(&name).await, zones.list.find(&name)?);
            let unused = {
                let mut open = zones.open.write();
                open.get(&name)
                    .filter(is_idle)
                    .is_some()
                    .then(|| open.remove(&name))
                    .flatten()
            };
            if let Some(open_zone) = unused {
                open_zone.zone.app.closing.cancel();
                drop((open_zone, idle));
                zones.host.close_unused(&zone).await;
                if let Some((root, until)) = sleeps {
                    zones.note_sleep(&root, &zone, Some(until)).await?;
                }
                tracing::debug!(zone = name, "closed an idle zone");
            }
            Ok(())
        })
        .await
    }

    /// Returns a zone, opening it if it is closed. Returns `None` if there is no such zone.
    #[doc(hidden)]
    pub async fn enter(
        self: &Arc<Self>,
        root: &ServedZone,
        name: &str,
        consistency: Option<ConsistencyLevel>,
    ) -> Result<Option<OpenZone>> {
        if self.list.find(name).is_err() {
            return Ok(None);
        }
        let open = self.open.read().get(name).cloned();
        if let Some(open_zone) = &open
            && open_zone.may_answer(consistency).await
        {
            return Ok(open);
        }
        let (zones, root, name) = (Arc::clone(self), root.clone(), name.to_owned());
        run_to_completion(async move {
            let requested_at = Instant::now();
            let mut failed = zones.zone_lock(&name).await;
            if let Some((_, kind, message)) = failed.as_ref().filter(|(at, ..)| *at > requested_at)
            {
                return Err(Error::new(*kind, message.clone()).with("zone", name));
            }
            let open = zones.open.read().get(&name).cloned();
            if let Some(open_zone) = open
                && !open_zone.may_answer(consistency).await
            {
                zones.shut(&name).await;
            }
            let opened = zones.opened(&root, &name).await;
            *failed = opened
                .as_ref()
                .err()
                .map(|error| (Instant::now(), error.kind(), error.message().to_owned()));
            opened.map(Some)
        })
        .await
    }

    /// Counts a request against the rate limit of its zone.
    pub(crate) fn admit(&self, name: &str) -> Result<()> {
        let zone = self.list.find(name)?;
        let Some(per_second) = zone.quota.requests_per_second else {
            return Ok(());
        };
        let rate = Rate {
            per_second,
            burst: per_second,
        };
        self.rates.admit(&zone.id, Some(rate)).map_err(|refusal| {
            Error::limit(
                "the zone's request rate exceeds its quota; wait for retry_after_ms, or ask \
                 the node's administrator to raise the quota",
            )
            .with(
                RETRY_AFTER_MS,
                refusal.fact(RETRY_AFTER_MS).unwrap_or_default(),
            )
            .with("requests_per_second", per_second)
        })
    }

    /// Returns the zones that are open.
    pub(crate) fn served(&self) -> Vec<ServedZone> {
        self.open
            .read()
            .values()
            .map(|open_zone| open_zone.zone.clone())
            .collect()
    }

    /// Returns the largest share of its quota of files or bytes that an open zone uses.
    pub(crate) fn fullest_quota(&self) -> f64 {
        let names: Vec<_> = self.open.read().keys().cloned().collect();
        let zones = names.iter().flat_map(|name| self.list.find(name));
        let used = zones
            .map(|zone| self.info(&zone))
            .flat_map(|it| [it.files.zip(it.quota.files), it.bytes.zip(it.quota.bytes)]);
        let shares = used.flatten().map(|(used, most)| used as f64 / most as f64);
        shares.fold(0.0, f64::max)
    }

    /// Releases all open zones. Call this after the root zone has begun to close.
    pub(crate) async fn close(&self) {
        let open = std::mem::take(&mut *self.open.write());
        for open_zone in open.into_values() {
            open_zone.zone.handles.close_all().await;
        }
    }

    pub(crate) async fn create(
        self: Arc<Self>,
        root: ServedZone,
        who: Context,
        request: CreateZone,
    ) -> Result<CreatedKey> {
        run_to_completion(async move {
            let _guard = self.zone_lock(&request.name).await;
            let zone = self
                .list
                .begin(&who, request, self.host.bucket(), self.host.is_replicated())
                .await?;
            let opened = async {
                self.host.lay_out(&zone).await?;
                self.opened(&root, &zone.name).await
            };
            let open_zone = opened.await.map_err(|error| {
                error.with(
                    "listed",
                    "the name stays reserved until the zone is destroyed",
                )
            })?;
            let first = NewKey {
                name: "first admin key".into(),
                kind: PrincipalKind::User,
                id: "admin".into(),
                zone: zone.name.clone(),
                rights: Rights::Admin,
                prefix: None,
                expires: None,
            };
            let key = open_zone
                .zone
                .app
                .keys
                .create(&Context::system(), first)
                .await?;
            if zone.unfinished {
                self.list.finish(&zone.name).await?;
            }
            Ok(key)
        })
        .await
    }

    pub(crate) async fn list(&self, who: &Context) -> Result<Vec<ZoneInfo>> {
        self.list.permit(who).await?;
        let all = self.list.all();
        Ok(all
            .iter()
            .filter(|zone| !zone.destroyed && !zone.is_staged())
            .map(|zone| self.info(zone))
            .collect())
    }

    pub(crate) async fn describe(
        self: &Arc<Self>,
        root: &ServedZone,
        who: &Context,
        name: &str,
    ) -> Result<ZoneInfo> {
        if who.principal.zone != name || who.principal.rights != Rights::Admin {
            self.list.permit(who).await?;
        }
        self.enter(root, name, None).await?;
        Ok(self.info(&*self.list.find(name)?))
    }

    pub(crate) async fn update(
        self: Arc<Self>,
        who: Context,
        request: UpdateZone,
    ) -> Result<ZoneInfo> {
        run_to_completion(async move {
            let _guard = self.zone_lock(&request.name).await;
            let zone = self.list.update(&who, request).await?;
            self.metered(&zone, |meter| meter.set_quota(zone.quota));
            Ok(self.info(&zone))
        })
        .await
    }

    pub(crate) async fn destroy(
        self: Arc<Self>,
        who: Context,
        request: DestroyZone,
    ) -> Result<ZoneInfo> {
        run_to_completion(async move {
            let _guard = self.zone_lock(&request.name).await;
            let zone = self.list.destroy(&who, &request).await?;
            let info = self.info(&zone);
            self.erase(&zone).await?;
            Ok(info)
        })
        .await
    }

    /// Takes the zone's life-cycle lock. Requests to an open zone do not wait for this lock.
    async fn zone_lock(&self, name: &str) -> OwnedMutexGuard<Failed> {
        let zone_lock = {
            let mut zone_locks = self.zone_locks.lock();
            zone_locks.retain(|_, zone_lock| Arc::strong_count(zone_lock) > 1);
            Arc::clone(zone_locks.entry(name.to_owned()).or_default())
        };
        zone_lock.lock_owned().await
    }

    /// Opens the zone if it is closed. The caller must hold the zone's lock.
    async fn opened(&self, root: &ServedZone, name: &str) -> Result<OpenZone> {
        if let Some(open_zone) = self.open.read().get(name) {
            return Ok(open_zone.clone());
        }
        let zone = self.list.find(name)?;
        self.note_sleep(root, &zone, None).await?;
        let begun = Instant::now();
        let (app, services) = self.host.open(&zone).await?;
        let open_zone = OpenZone::new(root.beside(app, services), begun.elapsed());
        open_zone.zone.start_automation();
        self.open.write().insert(name.to_owned(), open_zone.clone());
        Ok(open_zone)
    }

    /// Closes the zone if it is open. The caller must hold the zone's lock.
    async fn shut(&self, name: &str) {
        let open = self.open.write().remove(name);
        if let Some(open_zone) = open {
            open_zone.zone.app.closing.cancel();
            open_zone.zone.handles.close_all().await;
        }
    }

    /// Closes the zone and deletes its data. The caller must hold the zone's lock.
    async fn erase(&self, zone: &ListedZone) -> Result<()> {
        self.shut(&zone.name).await;
        self.host.erase(zone).await?;
        self.list.forget(zone).await
    }

    fn metered<T>(&self, zone: &ListedZone, with: impl FnOnce(&nexus_fs::Meter) -> T) -> Option<T> {
        self.open
            .read()
            .get(&zone.name)?
            .zone
            .app
            .zone
            .meter()
            .map(with)
    }

    fn info(&self, zone: &ListedZone) -> ZoneInfo {
        let (files, bytes) = self.metered(zone, nexus_fs::Meter::used).unzip();
        ZoneInfo {
            name: zone.name.clone(),
            description: zone.description.clone(),
            created: Timestamp(zone.created),
            quota: zone.quota,
            files,
            bytes,
        }
    }
}
