//! Tests how long a leader collects a batch after the previous one is committed.

use std::time::Duration;

use super::Batch;

const COMMIT: Duration = Duration::from_millis(3);

#[test]
fn a_busy_leader_waits_for_a_larger_batch_but_no_longer_than_a_commit_takes() {
    let mut batch = Batch::proposed_now(6);
    let committed = batch.proposed_at + COMMIT;
    assert_eq!(batch.linger(2, committed), committed + COMMIT);
    let later = committed + COMMIT / 2;
    assert_eq!(batch.linger(6, later), committed + COMMIT);
    assert_eq!(batch.linger(7, later), later);
}

#[test]
fn few_callers_and_those_that_come_after_the_commit_do_not_wait() {
    for (entries, queued) in [(1, 0), (4, 3), (60, 0), (60, 1)] {
        let mut batch = Batch::proposed_now(entries);
        let committed = batch.proposed_at + COMMIT;
        assert_eq!(batch.linger(queued, committed), committed);
        assert!(batch.linger(queued + 4, committed + COMMIT) <= committed + COMMIT);
    }
}
