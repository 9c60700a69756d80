//! What the locks of mounts elsewhere are held by.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use nexus_fs::{Locker, Session};
use nexus_kernel::{Error, Result};
use nexus_service_api::{Entropy, Principal};
use parking_lot::Mutex;
use tokio::time::Instant;

/// A locker that is not heard of for so long ends, and with it its locks: others may have waited
/// for them all the while.
pub(super) const LEASE: Duration = Duration::from_secs(30);
/// Lockers of one key: it takes one for each mount.
const LOCKERS_OF_ONE_MAX: usize = 1_024;
/// Lockers of all.
const LOCKERS_MAX: usize = 16_384;

/// Lockers of clients, by the numbers that they were given.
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

    /// A new locker of the caller's, by a number that was never given before.
    pub(crate) fn open(&self, caller: &Session) -> Result<u64> {
        let owner = Arc::clone(&caller.context().principal);
        let mut open = self.open.lock();
        let of_one = open
            .values()
            .filter(|entry| entry.owner.key_id == owner.key_id);
        if open.len() >= LOCKERS_MAX || of_one.count() >= LOCKERS_OF_ONE_MAX {
            return Err(Error::limit(
                "too many mounts take locks; unmount some, or mount with --locks mount",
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

    /// A locker of the caller's, which is in use.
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

    /// Ends those that nobody has used for so long.
    pub(crate) fn sweep(&self) {
        let is_in_use = |_: &u64, entry: &mut Entry| entry.used.elapsed() <= LEASE;
        self.open.lock().retain(is_in_use);
    }
}

fn ended(number: u64) -> Error {
    Error::not_found("there is no such locker: its locks have ended; open another")
        .with("locker", number)
}
