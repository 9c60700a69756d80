//! A member's copy of the coordinator's assignments. It is kept in memory and may be stale, so it
//! decides where work is done, while Raft and the epochs in the logs keep that work safe.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::wire::{Member, Membership};

/// Where the coordinator has placed a zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// Increases with each change. It is 0 for a zone that is not placed yet.
    pub epoch: u64,
    /// The member that is to lead the zone.
    pub leader: u64,
    /// The members that have a replica, are getting one or are still giving one up.
    pub holders: Vec<u64>,
}

pub(crate) type SharedPlacement = Arc<parking_lot::Mutex<Placement>>;

/// What all groups and background tasks of one member know about its zones.
#[derive(Default)]
pub(crate) struct Placement {
    assignments: BTreeMap<Arc<str>, Assignment>,
    /// How many whole tables have been passed since the start.
    pub(crate) tables: u64,
    /// How many zones need another replica, and the members that the coordinator has considered for it.
    pub(crate) lacking: Option<(u64, Vec<u64>)>,
    /// The zones whose replica on this member may have to be erased.
    pub(crate) to_review: BTreeSet<Arc<str>>,
    /// The zones whose log may differ between members.
    pub(crate) to_compare: BTreeSet<Arc<str>>,
    /// The zones whose replica on this member is being rebuilt.
    pub(crate) damaged: BTreeSet<Arc<str>>,
}

impl Placement {
    pub(crate) fn get(&self, zone: &str) -> Option<&Assignment> {
        self.assignments.get(zone).filter(|it| it.epoch > 0)
    }

    /// Records an assignment unless a newer one is known. Returns whether anything has changed.
    pub(crate) fn set(&mut self, zone: &str, new: Option<Assignment>) -> bool {
        let old = self.assignments.get(zone);
        if old == new.as_ref()
            || old
                .zip(new.as_ref())
                .is_some_and(|(old, new)| new.epoch < old.epoch)
        {
            return false;
        }
        let zone = Arc::from(zone);
        self.note_change(&zone);
        match new {
            Some(new) => self.assignments.insert(zone, new),
            None => self.assignments.remove(&zone),
        };
        true
    }

    /// Makes the background tasks look at a zone again, if a coordinator is in use.
    pub(crate) fn note_use(&mut self, zone: &Arc<str>) {
        if self.tables > 0 {
            self.note_change(zone);
        }
    }

    fn note_change(&mut self, zone: &Arc<str>) {
        self.to_review.insert(Arc::clone(zone));
        self.to_compare.insert(Arc::clone(zone));
    }

    pub(crate) fn led_by(&self, id: u64) -> impl Iterator<Item = &str> {
        let all = self.assignments.iter();
        all.filter(move |(_, it)| it.epoch > 0 && it.leader == id)
            .map(|(zone, _)| &**zone)
    }

    /// Counts the zones that need member `id`. A zone that is not placed yet needs every member.
    pub(crate) fn count_needing(&self, id: u64) -> usize {
        let needs = |it: &&Assignment| it.epoch == 0 || it.leader == id || it.holders.contains(&id);
        self.assignments.values().filter(needs).count()
    }

    /// Counts, for each of the `running` members, the zones whose quorum depends on it.
    pub(crate) fn needed_for_quorum(&self, running: &BTreeSet<u64>) -> BTreeMap<u64, u64> {
        let mut counts = BTreeMap::new();
        for Assignment { holders, .. } in self.assignments.values() {
            let present = holders.iter().filter(|id| running.contains(id));
            if present.clone().count() == holders.len() / 2 + 1 {
                present.for_each(|id| *counts.entry(*id).or_default() += 1);
            }
        }
        counts
    }

    /// Returns whether a new member has the replicas that zones need from it. An operator may stop
    /// another member as soon as it has joined.
    pub(crate) fn is_equipped(&self, id: u64) -> bool {
        self.lacking
            .as_ref()
            .is_none_or(|(zones, considered)| *zones == 0 && considered.contains(&id))
    }

    pub(crate) fn damaged_zones(&self) -> Vec<String> {
        self.damaged.iter().map(ToString::to_string).collect()
    }

    /// Returns the members of `cluster` that hold a zone, or all of them if that is not known.
    pub(crate) fn holders(&self, zone: &str, cluster: &Membership) -> Vec<Member> {
        let assigned = self.get(zone);
        let holds = |member: &&Member| assigned.is_none_or(|it| it.holders.contains(&member.id));
        cluster.members.iter().filter(holds).cloned().collect()
    }

    /// Returns the members from which member `own` can fetch a zone's rows and blobs.
    pub(crate) fn sources(&self, zone: &str, cluster: &Membership, own: u64) -> Vec<Member> {
        let mut sources = self.holders(zone, cluster);
        sources
            .retain(|it| it.id != own && !it.is_witness && (cluster.is_placed() || !it.is_leaving));
        sources
    }
}
