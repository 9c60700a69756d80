//! The background tasks of a placed cluster. They look only at zones that were used or whose
//! assignment has changed, so idle zones cost nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, stream};
use nexus_kernel::Result;
use tokio::time::{Instant, sleep, timeout};

use super::reconcile::{TIDY_EVERY, ZONES_AT_ONCE};
use super::{Host, ZoneRequest};
use crate::log::Log;
use crate::wire::Head;

const REVIEW_EVERY: Duration = Duration::from_secs(1);
const LOGS_AT_ONCE: usize = 100;

type Zones = BTreeSet<Arc<str>>;

impl Host {
    /// Returns whether the cluster is placed, and this member has been told where all zones are.
    pub(super) fn has_table(&self) -> bool {
        self.is_placed() && self.root.placement.lock().tables > 0
    }

    pub(super) async fn stored_head(&self, zone: &str) -> Result<Option<Head>> {
        let store = self.root.disk.log();
        match Log::exists(&*store, zone).await? {
            true => Log::head(&*store, zone).await.map(Some),
            false => Ok(None),
        }
    }

    /// Erases the replicas of zones that have moved away or were destroyed.
    pub(super) async fn erase_unassigned(self) -> Result<()> {
        while !self.has_table() {
            sleep(REVIEW_EVERY).await;
        }
        let own = Log::others(&*self.root.disk.log()).await?;
        let mut zones: Zones = own.into_iter().map(|(zone, _)| zone.into()).collect();
        let mut lists_at = Instant::now();
        loop {
            zones.append(&mut self.root.placement.lock().to_review);
            let mut unassigned = Vec::new();
            for zone in take(&mut zones) {
                match self.review(&zone).await {
                    Ok(None) => continue,
                    Ok(Some(head)) => unassigned.push((zone.to_string(), head)),
                    Err(error) => tracing::warn!(
                        zone = &*zone,
                        ?error,
                        "could not erase a replica; will retry"
                    ),
                }
                zones.insert(zone);
            }
            if !unassigned.is_empty() && Instant::now() >= lists_at {
                self.erase_if_unlisted(unassigned).await;
                lists_at = Instant::now() + TIDY_EVERY;
            }
            sleep(REVIEW_EVERY).await;
        }
    }

    /// Erases the replica of a zone that has moved away. Returns the head of one that has no assignment.
    async fn review(&self, zone: &str) -> Result<Option<Head>> {
        if self.assignment(zone).is_none() {
            return self.stored_head(zone).await;
        }
        if let Some(epoch) = self.excluded_at(zone)
            && self
                .stored_head(zone)
                .await?
                .is_some_and(|head| head.epoch() < epoch)
        {
            self.ask(zone, |reply| ZoneRequest::Retire(epoch, reply))
                .await?;
        }
        Ok(None)
    }

    /// Opens each zone that this member is assigned to lead and whose log differs between its holders.
    /// A zone is compared again after it has been closed.
    pub(super) async fn wake_assigned(self) -> Result<()> {
        let mut pending = BTreeMap::<u64, Zones>::new();
        loop {
            sleep(TIDY_EVERY).await;
            let changed = take(&mut self.root.placement.lock().to_compare);
            for zone in changed {
                for id in self.followers(&zone) {
                    pending.entry(id).or_default().insert(Arc::clone(&zone));
                }
            }
            pending.retain(|id, zones| {
                !zones.is_empty() && !self.root.members.borrow().removed.contains(id)
            });
            let comparing = Vec::from_iter(
                pending
                    .iter_mut()
                    .map(|(id, zones)| self.compare(*id, zones)),
            );
            let uneven: Zones = join_all(comparing).await.into_iter().flatten().collect();
            let waking = Vec::from_iter(uneven.into_iter().map(|zone| self.wake(zone)));
            stream::iter(waking)
                .buffer_unordered(ZONES_AT_ONCE)
                .count()
                .await;
        }
    }

    /// Returns the other holders of a zone, if this member is assigned to lead it.
    fn followers(&self, zone: &str) -> Vec<u64> {
        let led = self.assignment(zone).filter(|it| it.leader == self.id);
        led.into_iter()
            .flat_map(|it| it.holders)
            .filter(|id| *id != self.id)
            .collect()
    }

    /// Returns the zones whose log differs on member `id`. Those that cannot be compared stay in `zones`.
    async fn compare(&self, id: u64, zones: &mut Zones) -> Vec<Arc<str>> {
        let (member, mut uneven) = (self.root.members.borrow().get(id).cloned(), Vec::new());
        while let Some(member) = &member
            && !zones.is_empty()
        {
            let page = Vec::from_iter(zones.iter().take(LOGS_AT_ONCE).map(ToString::to_string));
            let asking = timeout(TIDY_EVERY, self.root.network.logs(member, page.clone()));
            let Ok(Ok(theirs)) = asking.await else {
                break;
            };
            let Ok(own) = self.logs(page.clone()).await else {
                break;
            };
            for zone in page {
                let differs = own.ends.get(&zone) != theirs.ends.get(&zone)
                    && self.followers(&zone).contains(&id);
                uneven.extend(zones.take(&*zone).filter(|_| differs));
            }
        }
        uneven
    }

    async fn wake(&self, zone: Arc<str>) {
        if self.lead_zone(&zone, false).await.is_err() {
            self.root.placement.lock().to_compare.insert(zone);
        }
    }
}
