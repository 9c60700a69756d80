//! The in-memory scheduler for workflow executions. It orders them by timers, concurrency groups
//! and priority, and limits how many run at once.

use std::collections::{BTreeSet, HashMap, VecDeque};

use super::run::Run;

const RUNNING_MAX: usize = 256;
/// The limit for one workflow, so that a workflow whose steps hang leaves capacity for others.
const RUNNING_OF_ONE_MAX: usize = 64;
/// The limit for all workflows of one owner, for the same reason.
const RUNNING_OF_OWNER_MAX: usize = 192;
/// The storage quota that each running execution of a workflow needs. Its results cannot be purged
/// before it finishes, so many at once would fill a small zone.
const QUOTA_PER_RUNNING: u64 = 1 << 20;
/// One point of priority is equivalent to this much waiting time, in nanoseconds, so that no
/// execution starves.
const POINT: i64 = 60_000_000_000;

#[derive(Default)]
pub(super) struct Queue {
    /// The due time and id of each execution that is waiting for a timer.
    timers: BTreeSet<(i64, u64)>,
    /// The members of each concurrency group. Only the first member may run.
    groups: HashMap<String, VecDeque<u64>>,
    /// The ready and running executions of each workflow, by path and owner.
    lanes: HashMap<(String, String), Lane>,
    /// The number of running executions of each owner.
    owners: HashMap<String, usize>,
    running: usize,
}

#[derive(Default)]
struct Lane {
    ready: BTreeSet<(i64, u64)>,
    running: usize,
}

fn lane_of(run: &Run) -> (String, String) {
    (run.workflow.clone(), run.owner.actor.clone())
}

fn rank(run: &Run) -> i64 {
    run.queued.saturating_sub(i64::from(run.priority) * POINT)
}

impl Queue {
    pub(super) fn wait(&mut self, id: u64, run: &mut Run, due: i64) {
        if let Some(before) = run.due.replace(due) {
            self.timers.remove(&(before, id));
        }
        self.timers.insert((due, id));
    }

    pub(super) fn next_due(&self) -> Option<i64> {
        self.timers.first().map(|(due, _)| *due)
    }

    pub(super) fn take_due(&mut self, now: i64) -> Option<u64> {
        self.next_due().filter(|due| *due <= now)?;
        self.timers.pop_first().map(|(_, id)| id)
    }

    /// Returns the members of an execution's concurrency group.
    pub(super) fn others(&self, run: &Run) -> impl Iterator<Item = u64> {
        run.group
            .iter()
            .filter_map(|group| self.groups.get(group))
            .flatten()
            .copied()
    }

    /// Adds an execution to its concurrency group, and returns whether it is first.
    pub(super) fn join(&mut self, id: u64, run: &Run) -> bool {
        let Some(group) = &run.group else { return true };
        let members = self.groups.entry(group.clone()).or_default();
        members.push_back(id);
        members.len() == 1
    }

    pub(super) fn ready(&mut self, id: u64, run: &Run) {
        self.lanes
            .entry(lane_of(run))
            .or_default()
            .ready
            .insert((rank(run), id));
    }

    /// Takes the next execution to run. It counts as running until [`stopped`](Self::stopped) is
    /// called.
    pub(super) fn take_ready(&mut self, storage_quota: Option<u64>) -> Option<u64> {
        if self.running >= RUNNING_MAX {
            return None;
        }
        let fitting = (storage_quota.unwrap_or(u64::MAX) / QUOTA_PER_RUNNING).max(1);
        let free = self.lanes.iter_mut().filter(|((_, owner), lane)| {
            lane.running < RUNNING_OF_ONE_MAX
                && (lane.running as u64) < fitting
                && !lane.ready.is_empty()
                && self
                    .owners
                    .get(owner)
                    .is_none_or(|running| *running < RUNNING_OF_OWNER_MAX)
        });
        let ((_, owner), lane) = free.min_by_key(|(_, lane)| lane.ready.first().copied())?;
        *self.owners.entry(owner.clone()).or_default() += 1;
        (lane.running, self.running) = (lane.running + 1, self.running + 1);
        lane.ready.pop_first().map(|(_, id)| id)
    }

    pub(super) fn stopped(&mut self, run: &Run) {
        self.running -= 1;
        self.owners.retain(|owner, running| {
            *running -= usize::from(*owner == run.owner.actor);
            *running > 0
        });
        self.change_lane(run, |lane| lane.running -= 1);
    }

    /// Removes an execution from every queue. Returns the execution that becomes first in the group
    /// as a result, if any.
    pub(super) fn leave(&mut self, id: u64, run: &Run) -> Option<u64> {
        if let Some(due) = run.due {
            self.timers.remove(&(due, id));
        }
        self.change_lane(run, |lane| _ = lane.ready.remove(&(rank(run), id)));
        let group = run.group.as_ref()?;
        let members = self.groups.get_mut(group)?;
        let place = members.iter().position(|member| *member == id)?;
        members.remove(place);
        let first = members.front().copied();
        if first.is_none() {
            self.groups.remove(group);
        }
        first.filter(|_| place == 0)
    }

    fn change_lane(&mut self, run: &Run, change: impl FnOnce(&mut Lane)) {
        let name = lane_of(run);
        let Some(lane) = self.lanes.get_mut(&name) else {
            return;
        };
        change(lane);
        if lane.running == 0 && lane.ready.is_empty() {
            self.lanes.remove(&name);
        }
    }
}
