//! Background tasks that reconcile the other zones with the root zone. They propagate membership
//! changes, bring lagging members up to date, and erase destroyed zones. In a placed cluster,
//! `upkeep` takes their place.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, stream};
use nexus_kernel::{Kind, Result};
use tokio::time::{sleep, timeout};

use super::Host;
use crate::config::TICK;
use crate::group::TargetMembership;
use crate::leadership::Leadership;
use crate::log::Log;
use crate::wire::{Head, LogEnds};

pub(super) const ZONES_AT_ONCE: usize = 8;
pub(super) const TIDY_EVERY: Duration = Duration::from_secs(10);

impl Host {
    /// While this member is the leader, brings every zone to the membership that the root zone's
    /// group requests.
    pub(super) async fn align_zones(self) -> Result<()> {
        loop {
            let root = self.leadership().await;
            if let Ok(Some(goal)) = self.root.ask(|group| Ok(group.next_goal())).await {
                let (outcome, term) = (self.align_all(&root, &goal).await, root.term.number);
                self.root
                    .tell(move |group| group.note_outcome(term, &goal, outcome));
            }
            sleep(TICK).await;
        }
    }

    async fn align_all(&self, root: &Leadership, goal: &TargetMembership) -> Result<()> {
        for vote in [false, true]
            .into_iter()
            .filter(|vote| *vote || goal.has_newcomer)
        {
            let zones = self.listing().await?.zones;
            let aligning: Vec<_> = zones
                .iter()
                .map(|zone| self.align(root, zone, goal, vote))
                .collect();
            let mut aligning = stream::iter(aligning).buffer_unordered(ZONES_AT_ONCE);
            for behind in (1..=zones.len()).rev() {
                self.root.tell(move |group| group.note_zones_behind(behind));
                aligning.next().await.transpose()?;
            }
        }
        Ok(())
    }

    async fn align(
        &self,
        root: &Leadership,
        zone: &str,
        goal: &TargetMembership,
        vote: bool,
    ) -> Result<()> {
        let led = match self.lead(root, zone, false).await {
            // The zone has been destroyed in the meantime.
            Err(error) if error.kind() == Kind::NotFound => return Ok(()),
            led => led?,
        };
        loop {
            let goal = goal.clone();
            let is_reached = led
                .replica
                .ask(move |group| group.has_reached(&goal, vote))
                .await;
            if is_reached.map_err(|error| error.with("zone", zone))? {
                return Ok(());
            }
            sleep(TICK).await;
        }
    }

    /// While this member is the leader, opens each zone whose log differs between members. Once
    /// such a zone has a leader, Raft brings the lagging members up to date.
    pub(super) async fn wake_uneven(self) -> Result<()> {
        loop {
            sleep(TIDY_EVERY).await;
            if !self.is_placed()
                && let Some(root) = self.leads()
                && let Ok(uneven) = self.uneven().await
            {
                let waking: Vec<_> = uneven
                    .iter()
                    .map(|zone| self.lead(&root, zone, false))
                    .collect();
                // A zone that fails is still uneven in the next round, and is retried then.
                stream::iter(waking)
                    .buffer_unordered(ZONES_AT_ONCE)
                    .count()
                    .await;
            }
        }
    }

    async fn uneven(&self) -> Result<Vec<String>> {
        let mut zones = self.listing().await?.zones;
        let mut members = self.root.members.borrow().members.clone();
        members.retain(|member| member.votes && !zones.is_empty());
        let asking: Vec<_> = members
            .iter()
            .map(|member| timeout(TIDY_EVERY, self.root.network.logs(member, Vec::new())))
            .collect();
        let logs: Vec<_> = join_all(asking)
            .await
            .into_iter()
            .flatten()
            .flatten()
            .collect();
        zones.retain(|zone| {
            logs.windows(2)
                .any(|two| two[0].ends.get(zone) != two[1].ends.get(zone))
        });
        Ok(zones)
    }

    /// Returns where the logs of `zones` end, or with an empty list, those of all zones.
    pub(crate) async fn logs(&self, zones: Vec<String>) -> Result<LogEnds> {
        let (store, mut logs) = (self.root.disk.log(), LogEnds::default());
        let mut heads = match zones.is_empty() {
            true => Log::others(&*store).await?,
            false => Vec::new(),
        };
        for zone in zones {
            let head = self.stored_head(&zone).await?;
            if let Some(head) = &head {
                logs.acknowledged
                    .insert(zone.clone(), head.acknowledged.unwrap_or_default());
            }
            heads.extend(
                head.filter(|it| it.compacted_index > 0)
                    .map(|it| (zone, it)),
            );
        }
        for (zone, head) in heads {
            let end = Log::end(&*store, &zone).await?.max(head.compacted_index);
            logs.ends.insert(zone, end);
        }
        Ok(logs)
    }

    /// Erases this member's copies of destroyed zones, including those destroyed while it was
    /// offline.
    pub(super) async fn erase_unlisted(self) -> Result<()> {
        loop {
            sleep(TIDY_EVERY).await;
            if self.has_table() {
                return std::future::pending().await;
            }
            let own = Log::others(&*self.root.disk.log()).await?;
            if !own.is_empty() {
                self.erase_if_unlisted(own).await;
            }
        }
    }

    pub(super) async fn erase_if_unlisted(&self, own: Vec<(String, Head)>) {
        // The listing fails if there is currently no leader.
        let Ok(listing) = self.newest_listing().await else {
            return;
        };
        let listed = BTreeSet::from_iter(&listing.zones);
        for (zone, head) in own {
            // A listing that is older than the zone does not include it.
            if listing.before < head.listed_at || listed.contains(&zone) {
                continue;
            }
            match self.erase(&zone).await {
                Ok(()) => tracing::info!(zone, "erased a destroyed zone"),
                Err(error) => {
                    tracing::warn!(zone, ?error, "could not erase a destroyed zone; will retry");
                }
            }
        }
    }
}
