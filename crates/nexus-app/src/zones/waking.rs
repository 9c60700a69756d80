//! Keeps the background work of replicated zones running, whichever node serves them.
//!
//! A zone that is closed as idle gets a record in the root zone that says until when it may stay
//! closed; in a cluster it is part of the zone's assignment. The record is removed before the
//! zone is opened again. A node that takes over therefore opens exactly the zones that may have
//! work, however many others there are.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::{StreamExt, stream};
use nexus_api::{ListUploads, ask};
use nexus_fs::ProgressEdits;
use nexus_kernel::{Durability, Result};
use nexus_placement::Closed;
use nexus_service_api::Context;
use nexus_services::zones::ListedZone;
use tokio::time::{sleep, timeout};

use super::Owner;
use crate::jobs::Scheduler;
use crate::{ConsistencyLevel, ServedZone};

/// How often the zones that should be open are checked.
const ROUND: Duration = Duration::from_secs(2);
/// All other zones are checked once in this many rounds.
const ROUNDS_PER_SCAN: u32 = 300;
const ZONES_AT_ONCE: usize = 4;
/// Beyond this many, zones are opened slowly, so that the idle ones among them can close first.
const MANY_OPEN: usize = 256;
/// How long a zone with retention policies or unfinished uploads stays closed, in nanoseconds.
const RETENTION_EVERY_NS: i64 = 3_600_000_000_000;

/// Returns the name of a zone's record. Its value is a time in nanoseconds, as 8 big-endian bytes,
/// followed by the name of the store that has its contents.
fn record_of(zone: &ListedZone) -> String {
    format!("closed-zones/{}", zone.id)
}

impl Owner {
    /// Returns how long an idle zone may stay closed.
    pub(super) async fn sleep_of(&self, idle: &ServedZone) -> Result<Closed> {
        let files = idle.files(Context::system());
        let unfinished = files.list_uploads(ask!(ListUploads { all: true })).await?;
        let until = match unfinished.uploads.is_empty() && files.retention().await?.is_empty() {
            true => i64::MAX,
            false => idle.app.clock.now().plus_nanos(RETENTION_EVERY_NS).0,
        };
        let housekeeping = match Scheduler::of(idle) {
            Some(scheduler) => scheduler.next_work().await?,
            None => None,
        };
        Ok(Closed {
            until: housekeeping.map_or(until, |due| due.0.min(until)),
            store: self.registry().host.contents_store(),
            revision: None,
        })
    }

    /// Stores or removes a zone's record. The caller must hold the zone's lock.
    pub(super) async fn note_sleep(&self, zone: &ListedZone, closed: Option<Closed>) -> Result<()> {
        let records = match self {
            // The zone cannot move, and its other sites must not depend on this site's root zone.
            _ if zone.is_shared() => return Ok(()),
            Self::Member(member) => return member.note_sleep(zone, closed).await,
            Self::Root(root, zones)
                if zones.opens_on_demand() && root.services.automation.is_some() =>
            {
                let mut revisions = zones.open.closed_at.lock();
                match closed.as_ref().and_then(|it| it.revision) {
                    Some(revision) => revisions.insert(zone.id.clone(), revision),
                    None => revisions.remove(&zone.id),
                };
                root.app.zone.journal()
            }
            // The zones never close, or this node only reads them.
            Self::Root(..) => return Ok(()),
        };
        let (name, mut edits) = (record_of(zone), ProgressEdits::default());
        match closed {
            Some(Closed { until, store, .. }) => edits.put(
                &name,
                [&until.to_be_bytes(), store.as_bytes()].concat().into(),
            ),
            None if records.get(&name).await?.is_none() => return Ok(()),
            None => edits.remove(&name),
        }
        records.commit(edits, Durability::Sync).await
    }

    async fn may_stay_closed(&self, zone: &ListedZone) -> Result<bool> {
        let (closed, clock) = match self {
            Self::Member(member) => (member.led(&zone.name)?.at.closed, &member.clock),
            Self::Root(root, _) => {
                let record = root
                    .app
                    .zone
                    .journal()
                    .get(&record_of(zone))
                    .await?
                    .unwrap_or_default();
                let closed = record.split_first_chunk().map(|(until, store)| Closed {
                    until: i64::from_be_bytes(*until),
                    store: String::from_utf8_lossy(store).into_owned(),
                    revision: None,
                });
                (closed, &root.app.clock)
            }
        };
        Ok(closed.is_some_and(|it| {
            it.until > clock.now().0 && it.store == self.registry().host.contents_store()
        }))
    }

    /// Opens the zones that may have work, and reopens those whose stores have ended.
    #[nexus_macros::compile_once]
    pub(crate) async fn keep_awake(self) {
        let (registry, mut awake) = (self.registry(), BTreeSet::new());
        for round in (0..ROUNDS_PER_SCAN).cycle() {
            match &self {
                _ if round > 0 => {}
                Self::Root(_, zones) => {
                    awake.extend(zones.list.all().iter().map(|it| it.name.clone()));
                }
                Self::Member(member) => awake.extend(member.zone_names()),
            }
            awake.extend(registry.zones.read().keys().cloned());
            awake.append(&mut registry.arrivals.lock());
            let waking = stream::iter(awake).map(|name| self.wake(name));
            let waking = waking.buffer_unordered(ZONES_AT_ONCE);
            awake = waking.filter_map(std::future::ready).collect().await;
            drop(timeout(ROUND, registry.has_arrivals.notified()).await);
        }
    }

    /// Opens a zone unless it may stay closed. Returns its name if it should be open.
    async fn wake(&self, name: String) -> Option<String> {
        let (registry, zone) = (
            self.registry(),
            self.find(&name)
                .ok()
                .filter(|zone| !zone.unfinished && !zone.is_shared())?,
        );
        let is_awake = async {
            if registry.get(&name).is_none() {
                // A zone that is just being closed has no record yet.
                drop(registry.lock(&name).await);
                if self.may_stay_closed(&zone).await? {
                    return Ok(false);
                }
                if registry.zones.read().len() > MANY_OPEN {
                    sleep(ROUND / 4).await;
                }
            }
            if let Self::Member(member) = self
                && member.led(&name)?.at.closed.is_some()
            {
                // The notice of an earlier closing may have reached the coordinator late.
                let _guard = registry.lock(&name).await;
                match registry.get(&name) {
                    Some(_) => self.note_sleep(&zone, None).await?,
                    None if self.may_stay_closed(&zone).await? => return Ok(false),
                    None => {}
                }
            }
            // At this level, the read barrier sends no message to other members.
            let entering = self.enter(&name, Some(ConsistencyLevel::of_change()));
            // A slow opening goes on by itself, and must not delay the other zones.
            timeout(ROUND / 2, entering)
                .await
                .map_or(Ok(true), |open| open.map(|_| true))
        };
        let is_awake = is_awake.await.unwrap_or_else(|error| {
            if !crate::errors::is_turned_away(&error) {
                tracing::warn!(%error, zone = name, "cannot open a zone for its background work; will retry");
            }
            true
        });
        is_awake.then_some(name)
    }
}
