//! The placement table, of which every node has a copy in memory.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use nexus_services::zones::ListedZone;
use serde::{Deserialize, Serialize};

use crate::nodes::NodeId;

/// A node that has missed more changes than this receives the whole table.
const CHANGES_KEPT: usize = 4096;

/// Orders the states of the table, across coordinators.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version {
    /// The coordinator's term.
    pub term: u64,
    /// The number of changes in that term.
    pub change: u64,
}

/// Where one zone is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Assignment {
    /// Increases with each change of the leader or the replicas. It is 0 while the cluster has a
    /// member of an older version; the zone then has the root zone's members and leader.
    pub epoch: u64,
    /// The node that serves the zone.
    pub leader: NodeId,
    /// The nodes that are known to have a voting replica, including the leader.
    pub replicas: BTreeSet<NodeId>,
    /// Those nodes, and the ones that are getting or giving up a replica.
    pub holders: BTreeSet<NodeId>,
    /// The replicas that a move in progress will end with. The future leader is first.
    pub goal: Vec<NodeId>,
    /// The nodes to which an administrator has moved the zone. The leader is first.
    pub pinned: Vec<NodeId>,
    /// How many replicas the zone had under an older version.
    pub former_replicas: usize,
    /// Whether the leader has yet to be made the only voter, after the loss of a quorum.
    pub is_recovering: bool,
    /// Whether the leader holds the site's replica of a zone that spans sites. The planner never moves it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_held: bool,
    /// Set while the zone is closed because it is idle.
    pub closed: Option<Closed>,
    /// The size of the zone's files when it was last closed.
    pub bytes: u64,
}

impl Assignment {
    /// Returns whether the zone has a leader and members of its own.
    #[must_use]
    pub const fn is_placed(&self) -> bool {
        self.epoch > 0
    }

    /// Records that exactly these nodes have the zone.
    pub(crate) fn settle_on(&mut self, nodes: BTreeSet<NodeId>) {
        self.epoch += 1;
        self.holders.clone_from(&nodes);
        (self.replicas, self.is_recovering) = (nodes, false);
        self.end_reached_goal();
    }

    pub(crate) fn end_reached_goal(&mut self) {
        if self.goal.first() == Some(&self.leader)
            && self.holders == self.goal.iter().copied().collect()
        {
            self.goal.clear();
        }
    }
}

/// Says how long an idle zone may stay closed without missing background work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Closed {
    /// The time, in nanoseconds since the Unix epoch.
    pub until: i64,
    /// The store that has its contents. If another is configured, the zone must open to move them.
    pub store: String,
    /// Its last revision, by which a backup knows that it need not open the zone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
}

/// A zone and its assignment.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// The zone, as the root zone lists it.
    pub zone: ListedZone,
    /// Where it is.
    pub at: Assignment,
}

/// What the nodes need to know about the root zone, which only its leader has open.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RootFacts {
    /// Its creation time, which identifies the cluster.
    pub origin: i64,
    /// The bucket that has its contents, or nothing.
    pub bucket: String,
    /// Whether the cluster was restored as a detached copy.
    #[serde(default)]
    pub is_copy: bool,
}

/// Changed entries by zone id. `None` removes an entry.
pub(crate) type Changes = BTreeMap<String, Option<Entry>>;

/// Brings a copy of the table to a later version.
#[derive(Debug, Serialize, Deserialize)]
pub struct Update {
    /// The version to which the changes apply, or `None` if they are the whole table.
    pub(crate) base: Option<Version>,
    pub(crate) version: Version,
    pub(crate) root: RootFacts,
    pub(crate) changes: Changes,
}

/// The assignments of all zones except the root zone.
#[derive(Debug, Default)]
pub struct Table {
    /// The version of this copy.
    pub version: Version,
    /// What all zones must have in common with the root zone.
    pub root: RootFacts,
    by_id: BTreeMap<String, Entry>,
    ids_by_name: HashMap<String, String>,
    /// The ids of the latest changes, each with the version before it.
    recent: VecDeque<(Version, Vec<String>)>,
}

impl Table {
    /// Returns the zone with this id.
    #[must_use]
    pub fn get(&self, id: &str) -> Option<&Entry> {
        self.by_id.get(id)
    }

    /// Returns the zone with this name. The staged stores of a restore have no name.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<&Entry> {
        self.get(self.ids_by_name.get(name)?)
    }

    /// Returns all zones.
    pub fn entries(&self) -> impl Iterator<Item = &Entry> + Clone {
        self.by_id.values()
    }

    /// Applies an update, and returns the ids of the zones that may have changed. Returns `None` if
    /// the update is not newer, or does not continue this copy.
    pub fn apply(&mut self, mut update: Update) -> Option<Vec<String>> {
        if update.version <= self.version || update.base.is_some_and(|base| base != self.version) {
            return None;
        }
        for id in self.by_id.keys().take_while(|_| update.base.is_none()) {
            update.changes.entry(id.clone()).or_default();
        }
        let ids: Vec<_> = update.changes.keys().cloned().collect();
        // Names are removed first, because a restore passes a name from one id to another.
        for old in ids.iter().filter_map(|id| self.by_id.remove(id)) {
            self.ids_by_name.remove(&old.zone.name);
        }
        for entry in update.changes.into_values().flatten() {
            let ListedZone { name, id, .. } = &entry.zone;
            if !entry.zone.is_staged() {
                self.ids_by_name.insert(name.clone(), id.clone());
            }
            self.by_id.insert(id.clone(), entry);
        }
        (self.version, self.root) = (update.version, update.root);
        Some(ids)
    }

    /// Makes the next version.
    pub(crate) fn change(&mut self, changes: Changes) {
        let (base, mut version) = (self.version, self.version);
        version.change += 1;
        let ids = self.apply(Update {
            base: Some(base),
            version,
            root: self.root.clone(),
            changes,
        });
        self.recent.truncate(CHANGES_KEPT);
        self.recent.push_front((base, ids.unwrap_or_default()));
    }

    /// Returns the update for a copy that has the version `known`.
    pub(crate) fn since(&self, known: Version) -> Update {
        let missed = self.recent.iter().take_while(|(base, _)| *base >= known);
        let is_continued = known == self.version || missed.clone().any(|(base, _)| *base == known);
        let current = |id: &String| (id.clone(), self.get(id).cloned());
        Update {
            base: is_continued.then_some(known),
            version: self.version,
            root: self.root.clone(),
            changes: match is_continued {
                true => missed.flat_map(|(_, ids)| ids).map(current).collect(),
                false => self.by_id.keys().map(current).collect(),
            },
        }
    }
}
