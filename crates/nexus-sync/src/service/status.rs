//! Reports how far the other sites have come, and what keeps them from coming further.

use std::time::Duration;

use nexus_api::{CopyStatus, ZoneStatus};
use nexus_federation::mechanisms::{Progress, SiteId, SiteInfo};
use nexus_kernel::{Result, Revision};

use super::{Other, Site};
use crate::engine::Engine;
use crate::records::Entry;
use crate::store::Store;
use crate::units::MEMBERS_MAX;
use crate::vector::Vector;
use crate::zone::SUSPENDED;

const MINUTE_NANOS: u64 = 60_000_000_000;
/// Clocks that differ by this many minutes are reported.
const SKEW_MINUTES: u64 = 2;
const NOTICES_LAST: Duration = Duration::from_secs(24 * 3_600);

#[nexus_macros::declare_send]
impl Site {
    /// Returns what is known about a site, and the oldest entry that it is not known to have.
    async fn position(&self, engine: &Engine, id: SiteId) -> Result<(Other, Option<Entry>)> {
        let mut other = self.other(id, |it| it.clone());
        let oldest = engine
            .oldest_lacking(&other.vector.clone().unwrap_or_default(), &mut other.cursor)
            .await?;
        self.other(id, |it| it.cursor = other.cursor.clone());
        Ok((other, oldest))
    }

    pub(crate) async fn progress(&self, revision: Revision) -> Result<Progress> {
        let (sites, engine) = (self.other_sites().await?, self.scan().await);
        let (copies, mut reached) = (1 + sites.len() as u32, Vec::new());
        for site in sites {
            let (other, oldest) = self.position(&engine, site.id).await?;
            let has_it = engine.state.scanned >= revision.0
                && other.is_caught_up_with(&engine.state.vector)
                && other.vector.is_some_and(|it| {
                    // A vector with changes that this site never made also covers those that it did not send.
                    it.covers_all(&engine.state.horizon) && engine.check_vector(&it).is_ok()
                })
                && oldest.is_none_or(|entry| entry.revision > revision.0);
            reached.extend(has_it.then_some(site.id));
        }
        drop(engine);
        let is_published = reached.is_empty() || self.has_published_all().await?;
        reached.retain(|site: &SiteId| {
            is_published && self.has_confirmed(*site) && self.has_rules_of(*site)
        });
        let reached = 1 + reached.len() as u32;
        Ok(Progress { reached, copies })
    }

    pub(crate) async fn status(&self) -> Result<ZoneStatus> {
        let (sites, engine) = (self.link()?.sites().await?, self.scan().await);
        let (mut status, mut all) = (ZoneStatus::default(), engine.state.vector.clone());
        self.others
            .lock()
            .values()
            .flat_map(|it| &it.vector)
            .for_each(|it| all.add(it.dots()));
        for SiteInfo {
            id, name, is_here, ..
        } in sites
        {
            let mut copy = CopyStatus {
                name,
                role: "site".to_owned(),
                here: is_here,
                ..CopyStatus::default()
            };
            if is_here {
                copy.behind = Some(all.lead_over(&engine.state.vector));
                status.problems.extend(self.rule_problems(&copy.name));
            } else {
                let (other, oldest) = self.position(&engine, id).await?;
                copy.behind = other.vector.as_ref().map(|it| all.lead_over(it));
                copy.lag_ms = oldest
                    .map(|it| self.store.now().saturating_sub(it.time).max(0) as u64 / 1_000_000);
                status.problems.extend(
                    other
                        .warnings()
                        .iter()
                        .map(|it| format!("site {} {it}", copy.name)),
                );
                copy.problem = other.problem();
                self.describe_rules(id, &copy.name, &mut status);
            }
            copy.lag_ms = copy.lag_ms.or(copy.behind.filter(|behind| *behind == 0));
            status.copies.push(copy);
        }
        status.problems.extend(self.problem.lock().clone());
        status.problems.extend(self.store.clashes().await?);
        status.problems.extend(engine.oversized.iter().map(|anchor| {
            let anchor = nexus_tree::path::shown(anchor);
            format!(
                "the repository of {anchor} has more than {MEMBERS_MAX} files besides its objects, so \
                 two sites' changes to it can be mixed; run `git pack-refs --all` in it"
            )
        }));
        status
            .problems
            .extend(self.store.oversized.lock().iter().map(|path| {
                let path = nexus_tree::path::shown(path);
                format!(
                    "{path} is not sent completely; shorten its custom metadata to 100 KiB, and \
                     its path to 4096 bytes"
                )
            }));
        for row in self.store.page(SUSPENDED, "", "", 20).await?.entries {
            let path = nexus_tree::path::shown(&String::from_utf8_lossy(&row.value.bytes));
            status.problems.push(format!(
                "sites created {path} separately and restricted it, so roles on it are suspended; \
                 with --zone, move its files apart and share it again"
            ));
        }
        Ok(status)
    }
}

impl Other {
    /// Returns whether this site has caught up with the other one since the zone was opened. Until then, a
    /// restore may have taken changes that the other site still counts as confirmed.
    fn is_caught_up_with(&self, own: &Vector) -> bool {
        let Some(first) = &self.first_vector else {
            return false;
        };
        // The other site may have been restored too, and have less than at first.
        let has_latest = self.vector.as_ref().is_some_and(|it| own.covers_all(it));
        // What cannot be received must not hold up the wait. The other site knows by now that it is missing.
        let is_stuck = self.needs_room || self.damage.is_some();
        own.covers_all(first) || has_latest || is_stuck
    }

    fn problem(&self) -> Option<String> {
        let failure = self.failure.as_ref().map(|it| match &self.damage {
            Some(damage) if damage.message == *it => it.clone(),
            _ => format!("its changes cannot be received: {it}"),
        });
        failure.or_else(|| self.reported.as_ref().map(|it| format!("it reports: {it}")))
    }

    fn warnings(&self) -> Vec<String> {
        let minutes = (self.skew.unsigned_abs() + MINUTE_NANOS / 2) / MINUTE_NANOS;
        let skew = (minutes >= SKEW_MINUTES).then(|| {
            let side = if self.skew > 0 { "ahead of" } else { "behind" };
            format!(
                "has a clock that is {minutes} minutes {side} this one, so an earlier write can \
                 win a conflict; set both clocks"
            )
        });
        let notice = self
            .notice
            .filter(|(_, time)| time.elapsed() < NOTICES_LAST);
        skew.into_iter()
            .chain(notice.map(|(text, _)| text.to_owned()))
            .collect()
    }
}
