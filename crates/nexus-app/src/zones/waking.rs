//! Keeps the background work of replicated zones running, whichever node serves them.
//!
//! A zone that is closed as idle gets a record in the root zone that says until when it may stay
//! closed. The record is removed before the zone is opened again. A node that takes over therefore
//! opens exactly the zones that may have work, however many others there are.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use nexus_fs::{ProgressEdits, ProgressRecords};
use nexus_kernel::{Durability, Result, Timestamp};
use nexus_service_api::Context;
use nexus_services::zones::ListedZone;
use tokio::time::sleep;

use super::Zones;
use crate::{ConsistencyLevel, ServedZone};

/// How often the zones that should be open are checked.
const ROUND: Duration = Duration::from_secs(2);
/// All other zones are checked once in this many rounds.
const ROUNDS_PER_SCAN: u32 = 300;
const ZONES_AT_ONCE: usize = 4;
/// Beyond this many, zones are opened slowly, so that the idle ones among them can close first.
const MANY_OPEN: usize = 256;
/// How long a zone with retention policies stays closed, in nanoseconds.
const RETENTION_EVERY_NS: i64 = 3_600_000_000_000;

/// Returns the name of a zone's record. Its value is a time in nanoseconds, as 8 big-endian bytes,
/// followed by the name of the store that has its contents.
fn record_of(zone: &ListedZone) -> String {
    format!("closed-zones/{}", zone.id)
}

/// Returns the time until which an idle zone may stay closed.
pub(super) async fn may_sleep_until(idle: &ServedZone) -> Result<Timestamp> {
    Ok(
        match idle.files(Context::system()).retention().await?.is_empty() {
            true => Timestamp(i64::MAX),
            false => idle.app.clock.now().plus_nanos(RETENTION_EVERY_NS),
        },
    )
}

impl Zones {
    /// Returns where the records are kept, unless zones never close or this node only reads them.
    fn sleep_records(&self, root: &ServedZone) -> Option<ProgressRecords> {
        let does_work = self.host.is_replicated() && root.services.automation.is_some();
        does_work.then(|| root.app.zone.journal())
    }

    /// Stores or removes a zone's record. The caller must hold the zone's lock.
    pub(super) async fn note_sleep(
        &self,
        root: &ServedZone,
        zone: &ListedZone,
        until: Option<Timestamp>,
    ) -> Result<()> {
        let Some(records) = self.sleep_records(root) else {
            return Ok(());
        };
        let (name, mut edits) = (record_of(zone), ProgressEdits::default());
        match until {
            Some(until) => {
                let store = self.host.contents_store();
                edits.put(
                    &name,
                    [&until.0.to_be_bytes(), store.as_bytes()].concat().into(),
                );
            }
            None if records.get(&name).await?.is_none() => return Ok(()),
            None => edits.remove(&name),
        }
        records.commit(edits, Durability::Sync).await
    }

    /// Opens the zones that may have work, and reopens those whose stores have ended.
    pub(crate) async fn keep_awake(self: Arc<Self>, root: ServedZone) {
        let Some(records) = self.sleep_records(&root) else {
            return;
        };
        let mut awake = BTreeSet::new();
        for round in (0..ROUNDS_PER_SCAN).cycle() {
            if round == 0 {
                awake.extend(self.list.all().iter().map(|zone| zone.name.clone()));
            }
            awake.extend(self.open.read().keys().cloned());
            let waking = stream::iter(awake).map(|name| self.wake(&root, &records, name));
            let waking = waking.buffer_unordered(ZONES_AT_ONCE);
            awake = waking.filter_map(std::future::ready).collect().await;
            sleep(ROUND).await;
        }
    }

    /// Opens a zone unless it may stay closed. Returns its name if it should be open.
    async fn wake(
        self: &Arc<Self>,
        root: &ServedZone,
        records: &ProgressRecords,
        name: String,
    ) -> Option<String> {
        let zone = self.list.find(&name).ok().filter(|zone| !zone.unfinished)?;
        let is_awake = async {
            if !self.open.read().contains_key(&name) {
                // A zone that is just being closed has no record yet.
                drop(self.zone_lock(&name).await);
                let record = records.get(&record_of(&zone)).await?.unwrap_or_default();
                if let Some((until, store)) = record.split_first_chunk()
                    && i64::from_be_bytes(*until) > root.app.clock.now().0
                    && store == self.host.contents_store().as_bytes()
                {
                    return Ok(false);
                }
                if self.open.read().len() > MANY_OPEN {
                    sleep(ROUND / 4).await;
                }
            }
            // At this level, the read barrier sends no message to other members.
            let open = self.enter(root, &name, Some(ConsistencyLevel::of_change()));
            open.await.map(|open| open.is_some())
        };
        let is_awake = is_awake.await.unwrap_or_else(|error| {
            tracing::warn!(%error, zone = name, "cannot open a zone for its background work; will retry");
            true
        });
        is_awake.then_some(name)
    }
}
