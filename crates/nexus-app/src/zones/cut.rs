//! Takes the cut of a backup over all zones, but pauses only those that have changed.
//!
//! If a zone was copied before the cut and still has that revision afterwards, the copy is its state
//! at the cut. A closed zone is not even opened. If such a zone, or the list of zones, turns out to
//! have changed, the cut is taken again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use nexus_api::{CutZones, ROOT_ZONE, ZoneCut, ZoneInCut};
use nexus_federation::{BackupCut, Site};
use nexus_kernel::{Error, Kind};
use nexus_services::zones::Voter;

use super::Zones;

const ATTEMPTS_MAX: u32 = 10;
/// After this many attempts, the open zones pause even if they have not changed yet.
const OPTIMISTIC_ATTEMPTS: u32 = 3;
const RETRY_AFTER: Duration = Duration::from_millis(50);

#[derive(PartialEq, Eq)]
struct Candidate {
    name: String,
    id: String,
    /// Another site may lead such a zone, so it cannot be paused. No transaction includes it.
    spans_sites: bool,
}

#[nexus_macros::compile_once]
impl Zones {
    /// Returns the cut, and what holds its states.
    pub(crate) async fn cut(
        &self,
        root: &Site,
        request: &CutZones,
    ) -> (ZoneCut, Option<BackupCut>) {
        let mut zones = self.candidates();
        let mut changed = self.changed(root, &zones, &request.copied).await;
        if request
            .changed_max
            .is_some_and(|most| changed.len() > most as usize)
        {
            return (
                ZoneCut {
                    is_deferred: true,
                    ..describe(zones, &changed, None)
                },
                None,
            );
        }
        let mut failure =
            Error::unavailable("zones kept being opened, created or destroyed; back up again");
        for attempt in 1..=ATTEMPTS_MAX {
            let mut paused = BTreeSet::new();
            for zone in zones.iter().filter(|zone| !zone.spans_sites) {
                let may_change =
                    attempt > OPTIMISTIC_ATTEMPTS && self.closed_at(&zone.id).is_none();
                if may_change || changed.contains(&zone.name) {
                    paused.insert(zone.name.clone());
                }
            }
            let taken = root.cut_for_backup(paused.clone()).await;
            let is_same_list = std::mem::replace(&mut zones, self.candidates()) == zones;
            let mut copied = request.copied.clone();
            for zone in zones.iter().filter(|zone| paused.contains(&zone.name)) {
                copied.remove(&zone.id);
            }
            changed = self.changed(root, &zones, &copied).await;
            match taken {
                Ok(cut) if is_same_list && changed == paused => {
                    return (describe(zones, &paused, Some(&cut)), Some(cut));
                }
                Ok(outdated) => root.release_cut(outdated).await,
                // Backups must keep succeeding during an upgrade, and are no worse than before it.
                Err(error) if error.kind() == Kind::Unsupported => {
                    tracing::warn!(%error, "the backup saves the zones one by one");
                    return (describe(zones, &changed, None), None);
                }
                Err(error) => {
                    failure = error;
                    tokio::time::sleep(RETRY_AFTER * attempt).await;
                }
            }
        }
        let problem = (zones.len() > 1).then(|| failure.to_string());
        (
            ZoneCut {
                problem,
                ..describe(zones, &changed, None)
            },
            None,
        )
    }

    fn candidates(&self) -> Vec<Candidate> {
        let mut all = vec![Candidate {
            name: ROOT_ZONE.to_owned(),
            id: String::new(),
            spans_sites: false,
        }];
        for zone in self.list.all() {
            if !zone.destroyed && !zone.unfinished && zone.voter != Some(Voter::Witness) {
                all.push(Candidate {
                    name: zone.name.clone(),
                    id: zone.id.clone(),
                    spans_sites: zone.is_shared(),
                });
            }
        }
        all
    }

    fn closed_at(&self, id: &str) -> Option<u64> {
        match &self.cluster {
            Some((_, coordinator)) => coordinator.closed_at(id),
            None => self.open.closed_at.lock().get(id).copied(),
        }
    }

    /// Returns the names of the zones that can be paused and may differ from their copies.
    async fn changed(
        &self,
        root: &Site,
        zones: &[Candidate],
        copied: &BTreeMap<String, u64>,
    ) -> BTreeSet<String> {
        let (mut changed, mut open) = (BTreeSet::new(), BTreeMap::new());
        for zone in zones.iter().filter(|zone| !zone.spans_sites) {
            match (copied.get(&zone.id), self.closed_at(&zone.id)) {
                (Some(copy), Some(closed)) if *copy == closed => {}
                (Some(copy), None) => _ = open.insert(zone.name.clone(), *copy),
                _ => _ = changed.insert(zone.name.clone()),
            }
        }
        let names = open.keys().cloned().collect();
        let revisions = root.revisions_of(&names).await;
        open.retain(|name, copy| revisions.get(name) != Some(&*copy));
        changed.extend(open.into_keys());
        changed
    }
}

fn describe(zones: Vec<Candidate>, changed: &BTreeSet<String>, cut: Option<&BackupCut>) -> ZoneCut {
    let describe_zone = |zone: Candidate| {
        let is_changed = changed.contains(&zone.name);
        let cut = cut.filter(|_| is_changed);
        ZoneInCut {
            is_copied: !is_changed && !zone.spans_sites,
            cut: cut.map(|cut| cut.id.clone()),
            problem: cut
                .and_then(|cut| cut.unreadable.get(&zone.name))
                .map(Error::to_string),
            name: zone.name,
            id: zone.id,
        }
    };
    ZoneCut {
        zones: zones.into_iter().map(describe_zone).collect(),
        ..ZoneCut::default()
    }
}
