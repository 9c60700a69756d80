//! Tests the election timeout.

use std::time::Duration;

use nexus_kernel::Kind;
use tokio::time::sleep;

use super::trouble::three;
use crate::RaftConfig;

/// Returns whether a leader keeps its term through a pause, if the members have these timeouts.
async fn survives(pause_millis: u64, timeouts_millis: [u64; 3]) -> bool {
    let world = three().await;
    for (id, millis) in (1..).zip(timeouts_millis) {
        world.config.lock().election_timeout = Duration::from_millis(millis);
        world.crash(id).await;
        world.restart(id).await;
    }
    let (leader, pause) = (world.leader().await, Duration::from_millis(pause_millis));
    leader.replica.tell(move |group| group.pause = Some(pause));
    sleep(2 * pause).await;
    world.leader().await.number() == leader.number()
}

#[tokio::test(start_paused = true)]
async fn a_leader_survives_only_a_pause_below_the_election_timeout() {
    assert!(!survives(2_500, [500; 3]).await);
    assert!(survives(2_500, [3_000; 3]).await);
    assert!(!survives(15_000, [3_000; 3]).await);
}

#[tokio::test(start_paused = true)]
async fn members_with_different_timeouts_elect_a_new_leader() {
    assert!(!survives(15_000, [500, 2_000, 5_000]).await);
}

#[test]
fn a_timeout_out_of_range_is_refused() {
    for election_timeout in [0, 499, 5_001, u64::MAX].map(Duration::from_millis) {
        let refused = RaftConfig { election_timeout }.election_ticks();
        assert_eq!(refused.unwrap_err().kind(), Kind::InvalidArgument);
    }
}
