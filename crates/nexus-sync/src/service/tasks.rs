//! The background work of a site: recording its changes, exchanging files and rules with each other site, and trimming.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use nexus_federation::mechanisms::{SiteId, SiteInfo};
use nexus_kernel::{Kind, Result, Revision};
use nexus_service_api::helpers::Backoff;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use super::Site;
use super::rules::KINDS;
use crate::store::Store;

/// Local commits are collected for this long, so that they share one commit and one message.
const GATHER: Duration = Duration::from_millis(50);
const TRIM_EVERY: Duration = Duration::from_secs(10);
/// The log keeps an entry for an absent site for 30 days.
const LOG_NANOS_MAX: i64 = 30 * 24 * 3_600 * 1_000_000_000;
/// The longest waits after a site was out of reach, and after any other failure.
const RECONNECT_MAX: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(15);

#[nexus_macros::declare_send]
impl Site {
    pub(super) async fn run(self: Arc<Self>) {
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&self).keep_scanning());
        for kind in KINDS {
            tasks.spawn(Arc::clone(&self).keep_reconciling(kind));
        }
        self.stopped
            .run_until_cancelled(self.follow_sites(&mut tasks))
            .await;
        tasks.shutdown().await;
    }

    async fn keep_scanning(self: Arc<Self>) {
        loop {
            let scanned = Revision(self.scan().await.state.scanned);
            let changed = self.store.tree.metastore.changed(scanned).await;
            let has_failed = changed.is_err() || self.problem.lock().is_some();
            sleep(if has_failed { RECONNECT_MAX } else { GATHER }).await;
        }
    }

    pub(super) async fn other_sites(&self) -> Result<Vec<SiteInfo>> {
        let mut sites = self.link()?.sites().await?;
        sites.retain(|site| !site.is_here);
        Ok(sites)
    }

    /// Keeps one task for each other site.
    async fn follow_sites(self: &Arc<Self>, tasks: &mut JoinSet<()>) {
        let mut pulling: BTreeMap<SiteId, AbortHandle> = BTreeMap::new();
        loop {
            let Ok(sites) = self.other_sites().await else {
                _ = timeout(RECONNECT_MAX, self.sites_changed.notified()).await;
                continue;
            };
            let is_listed = |id: &SiteId| sites.iter().any(|site| site.id == *id);
            pulling
                .extract_if(.., |id, task| !is_listed(id) || task.is_finished())
                .for_each(|(_, task)| task.abort());
            self.others.lock().retain(|id, _| is_listed(id));
            while tasks.try_join_next().is_some() {}
            for site in sites {
                pulling
                    .entry(site.id)
                    .or_insert_with(|| tasks.spawn(Arc::clone(self).keep_exchanging(site)));
            }
            if timeout(TRIM_EVERY, self.sites_changed.notified())
                .await
                .is_err()
                && let Err(error) = self.trim().await
            {
                tracing::warn!(%error, "the log of changes for other sites could not be trimmed");
            }
        }
    }

    pub(crate) async fn trim(&self) -> Result<()> {
        let sites = self.other_sites().await?;
        let vectors: Vec<_> = sites
            .iter()
            .map(|site| self.other(site.id, |it| it.vector.clone().unwrap_or_default()))
            .collect();
        let peers = sites
            .iter()
            .map(|site| self.other(site.id, |it| it.rules.clone()));
        let peers: Vec<_> = peers.collect();
        self.rules.trim(peers).await?;
        let needs_room = self.others.lock().values().any(|it| it.needs_room);
        self.scan()
            .await
            .trim(
                &vectors,
                self.store.now().saturating_sub(LOG_NANOS_MAX),
                needs_room,
            )
            .await
    }

    async fn keep_exchanging(self: Arc<Self>, site: SiteInfo) {
        join(self.keep_pulling(&site), self.keep_telling(&site)).await;
    }

    async fn keep_pulling(&self, from: &SiteInfo) {
        let mut backoff = Backoff::new(GATHER, RETRY_MAX);
        loop {
            let pause = match self.pull(from, backoff.failures() == 0).await {
                Ok(had_changes) => {
                    backoff.reset();
                    if had_changes { Duration::ZERO } else { GATHER }
                }
                Err(error) if error.kind() == Kind::Unavailable => {
                    backoff.failed().min(RECONNECT_MAX)
                }
                Err(_) => backoff.failed(),
            };
            sleep(pause).await;
        }
    }
}
