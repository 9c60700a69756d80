//! Tests that a connection that wakes itself continues without the scheduler, and loses no wake-up.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use nexus_server::for_tests::repolling;
use tokio::sync::oneshot;

/// Counts the wake-ups that reach the scheduler.
#[derive(Default)]
struct Task(AtomicUsize);

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

fn waking_itself(mut times: usize) -> impl Future<Output = ()> {
    poll_fn(move |context| {
        if times == 0 {
            return Poll::Ready(());
        }
        times -= 1;
        context.waker().wake_by_ref();
        Poll::Pending
    })
}

#[test]
fn only_a_wake_up_between_polls_reaches_the_scheduler() {
    let task = Arc::new(Task::default());
    let waker = Waker::from(Arc::clone(&task));
    let mut context = Context::from_waker(&waker);
    let (sender, receiver) = oneshot::channel::<u8>();
    let mut future = pin!(repolling(async {
        waking_itself(2).await;
        receiver.await.ok()
    }));
    assert_eq!(future.as_mut().poll(&mut context), Poll::Pending);
    assert_eq!(task.0.load(Ordering::Relaxed), 0);
    sender.send(7).unwrap();
    assert_eq!(task.0.load(Ordering::Relaxed), 1);
    assert_eq!(future.as_mut().poll(&mut context), Poll::Ready(Some(7)));
}

#[test]
fn a_future_that_keeps_waking_itself_yields_and_is_scheduled_again() {
    let task = Arc::new(Task::default());
    let waker = Waker::from(Arc::clone(&task));
    let mut context = Context::from_waker(&waker);
    let mut future = pin!(repolling(waking_itself(100)));
    let mut turns = 0;
    while future.as_mut().poll(&mut context).is_pending() {
        turns += 1;
        assert_eq!(task.0.load(Ordering::Relaxed), turns);
    }
    assert!(turns >= 10, "it yielded {turns} times");
}
