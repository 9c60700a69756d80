//! The table of lockers. A locker holds the file locks of one remote mount, under a lease.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use nexus_fs::{Locker, Session};
use nexus_kernel::{Error, Result};
use nexus_service_api::{Entropy, Principal};
use parking_lot::Mutex;
use tokio::time::Instant;

/// A locker that is unused for this long expires and releases its locks. Other clients may be
/// waiting for those locks for the whole period.
pub(super) const LEASE: Duration = Duration::from_secs(30);
/// The maximum number of lockers per key. Each mount uses one.
const LOCKERS_OF_ONE_MAX: usize = 1_024;
/// The maximum number of lockers in the table.
const LOCKERS_MAX: usize = 16_384;

/// The lockers of clients, by locker number.
pub(crate) struct Lockers {
    open: Mutex<HashMap<u64, Entry>>,
    entropy: Arc<dyn Entropy>,
}

struct Entry {
    locker: Arc<Locker>,
    owner: Arc<Principal>,
    used: Instant,
}

impl Lockers {
    pub(crate) fn new(entropy: Arc<dyn Entropy>) -> Self {
        Self {
            open: Mutex::default(),
            entropy,
        }
    }

    /// Creates a locker for the caller and returns its number, which is random so that it is not
    /// reused.
    pub(crate) fn open(&self, caller: &Session) -> Result<u64> {
        let owner = Arc::clone(&caller.context().principal);
        let mut open = self.open.lock();
        let of_one = open
            .values()
            .filter(|entry| entry.owner.key_id == owner.key_id);
        if open.len() >= LOCKERS_MAX || of_one.count() >= LOCKERS_OF_ONE_MAX {
            return Err(Error::limit(
                "too many mounts use file locks; unmount some, or mount with --locks mount",
            ));
        }
        let number = self.entropy.id() as u64;
        let entry = Entry {
            locker: Arc::new(caller.locker()),
            owner,
            used: Instant::now(),
        };
        open.insert(number, entry);
        Ok(number)
    }

    /// Returns one of the caller's lockers and renews its lease.
    pub(crate) fn get(&self, caller: &Session, number: u64) -> Result<Arc<Locker>> {
        let mut open = self.open.lock();
        let entry = open.get_mut(&number);
        let entry = entry.filter(|entry| entry.owner == caller.context().principal);
        let entry = entry.ok_or_else(|| ended(number))?;
        entry.used = Instant::now();
        Ok(Arc::clone(&entry.locker))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.lock().is_empty()
    }

    /// Removes the lockers whose lease has expired.
    pub(crate) fn sweep(&self) {
        let is_in_use = |_: &u64, entry: &mut Entry| entry.used.elapsed() <= LEASE;
        self.open.lock().retain(is_in_use);
    }
}

fn ended(number: u64) -> Error {
    Error::not_found("there is no such locker, and its locks have been released; open a new locker")
        .with("locker", number)
}
