//! Chooses the next task of a queue, without I/O.
//!
//! The waiting tasks are stored in lanes, and only the first task of a lane can be the next one.
//! The schedule therefore holds one head for each lane, however many tasks wait behind it.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use nexus_kernel::{Error, Result};

/// The waiting time that equals one point of priority, in nanoseconds.
pub(super) const POINT: i64 = 60_000_000_000;
/// The limits for one submitter. Those of a whole queue are [`SHARES_MIN`] times as high.
const CLASSES_MAX: usize = 200;
const LANES_MAX: usize = 10_000;
const SHARES_MIN: usize = 5;

/// What the tasks in one lane have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Lane {
    /// The principal whose fair share the tasks use.
    pub share: String,
    pub capabilities: Vec<String>,
    /// Delayed tasks have a lane for each priority, so that the first in rank is also the first due.
    pub delayed_priority: Option<i32>,
}

/// A position before which a lane has no task. The task at that position may be gone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Head {
    /// The due time, less a [`POINT`] for each point of priority. All tasks age at the same rate,
    /// so ageing never changes this order.
    pub rank: i64,
    pub id: String,
    pub lane: Arc<Lane>,
}

impl Head {
    fn due(&self) -> i64 {
        let priority = self.lane.delayed_priority;
        priority.map_or(i64::MIN, |it| self.rank + i64::from(it) * POINT)
    }
}

#[derive(Default)]
pub(super) struct Schedule {
    heads: HashMap<Arc<Lane>, Head>,
    /// The heads that are not yet known to be due.
    timers: BTreeSet<(i64, Head)>,
    classes: HashMap<Vec<String>, Class>,
    last_turn: u64,
}

/// The lanes that need one set of capabilities.
#[derive(Default)]
struct Class {
    shares: HashMap<String, Share>,
    /// The shares that have a task due, by their turn.
    line: BTreeSet<(u64, String)>,
}

#[derive(Default)]
struct Share {
    turn: u64,
    lanes: usize,
    due: BTreeSet<Head>,
}

impl Class {
    /// Changes a share if it exists, and keeps the line in step.
    fn update(&mut self, name: &str, change: impl FnOnce(&mut Share)) {
        let Some(share) = self.shares.get_mut(name) else {
            return;
        };
        let place = (share.turn, name.to_owned());
        self.line.remove(&place);
        change(share);
        if !share.due.is_empty() {
            self.line.insert((share.turn, place.1));
        } else if share.lanes == 0 {
            self.shares.remove(name);
        }
    }
}

fn covers(offered: &[String], needed: &[String]) -> bool {
    needed.iter().all(|it| offered.binary_search(it).is_ok())
}

impl Schedule {
    /// Returns the best due task of the submitter whose turn it is. `capabilities` are sorted.
    pub(super) fn best(&mut self, capabilities: &[String], now: i64) -> Option<Head> {
        while self.next_due() <= now {
            let (_, head) = self.timers.pop_first()?;
            let class = self.classes.get_mut(&head.lane.capabilities)?;
            class.update(&head.lane.share, |it| _ = it.due.insert(head.clone()));
        }
        let fitting = self.classes.iter().filter(|it| covers(capabilities, it.0));
        let fitting: Vec<&Class> = fitting.map(|it| it.1).collect();
        let (_, name) = fitting.iter().filter_map(|it| it.line.first()).min()?;
        let heads = fitting
            .iter()
            .filter_map(|it| it.shares.get(name)?.due.first());
        heads.min().cloned()
    }

    /// Sends a submitter to the back of the lines that a worker serves. It keeps its place in other
    /// lines, or its quick tasks would starve those that need a scarce worker.
    pub(super) fn end_turn(&mut self, share: &str, capabilities: &[String]) {
        self.last_turn += 1;
        for (needed, class) in &mut self.classes {
            if covers(capabilities, needed) {
                class.update(share, |it| it.turn = self.last_turn);
            }
        }
    }

    /// Notes that a task may be waiting at this position.
    pub(super) fn offer(&mut self, head: Head) {
        if self.heads.get(&head.lane).is_none_or(|first| head < *first) {
            self.set_head(&Arc::clone(&head.lane), Some(head));
        }
    }

    /// Replaces the head of a lane, or removes an empty lane.
    pub(super) fn set_head(&mut self, lane: &Arc<Lane>, head: Option<Head>) {
        let class = self.classes.entry(lane.capabilities.clone()).or_default();
        self.last_turn += 1;
        let newcomer = Share {
            turn: self.last_turn,
            ..Share::default()
        };
        class.shares.entry(lane.share.clone()).or_insert(newcomer);
        class.update(&lane.share, |share| {
            if let Some(old) = self.heads.remove(lane) {
                share.lanes -= 1;
                share.due.remove(&old);
                self.timers.remove(&(old.due(), old));
            }
            if let Some(new) = head {
                share.lanes += 1;
                self.timers.insert((new.due(), new.clone()));
                self.heads.insert(Arc::clone(lane), new);
            }
        });
        if class.shares.is_empty() {
            self.classes.remove(&lane.capabilities);
        }
    }

    pub(super) fn next_due(&self) -> i64 {
        self.timers.first().map_or(i64::MAX, |(due, _)| *due)
    }

    pub(super) fn lanes(&self) -> usize {
        self.heads.len()
    }

    /// Checks that there is room for the lanes of new tasks, which all have one submitter.
    pub(super) fn check_room(&self, tasks: &[Head]) -> Result<()> {
        let lanes = tasks.iter().map(|it| &it.lane);
        let new: HashSet<_> = lanes.filter(|it| !self.heads.contains_key(*it)).collect();
        let Some(name) = new.iter().next().map(|it| &it.share) else {
            return Ok(());
        };
        let mut own_classes: HashSet<_> = new.iter().map(|it| &it.capabilities).collect();
        let new_classes = own_classes
            .iter()
            .filter(|it| !self.classes.contains_key(**it));
        let (classes, mut own_lanes) = (self.classes.len() + new_classes.count(), new.len());
        for (needed, class) in &self.classes {
            if let Some(share) = class.shares.get(name) {
                own_classes.insert(needed);
                own_lanes += share.lanes;
            }
        }
        if own_classes.len() > CLASSES_MAX || classes > SHARES_MIN * CLASSES_MAX {
            return Err(Error::limit(
                "waiting tasks may need 200 different sets of capabilities for each submitter, and \
                 1000 in a queue; use fewer sets, or another queue",
            ));
        }
        if own_lanes > LANES_MAX || self.lanes() + new.len() > SHARES_MIN * LANES_MAX {
            return Err(Error::limit(
                "waiting tasks may have 10000 combinations of capabilities and priority for each \
                 submitter, and 50000 in a queue; give delayed tasks fewer different priorities",
            ));
        }
        Ok(())
    }
}
