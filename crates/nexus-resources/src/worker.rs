//! [`Worker`], a background thread that exists only while it has work.
//!
//! A node may have thousands of stores, and most of them are idle. They cannot share a fixed pool,
//! because their work blocks on the disk and on other stores. One timer thread keeps the deadlines
//! of all workers that have no thread.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use std::{fmt, io, thread};

use parking_lot::{Condvar, Mutex, MutexGuard};

#[cfg(test)]
mod tests;

/// How long a thread waits for more work before it ends. Starting one takes a thousandth of this.
const LINGER: Duration = Duration::from_millis(100);
/// The delay before another attempt to start a thread.
const RETRY_DELAY: Duration = Duration::from_millis(100);

static ALARMS: Mutex<BTreeMap<(Instant, usize), Weak<Inner>>> = Mutex::new(BTreeMap::new());
static ALARMS_CHANGED: Condvar = Condvar::new();

/// Calls a function on a background thread whenever it is woken. Calls never overlap, and one call
/// serves all earlier wake-ups.
pub struct Worker(Arc<Inner>);

struct Inner {
    name: &'static str,
    state: Mutex<State>,
    woken: Condvar,
    finished: Condvar,
}

#[derive(Default)]
struct State {
    /// The function, while no thread has it.
    work: Option<Box<dyn FnMut() -> ControlFlow<()> + Send>>,
    has_thread: bool,
    is_woken: bool,
    deadline: Option<Instant>,
}

impl Worker {
    /// Creates a worker whose threads have this name. Wake-ups wait until it is started.
    #[must_use]
    pub fn new(name: &'static str) -> Self {
        Self(Arc::new(Inner {
            name,
            state: Mutex::default(),
            woken: Condvar::new(),
            finished: Condvar::new(),
        }))
    }

    /// Sets the function. It is dropped when it returns `Break` or panics.
    ///
    /// # Errors
    ///
    /// Fails if the timer thread cannot be started.
    pub fn start(&self, work: impl FnMut() -> ControlFlow<()> + Send + 'static) -> io::Result<()> {
        start_timer()?;
        let mut state = self.0.state.lock();
        state.work = Some(Box::new(work));
        self.0.schedule(state);
        Ok(())
    }

    /// Requests a call that begins after this one.
    pub fn wake(&self) {
        let mut state = self.0.state.lock();
        if !std::mem::replace(&mut state.is_woken, true) {
            self.0.schedule(state);
        }
    }

    /// Requests a call by `deadline`. An earlier call also satisfies the request, so the function
    /// must repeat it if it still needs that deadline.
    pub fn wake_by(&self, deadline: Instant) {
        let mut state = self.0.state.lock();
        if state.deadline.is_none_or(|known| deadline < known) {
            state.deadline = Some(deadline);
            self.0.schedule(state);
        }
    }

    /// Blocks until the function has been dropped.
    pub fn join(&self) {
        let is_alive = |state: &mut State| state.has_thread || state.work.is_some();
        self.0
            .finished
            .wait_while(&mut self.0.state.lock(), is_alive);
    }
}

impl fmt::Debug for Worker {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.0.name)
    }
}

impl State {
    fn is_due(&self) -> bool {
        self.is_woken || self.deadline.is_some_and(|at| at <= Instant::now())
    }
}

impl Inner {
    /// Makes sure that a thread acts on `state` in time.
    fn schedule(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        if state.has_thread || state.work.is_none() {
            drop(state);
            self.woken.notify_one();
        } else if state.is_due() {
            state.has_thread = true;
            drop(state);
            let (worker, name) = (Arc::clone(self), self.name);
            let thread = thread::Builder::new().name(name.into());
            if let Err(cause) = thread.spawn(move || worker.run()) {
                tracing::warn!(%cause, name, "cannot start a thread, so its work waits; raise the limit on threads");
                self.state.lock().has_thread = false;
                self.set_alarm(Instant::now() + RETRY_DELAY);
            }
        } else if let Some(deadline) = state.deadline {
            self.set_alarm(deadline);
        }
    }

    fn run(self: &Arc<Self>) {
        let mut state = self.state.lock();
        let mut work = state.work.take().expect("a thread is started for work");
        while self.wait_until_due(&mut state) {
            (state.is_woken, state.deadline) = (false, None);
            drop(state);
            let flow = catch_unwind(AssertUnwindSafe(&mut work));
            if !flow.is_ok_and(|flow| flow.is_continue()) {
                drop(work);
                self.state.lock().has_thread = false;
                self.finished.notify_all();
                return;
            }
            state = self.state.lock();
        }
        (state.work, state.has_thread) = (Some(work), false);
        self.schedule(state);
    }

    /// Returns false if no call is due within [`LINGER`].
    fn wait_until_due(&self, state: &mut MutexGuard<'_, State>) -> bool {
        let end = Instant::now() + LINGER;
        while !state.is_due() {
            let until = state.deadline.map_or(end, |at| at.min(end));
            if self.woken.wait_until(state, until).timed_out() {
                return state.is_due();
            }
        }
        true
    }

    fn set_alarm(self: &Arc<Self>, at: Instant) {
        let (key, mut alarms) = ((at, Arc::as_ptr(self).addr()), ALARMS.lock());
        alarms.insert(key, Arc::downgrade(self));
        if alarms.keys().next() == Some(&key) {
            ALARMS_CHANGED.notify_one();
        }
    }
}

fn start_timer() -> io::Result<()> {
    static IS_STARTED: Mutex<bool> = Mutex::new(false);
    let mut is_started = IS_STARTED.lock();
    if !*is_started {
        thread::Builder::new()
            .name("nexus-timer".into())
            .spawn(run_timer)?;
        *is_started = true;
    }
    Ok(())
}

fn run_timer() {
    loop {
        let mut alarms = ALARMS.lock();
        match alarms.keys().next().copied() {
            None => ALARMS_CHANGED.wait(&mut alarms),
            Some((at, _)) if Instant::now() < at => _ = ALARMS_CHANGED.wait_until(&mut alarms, at),
            Some(key) => {
                let worker = alarms.remove(&key).and_then(|worker| worker.upgrade());
                drop(alarms);
                if let Some(worker) = worker {
                    worker.schedule(worker.state.lock());
                }
            }
        }
    }
}
