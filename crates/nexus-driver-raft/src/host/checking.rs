//! The consistency check between members. Rows are compared at one log entry, and a member that
//! differs from the majority is quarantined. Blobs are named by their hashes, so each member
//! verifies its own blobs and repairs them from the other members.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt, stream};
use nexus_kernel::{Durability, Kind, MetastoreSnapshot, ObjectKey, PutMode, PutOptions, Result};
use prost::Message;
use std::sync::Arc;

use super::Host;
use crate::disk::ROOT;
use crate::error::{not_assigned, not_leading};
use crate::leadership::Leadership;
use crate::replica::Replica;
use crate::sources::{RateLimiter, Sources, in_time};
use crate::state::{Outcome, RowPages, blob_names, read_blob};
use crate::wire::command::What;
use crate::wire::{Check, Finding, Member};

const DAY: Duration = Duration::from_hours(24);

impl Host {
    pub(super) async fn check_daily(self) -> Result<()> {
        loop {
            tokio::time::sleep(DAY).await;
            for zone in self.zones_led().await {
                if let Err(error) = self.check(&zone).await {
                    tracing::warn!(zone, ?error, "the daily consistency check of a zone failed");
                }
            }
        }
    }

    /// Returns the zones that this member is to lead, with the root zone last.
    async fn zones_led(&self) -> Vec<String> {
        let root = self.leads().map(|_| ROOT.to_owned());
        let others = match root.is_some() && !self.is_placed() {
            true => self.listing().await.map(|it| it.zones).unwrap_or_default(),
            false => self
                .root
                .placement
                .lock()
                .led_by(self.id)
                .map(String::from)
                .collect(),
        };
        others.into_iter().chain(root).collect()
    }

    /// Runs a consistency check from the leader, and returns the findings of each member that
    /// stores files.
    pub(crate) async fn check(&self, zone: &str) -> Result<Vec<Finding>> {
        if zone == ROOT || !self.is_placed() {
            let root = self.leads().ok_or_else(not_leading)?;
            let led = self.lead(&root, zone, false).await?;
            return self.check_among(&led, &self.root).await;
        }
        let leader = self.assignment(zone).ok_or_else(not_assigned)?.leader;
        if leader == self.id {
            let led = self.lead_zone(zone, false).await?;
            return self.check_among(&led, &led.replica).await;
        }
        // Only the root zone's leader forwards, so that stale assignments cause no loop.
        self.leads().ok_or_else(not_assigned)?;
        let leader = self.root.members.borrow().get(leader).cloned();
        self.root
            .network
            .check(&leader.ok_or_else(not_assigned)?, zone)
            .await
    }

    /// Checks the zone of `led` on the members of `group`.
    async fn check_among(&self, led: &Leadership, group: &Replica) -> Result<Vec<Finding>> {
        let zone = &*led.replica.zone;
        let Outcome::Check(index) = led.propose(What::Check(Check {})).await? else {
            unreachable!("a check entry always has a check outcome");
        };
        let data_members: Vec<_> = group.members.borrow().data_members().cloned().collect();
        let examining = data_members.into_iter().map(async |member| {
            let found = self.root.network.examine(&member, zone, index).await;
            let found = found.unwrap_or_else(|error| Finding {
                failure: Some(error.to_string()),
                ..Finding::default()
            });
            Finding {
                member: Some(member),
                ..found
            }
        });
        let mut findings = join_all(examining.collect::<Vec<_>>()).await;
        let sums: Vec<_> = findings
            .iter()
            .map(|found| found.checksum.clone())
            .collect();
        let count = |sum: &Bytes| sums.iter().filter(|other| *other == sum).count();
        let common = sums
            .iter()
            .find(|sum| !sum.is_empty() && count(sum) > sums.len() / 2);
        let examined = sums.iter().filter(|sum| !sum.is_empty()).count();
        for found in findings.iter_mut().filter(|found| found.failure.is_none()) {
            let Some(member) = found
                .member
                .as_ref()
                .filter(|_| count(&found.checksum) < examined && Some(&found.checksum) != common)
            else {
                continue;
            };
            tracing::error!(
                zone,
                node = member.address,
                index,
                "a member's metastore differs from those of the other members"
            );
            found.is_quarantined =
                common.is_some() && self.root.network.quarantine(member).await.is_ok();
        }
        Ok(findings)
    }

    pub(crate) async fn examine(&self, zone: &str, index: u64) -> Result<Finding> {
        let (replica, pace) = (self.replica(zone).await?, RateLimiter::new());
        replica
            .until(move |group| Ok(group.has_applied(index)))
            .await?;
        let rows = replica.ask(move |group| group.take_checked(index)).await?;
        let checksum = replica.unless_damaged(checksum(rows, &pace).await)?;
        let mut scrub = Scrub {
            sources: self.sources_of(&replica.zone),
            replica,
            found: Finding {
                checksum,
                ..Finding::default()
            },
        };
        scrub.read_own(&pace).await?;
        for other in scrub.sources.members.clone() {
            if let Err(error) = scrub.compare_with(&other).await {
                tracing::warn!(
                    zone,
                    ?error,
                    node = other.address,
                    "could not compare blobs with another member"
                );
            }
        }
        Ok(scrub.found)
    }

    pub(crate) async fn quarantine(&self) -> Result<()> {
        self.root
            .ask(|group| {
                group.quarantine();
                Ok(())
            })
            .await
    }
}

async fn checksum(rows: Arc<dyn MetastoreSnapshot>, pace: &RateLimiter) -> Result<Bytes> {
    // The scan below may be served from a cache, and would then miss damage on the disk.
    while let Some(bytes) = rows.verify_next().await? {
        pace.after(bytes as usize).await;
    }
    let (mut pages, mut hasher) = (RowPages::of(rows), blake3::Hasher::new());
    while let Some(page) = pages.next().await? {
        // Pages encode as their rows concatenated, so the hash does not depend on page boundaries.
        let bytes = page.encode_to_vec();
        hasher.update(&bytes);
        pace.after(bytes.len()).await;
        tokio::task::yield_now().await;
    }
    Ok(Bytes::copy_from_slice(hasher.finalize().as_bytes()))
}

/// Verifies and repairs this member's blobs. Repairs bypass the Raft log. At worst one restores a
/// blob that was just garbage-collected, and the next collection deletes it again.
struct Scrub {
    replica: Replica,
    sources: Sources,
    found: Finding,
}

impl Scrub {
    async fn read_own(&mut self, pace: &RateLimiter) -> Result<()> {
        let objects = self.replica.stores.objects();
        let mut names = blob_names(&*objects, "").await?;
        while let Some(last) = names.last() {
            for name in &names {
                self.found.blobs += 1;
                pace.after(name.size as usize).await;
                let read = read_blob(&*objects, &name.key).await;
                let is_intact = |data: Bytes| self.replica.disk.is_intact(&name.key, &data);
                if !read.is_ok_and(|data| data.is_none_or(is_intact))
                    && !self.repair(&name.key, PutMode::Overwrite).await?
                {
                    tracing::error!(
                        zone = &*self.replica.zone,
                        key = name.key,
                        "a blob is damaged, and no reachable member has an intact copy"
                    );
                    self.found.lost += 1;
                }
            }
            names = blob_names(&*objects, &last.key).await?;
        }
        Ok(())
    }

    async fn compare_with(&mut self, other: &Member) -> Result<()> {
        let (objects, mut after) = (self.replica.stores.objects(), String::new());
        loop {
            let names = in_time(
                self.replica
                    .network
                    .blobs(other, &self.replica.zone, &after),
            )
            .await?;
            for name in &names {
                let own = objects.head(&ObjectKey::new(&*name.key)?).await;
                if own.is_err_and(|error| error.kind() == Kind::NotFound) {
                    self.repair(&name.key, PutMode::IfAbsent).await?;
                }
            }
            let Some(last) = names.last() else {
                return Ok(());
            };
            after.clone_from(&last.key);
        }
    }

    /// Replaces a blob with another member's copy. Returns whether an intact copy was found.
    async fn repair(&mut self, key: &str, mode: PutMode) -> Result<bool> {
        let Some(data) = self.sources.intact_blob(key).await else {
            return Ok(false);
        };
        let (body, durability) = (stream::iter([Ok(data)]).boxed(), Durability::Sync);
        self.replica
            .stores
            .objects()
            .put(&ObjectKey::new(key)?, body, PutOptions { mode, durability })
            .await?;
        tracing::warn!(
            zone = &*self.replica.zone,
            key,
            "repaired a damaged or missing blob from another member"
        );
        self.found.mended += 1;
        Ok(true)
    }
}
