//! Tests the delays before a failed background task is restarted.

use tokio::time::{Instant, sleep};

use super::*;

/// Returns the first four restart delays, in milliseconds, of a task that starts successfully, runs
/// for `working` and then fails.
async fn pauses_after(working: Duration) -> Vec<u128> {
    let (tasks, (begins, mut begun)) = (Tasks::default(), tokio::sync::mpsc::unbounded_channel());
    tasks.start("failing", move |control| {
        begins.send(Instant::now()).unwrap();
        async move {
            control.status.lock().problem = None;
            sleep(working).await;
            Err(Error::unavailable("the disk is full"))
        }
    });
    let (mut last, mut pauses) = (begun.recv().await.unwrap(), Vec::new());
    while pauses.len() < 4 {
        let next = begun.recv().await.unwrap();
        pauses.push((next - (last + working)).as_millis());
        last = next;
    }
    pauses
}

#[tokio::test(start_paused = true)]
async fn pauses_grow_until_a_task_has_worked_for_a_while() {
    assert_eq!(pauses_after(Duration::ZERO).await, [100, 200, 400, 800]);
    assert_eq!(pauses_after(Duration::from_mins(1)).await, [100; 4]);
}
