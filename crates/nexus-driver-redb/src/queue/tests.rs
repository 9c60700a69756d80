//! Tests how many requests a flush waits for.

use nexus_kernel::{Durability, Txn};
use tokio::sync::oneshot;

use super::{CALLERS_PER_REQUEST, Queue, Request, Step};
use crate::config::RedbConfig;

async fn arrive(queue: &Queue, count: usize, durability: Durability) {
    for _ in 0..count {
        let txn = Txn {
            durability,
            ..Txn::default()
        };
        let request = Request::Commit(txn, oneshot::channel().0);
        queue.push(request, 0).await.unwrap();
    }
}

/// Flushes a group of `size` while `arriving` commits arrive. Returns how many requests the next
/// flush waits for.
async fn flush(queue: &Queue, size: usize, arriving: usize, durability: Durability) -> usize {
    arrive(queue, size - queue.len(), Durability::Sync).await;
    assert!(matches!(queue.next_step(), Step::Serve));
    assert_eq!(queue.take_group().len(), size);
    arrive(queue, arriving, durability).await;
    queue.note_flushed();
    queue.state.lock().callers / CALLERS_PER_REQUEST
}

#[tokio::test]
async fn groups_grow_only_while_durable_commits_arrive_during_their_flushes() {
    let queue = Queue::new(&RedbConfig::new(""));
    assert_eq!(flush(&queue, 8, 0, Durability::Sync).await, 2);
    for size in 2..16 {
        assert_eq!(flush(&queue, size, 2, Durability::Sync).await, size + 1);
    }
    assert_eq!(flush(&queue, 16, 1, Durability::Sync).await, 16);
    assert_eq!(flush(&queue, 16, 2, Durability::Relaxed).await, 15);
    assert_eq!(flush(&queue, 15, 0, Durability::Sync).await, 14);
    // A caller that is left alone waits once.
    assert_eq!(flush(&queue, 1, 0, Durability::Sync).await, 0);
}

#[tokio::test]
async fn a_few_callers_never_wait_for_each_other() {
    let queue = Queue::new(&RedbConfig::new(""));
    for _ in 0..10 {
        assert_eq!(flush(&queue, 4, 3, Durability::Sync).await, 1);
    }
}
