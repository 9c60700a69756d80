//! [`Registry`], the table of the zones that are open on a node.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Error, Result};
use nexus_placement::Usage;
use nexus_service_api::{RETRY_AFTER_MS, Rate};
use nexus_services::rates::Rates;
use nexus_services::zones::ListedZone;
use parking_lot::RwLock;
use tokio::sync::{Mutex, Notify, OwnedMutexGuard};
use tokio::time::{Instant, sleep};

use super::{OpenZone, ZoneHost};
use crate::ServedZone;

/// How long the requests in progress may take before a zone is closed for a conversion.
const FINISH_WITHIN: Duration = Duration::from_secs(2);

pub(crate) struct Registry {
    pub host: Arc<dyn ZoneHost>,
    pub rates: Arc<Rates>,
    /// The open zones, by name.
    pub(super) zones: RwLock<HashMap<String, OpenZone>>,
    /// One lock for each zone that is being opened, changed or erased, by name.
    locks: parking_lot::Mutex<HashMap<String, Arc<Mutex<Failed>>>>,
    /// The zones that have just come to this node, and may have background work.
    pub(super) arrivals: parking_lot::Mutex<BTreeSet<String>>,
    pub(super) has_arrivals: Notify,
    /// Outside a cluster, the revisions of the zones that are closed as idle, by id.
    pub(super) closed_at: parking_lot::Mutex<HashMap<String, u64>>,
    /// The latest metrics of replication, if this registry serves changes.
    pub replication: parking_lot::Mutex<Vec<crate::Sample>>,
    pub findings: super::health::Findings,
}

/// The time and error of the last failure to open a zone. Requests that waited for that attempt get
/// the same error; otherwise each would repeat the slow attempt.
type Failed = Option<(Instant, Error)>;

impl Registry {
    pub(crate) fn new(host: Arc<dyn ZoneHost>, rates: Arc<Rates>) -> Self {
        Self {
            host,
            rates,
            zones: RwLock::default(),
            locks: parking_lot::Mutex::default(),
            arrivals: parking_lot::Mutex::default(),
            has_arrivals: Notify::new(),
            closed_at: parking_lot::Mutex::default(),
            findings: super::health::Findings::default(),
            replication: parking_lot::Mutex::default(),
        }
    }

    pub(crate) fn get(&self, name: &str) -> Option<OpenZone> {
        self.zones.read().get(name).cloned()
    }

    /// Returns the open zones with their entries, without marking them as used.
    pub(crate) fn all(&self) -> Vec<(Arc<ListedZone>, ServedZone)> {
        self.zones
            .read()
            .values()
            .map(|it| (Arc::clone(&it.listed), it.zone.clone()))
            .collect()
    }

    pub(crate) fn served(&self) -> Vec<ServedZone> {
        self.all().into_iter().map(|(_, zone)| zone).collect()
    }

    pub(crate) fn note_arrival(&self, name: &str) {
        self.arrivals.lock().insert(name.to_owned());
        self.has_arrivals.notify_one();
    }

    /// Takes the zone's life-cycle lock. Requests to an open zone do not wait for this lock.
    pub(crate) async fn lock(&self, name: &str) -> OwnedMutexGuard<Failed> {
        let lock = {
            let mut locks = self.locks.lock();
            locks.retain(|_, lock| Arc::strong_count(lock) > 1);
            Arc::clone(locks.entry(name.to_owned()).or_default())
        };
        lock.lock_owned().await
    }

    /// Stops serving the zone, and returns its entry if it was open. The caller must hold the zone's
    /// lock.
    pub(crate) async fn shut(&self, name: &str) -> Option<Arc<ListedZone>> {
        let open = self.zones.write().remove(name)?;
        open.zone.app.closing.cancel();
        open.zone.stop().await;
        Some(open.listed)
    }

    /// Like [`shut`](Self::shut), and closes the zone's stores.
    pub(crate) async fn close(&self, name: &str) {
        if let Some(zone) = self.shut(name).await {
            self.host.close_unused(&zone).await;
        }
    }

    /// Like [`close`](Self::close), but gives the requests in progress a moment to finish.
    pub(super) async fn close_when_unused(&self, name: &str) {
        let Some(open) = self.zones.write().remove(name) else {
            return;
        };
        let (zone, end) = (Arc::clone(&open.listed), Instant::now() + FINISH_WITHIN);
        while open.is_held() && Instant::now() < end {
            sleep(FINISH_WITHIN / 100).await;
        }
        open.zone.app.closing.cancel();
        open.zone.stop().await;
        drop(open);
        self.host.close_unused(&zone).await;
    }

    pub(crate) async fn shut_all(&self) {
        for (zone, _) in self.all() {
            self.shut(&zone.name).await;
        }
    }

    /// Counts a request against the rate limit of its zone.
    pub(crate) fn admit(&self, zone: &ListedZone) -> Result<()> {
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

    pub(crate) fn set_quota(&self, zone: &ListedZone) {
        if let Some(open) = self.zones.read().get(&zone.name) {
            let files = &open.zone.app.zone;
            files.meter().inspect(|meter| meter.set_quota(zone.quota));
            files.impose_storage_quota(zone.storage_quota);
        }
    }

    /// Returns the size of a zone, if it is open.
    pub(crate) fn used(&self, zone: &ListedZone) -> Option<Usage> {
        self.zones.read().get(&zone.name)?.zone.size()
    }
}
