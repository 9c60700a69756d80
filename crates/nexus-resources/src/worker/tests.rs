use std::cell::RefCell;
use std::sync::mpsc::{self, RecvTimeoutError};

use super::*;

const WAIT_MAX: Duration = Duration::from_secs(60);

#[test]
fn the_thread_ends_when_idle_and_returns_for_a_deadline_or_a_wake_up() {
    thread_local!(static ALIVE: RefCell<Option<mpsc::Sender<()>>> = const { RefCell::new(None) });
    let (worker, (called, calls)) = (Worker::new("test"), mpsc::channel());
    let work = move || {
        let (alive, ended) = mpsc::channel();
        ALIVE.set(Some(alive));
        called.send((Instant::now(), ended)).unwrap();
        ControlFlow::Continue(())
    };
    let call_and_end = || {
        let (at, ended) = calls.recv_timeout(WAIT_MAX).unwrap();
        assert_eq!(
            ended.recv_timeout(WAIT_MAX),
            Err(RecvTimeoutError::Disconnected)
        );
        at
    };
    worker.wake();
    worker.start(work).unwrap();
    call_and_end();
    let deadline = Instant::now() + LINGER;
    worker.wake_by(deadline + 2 * WAIT_MAX);
    worker.wake_by(deadline);
    assert!(call_and_end() >= deadline);
    worker.wake();
    call_and_end();
}

#[test]
fn joining_waits_until_the_function_is_dropped() {
    for panics in [false, true] {
        let (worker, held) = (Worker::new("test"), Arc::new(panics));
        let seen = Arc::downgrade(&held);
        let work = move || {
            assert!(!*held);
            ControlFlow::Break(())
        };
        worker.start(work).unwrap();
        worker.wake();
        worker.join();
        assert_eq!(seen.strong_count(), 0);
    }
}
