//! What a zone keeps in memory about its work queues. All of it can be rebuilt from the rows.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::{Mutex, Notify};

use super::schedule::{Head, Schedule};

/// Above this many lanes in a zone, the queues that no request is using are dropped from memory.
const LANES_KEPT_MAX: usize = 200_000;
/// What a queue itself counts for.
const LANES_PER_QUEUE: usize = 20;
const USES_PER_CHECK: u64 = 64;

#[derive(Default)]
pub(crate) struct QueuesInMemory {
    queues: parking_lot::Mutex<HashMap<u64, Arc<Queue>>>,
    uses: AtomicU64,
    /// Distinguishes the submissions that have no idempotency key.
    pub(super) submissions: AtomicU64,
}

/// A hint moves forward only while its lock is held across the scan that justifies this. A writer
/// takes the lock after its commit to move the hint back, so no hint passes a row for good.
#[derive(Default)]
pub(super) struct Queue {
    pub directory: u64,
    /// `None` until it is loaded.
    pub schedule: Mutex<Option<Schedule>>,
    /// The tasks whose leases are being committed, each with its request. Other workers skip them.
    being_taken: parking_lot::Mutex<BTreeMap<Head, Option<String>>>,
    take_ended: Notify,
    /// No lease expires before this time.
    pub first_expiry: Mutex<i64>,
    /// Whether cancellations may have emptied lanes that the schedule still has.
    pub has_empty_lanes: AtomicBool,
    /// The size of the tasks that have ended since the last purge.
    pub ended_bytes: AtomicU64,
    pub purging: Mutex<()>,
    pub work_arrived: Notify,
    pub task_ended: Notify,
}

impl Queue {
    /// Returns false if the task is already being taken.
    pub(super) fn begin_take(&self, head: &Head, request: Option<&str>) -> bool {
        let mut taken = self.being_taken.lock();
        let is_free = !taken.contains_key(head);
        if is_free {
            taken.insert(head.clone(), request.map(str::to_owned));
        }
        is_free
    }

    pub(super) fn end_take(&self, head: &Head) {
        self.being_taken.lock().remove(head);
        self.take_ended.notify_waiters();
    }

    /// Waits until no lease is being committed for this request.
    pub(super) async fn wait_for_take(&self, request: &str) {
        loop {
            let ended = self.take_ended.notified();
            if !self.is_taking(request) {
                return;
            }
            ended.await;
        }
    }

    fn is_taking(&self, request: &str) -> bool {
        let taken = self.being_taken.lock();
        taken.values().flatten().any(|it| it == request)
    }
}

impl QueuesInMemory {
    pub(super) fn get(&self, directory: u64) -> Arc<Queue> {
        let mut queues = self.queues.lock();
        let new = || {
            Arc::new(Queue {
                directory,
                ..Queue::default()
            })
        };
        let queue = Arc::clone(queues.entry(directory).or_insert_with(new));
        let size = |queue: &Arc<Queue>| {
            let lanes = queue
                .schedule
                .try_lock()
                .ok()
                .and_then(|it| it.as_ref().map(Schedule::lanes));
            LANES_PER_QUEUE + lanes.unwrap_or(0)
        };
        if self
            .uses
            .fetch_add(1, Ordering::Relaxed)
            .is_multiple_of(USES_PER_CHECK)
            && queues.values().map(size).sum::<usize>() > LANES_KEPT_MAX
        {
            queues.retain(|_, queue| Arc::strong_count(queue) > 1);
        }
        queue
    }
}
