//! Tests timeouts that are extended while a request makes progress.

use std::future::pending;

use futures::StreamExt;
use tokio::time::sleep;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn attempts() -> Attempts {
    Attempts::new(90 * SECOND, 30 * SECOND)
}

/// Sends a body in `pieces` pieces, pausing after each.
async fn send(pieces: usize, pause: Duration) {
    let body = Progress::current().body(vec![vec![0; pieces * PIECE_BYTES].into()]);
    body.for_each(|_| sleep(pause)).await;
}

/// Retries a failing attempt as a driver does, and returns the number of seconds until it gives up.
async fn seconds_to_give_up<F: Future>(attempt: impl Fn() -> F) -> u64 {
    let (began, mut attempts) = (Instant::now(), attempts());
    while Instant::now() < attempts.until() {
        attempts.run(attempt()).await;
    }
    began.elapsed().as_secs()
}

#[tokio::test(start_paused = true)]
async fn a_moving_request_outlasts_its_deadline_and_so_does_the_wait_for_it() {
    let waiter = Progress::default();
    let request = async {
        let slow = async {
            send(20, 20 * SECOND).await;
            // Simulate the time in which the end of the body leaves the send buffer.
            sleep(35 * SECOND).await;
        };
        attempts().run(slow).await
    };
    let waited = waiter.timeout(60 * SECOND, waiter.watch(run_to_completion(request)));
    assert_eq!(waited.await, Some(Some(())));
    assert_eq!(waiter.timeout(60 * SECOND, pending::<()>()).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_silent_server_is_given_up_at_the_deadline() {
    for pieces in [0, 1, 20] {
        let silent = async || {
            send(pieces, Duration::ZERO).await;
            pending::<()>().await;
        };
        assert_eq!(seconds_to_give_up(silent).await, 90, "{pieces} pieces");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_request_that_stalls_has_time_for_another_attempt() {
    let mut attempts = attempts();
    let stalling = async {
        send(20, 20 * SECOND).await;
        pending::<()>().await;
    };
    assert_eq!(attempts.run(stalling).await, None);
    assert_eq!((attempts.until() - Instant::now()).as_secs(), 60);
}

#[tokio::test(start_paused = true)]
async fn a_server_that_fails_after_each_body_is_given_up() {
    assert_eq!(seconds_to_give_up(|| send(10, 10 * SECOND)).await, 400);
}
