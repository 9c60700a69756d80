//! Watches the memory of the process, and makes caches shrink when it is short.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use nexus_kernel::{Error, Result};
use parking_lot::Mutex;

const LOOK_EVERY: Duration = Duration::from_millis(200);
const EXPIRE_EVERY: Duration = Duration::from_mins(5);

static CACHES: Mutex<Vec<Weak<dyn Shrink>>> = Mutex::new(Vec::new());
static IS_UNDER_PRESSURE: AtomicBool = AtomicBool::new(false);

/// Something that holds memory which it can do without.
pub trait Shrink: Send + Sync {
    /// Frees a good part of that memory. It is called outside the async runtime, and again for as long
    /// as memory is short.
    fn shrink(&self);

    /// Frees what has not been used since the previous call, which was a few minutes ago.
    fn expire(&self) {}
}

/// Makes a cache shrink whenever memory is short.
pub fn on_pressure(cache: Weak<dyn Shrink>) {
    let mut caches = CACHES.lock();
    if caches.len() == caches.capacity() {
        caches.retain(|cache| cache.strong_count() > 0);
    }
    caches.push(cache);
}

/// Shares a cache, and passes it to [`on_pressure`].
pub fn shrinking<C: Shrink + 'static>(cache: C) -> Arc<C> {
    let cache = Arc::new(cache);
    on_pressure(Arc::<C>::downgrade(&cache));
    cache
}

/// Returns whether memory is short at the moment.
#[must_use]
pub fn is_under_pressure() -> bool {
    IS_UNDER_PRESSURE.load(Ordering::Relaxed)
}

pub(super) fn watch(is_short: impl Fn() -> bool + Send + 'static) -> Result<()> {
    let watcher = thread::Builder::new().name("memory".into()).spawn(move || {
        let mut expired = Instant::now();
        loop {
            thread::park_timeout(LOOK_EVERY);
            IS_UNDER_PRESSURE.store(is_short(), Ordering::Relaxed);
            if is_under_pressure() {
                caches().for_each(|cache| cache.shrink());
            }
            if expired.elapsed() >= EXPIRE_EVERY {
                expired = Instant::now();
                caches().for_each(|cache| cache.expire());
            }
        }
    });
    watcher.map(drop).map_err(|error| {
        Error::unavailable("cannot start a thread; check this user's resource limits")
            .because(error)
    })
}

fn caches() -> impl Iterator<Item = Arc<dyn Shrink>> {
    let caches = CACHES.lock().clone();
    // The allocator registers first, and must come last to return what the others have freed.
    caches.into_iter().rev().filter_map(|it| it.upgrade())
}
