//! Keeps each node of a process within its memory [`Budget`].
//!
//! Requests [`reserve`] from three eighths of the budget, and their bodies from [another
//! eighth](Pool::for_bodies). A request reserves for its body first, so neither pool waits for the other
//! in a circle. Caches have the rest, and [shrink](on_pressure) when that is full.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use nexus_kernel::{Error, Result};
use parking_lot::{Mutex, RwLock};

use crate::{Capacity, FairSemaphore, Load, Permit, Tenant};

mod cache;
mod pressure;
#[cfg_attr(target_os = "macos", path = "memory/macos.rs")]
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

/// The budgets of the process, oldest first.
static BUDGETS: RwLock<Vec<Weak<Budget>>> = RwLock::new(Vec::new());

tokio::task_local! {
    /// Set within work whose memory has been reserved as a whole.
    static COVERED: ();
}

/// The memory that one node may use. The functions of this module use the budget of the current
/// [`Tenant`], or else the oldest one. Without any budget, nothing is limited.
pub struct Budget {
    bytes: u64,
    pool: Pool,
    refusals: AtomicU64,
}

impl Budget {
    /// Adds a budget to those of the process, until it is dropped.
    pub fn new(bytes: u64) -> Result<Arc<Self>> {
        let (pool, refusals) = (Pool::new(bytes / 8 * 3), AtomicU64::new(0));
        let budget = Arc::new(Self {
            bytes,
            pool,
            refusals,
        });
        let mut all = BUDGETS.write();
        if all.is_empty() {
            let limit = limit().unwrap_or(u64::MAX);
            pressure::watch(move || is_short(limit))?;
        }
        all.retain(|other| other.strong_count() > 0);
        all.push(Arc::downgrade(&budget));
        Ok(budget)
    }
}

impl Tenant {
    /// Returns this tenant on the node that has this budget.
    #[must_use]
    pub fn with_budget(self, budget: Option<&Arc<Budget>>) -> Self {
        let budget = budget.map_or(0, |it| Arc::as_ptr(it).addr());
        Self { budget, ..self }
    }
}

fn current() -> Option<Arc<Budget>> {
    let (id, all) = (Tenant::current().budget, BUDGETS.read());
    let own = all.iter().find(|it| it.as_ptr().addr() == id);
    own.into_iter().chain(&*all).find_map(Weak::upgrade)
}

/// Resident memory is known only for the whole process, so it is compared with the sum of all budgets.
/// Only a single budget may exceed the system's `limit`.
fn is_short(limit: u64) -> bool {
    let (mut total, mut reserved) = (0_u64, 0);
    for it in BUDGETS.read().iter().filter_map(Weak::upgrade) {
        total = total
            .saturating_add(it.bytes)
            .min(limit.max(total).max(it.bytes));
        reserved += it.pool.permits.load().held;
    }
    let used = in_use().filter(|_| total > 0).unwrap_or_default();
    used.saturating_sub(reserved) > total / 2 || used > total / 4 * 3
}

/// Gives the process a permanent budget, unless it has one.
pub fn install(bytes: u64) -> Result<()> {
    static PERMANENT: OnceLock<Arc<Budget>> = OnceLock::new();
    Budget::new(bytes).map(|new| _ = PERMANENT.set(new))
}

/// Returns the size of the budget, in bytes.
#[must_use]
pub fn budget() -> Option<u64> {
    current().map(|it| it.bytes)
}

/// Returns what requests have reserved, not counting their bodies.
#[must_use]
pub fn load() -> Load {
    current().map_or_else(Load::default, |it| it.pool.permits.load())
}

/// Returns the number of reservations that have waited in vain.
#[must_use]
pub fn refusals() -> u64 {
    current().map_or(0, |it| it.refusals.load(Ordering::Relaxed))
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
                if let Some(budget) = current() {
                    budget.refusals.fetch_add(1, Ordering::Relaxed);
                }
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
    match current().filter(|_| COVERED.try_with(|()| ()).is_err()) {
        None => Ok(Reservation { bytes: u64::MAX, permit: None }),
        Some(budget) if bytes > budget.bytes.max(BUDGET_MIN) / 2 => Err(Error::limit(
            "the request needs more than half of the node's memory; work on a smaller part, or raise the setting `memory.max`",
        )
        .with("needed_memory", bytes)
        .with("budget", budget.bytes)),
        Some(budget) => budget.pool.reserve(bytes, wait).await,
    }
}

/// Reserves memory for the whole of `work`, whose own reservations then succeed at once.
pub async fn within<T>(bytes: u64, work: impl Future<Output = Result<T>>) -> Result<T> {
    let _reserved = reserve(bytes).await?;
    COVERED.scope((), work).await
}
