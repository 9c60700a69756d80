//! Keeps the process within one memory budget.
//!
//! Requests [`reserve`] from three eighths of the budget, and their bodies from [another
//! eighth](Pool::for_bodies). A request reserves for its body first, so neither pool waits for the other
//! in a circle. Caches have the rest, and [shrink](on_pressure) when that is full.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use nexus_kernel::{Error, Result};
use parking_lot::Mutex;

use crate::{Capacity, FairSemaphore, Load, Permit};

mod cache;
mod pressure;
pub(crate) mod system;

pub use cache::Cache;
pub use pressure::{Shrink, is_under_pressure, on_pressure, shrinking};
pub use system::{in_use, limit};

/// The smallest budget that can be configured.
pub const BUDGET_MIN: u64 = 256 << 20;
/// Work that needs less reserves nothing, so that small operations never wait.
const RESERVED_MIN: u64 = 256 << 10;
const WAIT_MAX: Duration = Duration::from_secs(30);
/// A body that is not read can stall the other calls on its HTTP/2 connection, so it waits only briefly.
const INCOMING_WAIT_MAX: Duration = Duration::from_secs(3);
const EXHAUSTED: &str = "the node has no memory free for this request; send fewer large requests at once, or raise the setting `memory.max`";

static BUDGET: OnceLock<(u64, Pool)> = OnceLock::new();
static REFUSALS: AtomicU64 = AtomicU64::new(0);

tokio::task_local! {
    /// Set within work whose memory has been reserved as a whole.
    static COVERED: ();
}

/// Sets the budget of the process, unless it has one. Without a budget, nothing is limited.
pub fn install(bytes: u64) -> Result<()> {
    match BUDGET.set((bytes, Pool::new(bytes / 8 * 3))) {
        Ok(()) => pressure::watch(bytes),
        Err(_) => Ok(()),
    }
}

/// Returns the budget of the process, in bytes.
#[must_use]
pub fn budget() -> Option<u64> {
    BUDGET.get().map(|(bytes, _)| *bytes)
}

/// Returns what requests have reserved, not counting their bodies.
#[must_use]
pub fn load() -> Load {
    BUDGET
        .get()
        .map(|(_, pool)| pool.permits.load())
        .unwrap_or_default()
}

/// Returns the number of reservations that have waited in vain.
#[must_use]
pub fn refusals() -> u64 {
    REFUSALS.load(Ordering::Relaxed)
}

/// Returns whether an error says that no memory was free at the moment.
#[must_use]
pub fn is_exhausted(error: &Error) -> bool {
    error.message() == EXHAUSTED
}

/// A part of the budget. Busy tenants get half of it.
#[derive(Clone)]
pub struct Pool {
    permits: FairSemaphore,
    reserved_min: u64,
}

impl Pool {
    fn new(bytes: u64) -> Self {
        let capacity = Capacity {
            common: bytes / 2,
            spare: bytes / 2,
            busy_at: bytes / 8,
        };
        Self {
            permits: FairSemaphore::new(capacity),
            reserved_min: RESERVED_MIN.min(bytes / 512),
        }
    }

    /// Creates the pool for request bodies that are held whole.
    #[must_use]
    pub fn for_bodies(bytes_max: u64) -> Self {
        Self::new(budget().map_or(bytes_max, |budget| bytes_max.min(budget / 8)))
    }

    /// Reserves memory for data that a client is about to send.
    pub async fn reserve_incoming(&self, bytes: u64) -> Result<Reservation> {
        self.reserve(bytes, INCOMING_WAIT_MAX).await
    }

    async fn reserve(&self, bytes: u64, wait: Duration) -> Result<Reservation> {
        if bytes <= self.reserved_min {
            return Ok(Reservation {
                bytes: self.reserved_min,
                permit: None,
            });
        }
        match Box::pin(tokio::time::timeout(wait, self.permits.acquire(bytes))).await {
            Ok(permit) => Ok(Reservation {
                bytes,
                permit: Some(permit),
            }),
            Err(_) => {
                REFUSALS.fetch_add(1, Ordering::Relaxed);
                Err(Error::limit(EXHAUSTED)
                    .with("needed_memory", bytes)
                    .with("retry_after_ms", 1_000))
            }
        }
    }
}

/// Keeps memory reserved until it is dropped. Work whose need grows uses [`Growing`].
#[derive(Default)]
#[must_use]
pub struct Reservation {
    bytes: u64,
    permit: Option<Permit>,
}

impl Reservation {
    /// Returns whether the holder may use this much memory.
    #[must_use]
    pub fn covers(&self, bytes: u64) -> bool {
        bytes <= self.bytes
    }

    /// Keeps the memory reserved until the returned bytes and all their clones are dropped.
    #[must_use]
    pub fn attach(self, bytes: Bytes) -> Bytes {
        match self.permit {
            Some(_permit) => Bytes::from_owner(Attached { bytes, _permit }),
            None => bytes,
        }
    }
}

/// A reservation that its clones share, and that grows with the work.
#[derive(Clone, Default)]
pub struct Growing(Arc<Mutex<Reservation>>);

impl Growing {
    /// Raises the reservation to `bytes`, with [`reserve`] or [`reserve_incoming`].
    pub async fn raise<F>(&self, bytes: u64, reserve: fn(u64) -> F) -> Result<()>
    where
        F: Future<Output = Result<Reservation>>,
    {
        if !self.0.lock().covers(bytes) {
            // Requests that waited for more while holding some could block each other.
            *self.0.lock() = Reservation::default();
            *self.0.lock() = reserve(bytes).await?;
        }
        Ok(())
    }
}

struct Attached {
    bytes: Bytes,
    _permit: Permit,
}

impl AsRef<[u8]> for Attached {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Waits until the current tenant may use this much memory.
///
/// # Errors
///
/// `LimitExceeded`. The error says when to retry, unless the budget is too small altogether.
pub async fn reserve(bytes: u64) -> Result<Reservation> {
    reserve_within(bytes, WAIT_MAX).await
}

/// Works like [`reserve`], for the buffers of content that a client is sending.
pub async fn reserve_incoming(bytes: u64) -> Result<Reservation> {
    reserve_within(bytes, INCOMING_WAIT_MAX).await
}

async fn reserve_within(bytes: u64, wait: Duration) -> Result<Reservation> {
    match BUDGET.get().filter(|_| COVERED.try_with(|()| ()).is_err()) {
        None => Ok(Reservation { bytes: u64::MAX, permit: None }),
        Some((budget, _)) if bytes > budget.max(&BUDGET_MIN) / 2 => Err(Error::limit(
            "the request needs more than half of the node's memory; work on a smaller part, or raise the setting `memory.max`",
        )
        .with("needed_memory", bytes)
        .with("budget", budget)),
        Some((_, pool)) => pool.reserve(bytes, wait).await,
    }
}

/// Reserves memory for the whole of `work`, whose own reservations then succeed at once.
pub async fn within<T>(bytes: u64, work: impl Future<Output = Result<T>>) -> Result<T> {
    let _reserved = reserve(bytes).await?;
    COVERED.scope((), work).await
}
