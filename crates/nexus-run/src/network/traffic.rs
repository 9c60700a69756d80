//! Counts a run's connections and bytes by host.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// The number of hosts above which further ones are counted together.
const HOSTS_MAX: usize = 1_000;

/// The connections to one host that were made, or refused for one reason.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Traffic {
    /// The host and port. A name that was refused at its lookup has no port.
    pub host: String,
    /// Why the connections were refused or failed.
    pub refused: Option<String>,
    /// The number of connections or lookups.
    pub connections: u64,
    /// The bytes that the run sent.
    pub sent: u64,
    /// The bytes that the run received.
    pub received: u64,
}

/// Adds `more` to a list that is sorted by host.
pub(crate) fn add(all: &mut Vec<Traffic>, more: &[Traffic]) {
    for more in more {
        match all.binary_search_by(|it| (&it.host, &it.refused).cmp(&(&more.host, &more.refused))) {
            Ok(index) => {
                all[index].connections += more.connections;
                all[index].sent += more.sent;
                all[index].received += more.received;
            }
            Err(index) => all.insert(index, more.clone()),
        }
    }
}

#[derive(Default)]
pub(super) struct Counts {
    connections: AtomicU64,
    pub(super) sent: AtomicU64,
    pub(super) received: AtomicU64,
}

/// A host, and the reason for refusing it.
type Key = (String, Option<String>);

/// The counts that have not been written to the journal yet.
#[derive(Default)]
pub(super) struct Ledger {
    hosts: Mutex<BTreeMap<Key, Arc<Counts>>>,
    has_new_host: AtomicBool,
}

impl Ledger {
    /// Counts a connection, and returns the counts to add its bytes to.
    pub(super) fn count(&self, host: String, refused: Option<String>) -> Arc<Counts> {
        let (mut hosts, mut key) = (self.hosts.lock(), (host, refused));
        if !hosts.contains_key(&key) {
            // Refusals must not be able to crowd out the hosts that were reached.
            match hosts
                .keys()
                .filter(|(_, refused)| refused.is_some() == key.1.is_some())
                .count()
                < HOSTS_MAX
            {
                true => self.has_new_host.store(true, Ordering::Relaxed),
                false => {
                    key = (
                        "other hosts".to_owned(),
                        key.1.map(|_| "various reasons".to_owned()),
                    );
                }
            }
        }
        let counts = hosts.entry(key).or_default();
        counts.connections.fetch_add(1, Ordering::Relaxed);
        Arc::clone(counts)
    }

    pub(super) fn take(&self, only_new: bool) -> Vec<Traffic> {
        if !self.has_new_host.swap(false, Ordering::Relaxed) && only_new {
            return Vec::new();
        }
        let hosts = self.hosts.lock();
        let taken = hosts.iter().map(|((host, refused), counts)| Traffic {
            host: host.clone(),
            refused: refused.clone(),
            connections: counts.connections.swap(0, Ordering::Relaxed),
            sent: counts.sent.swap(0, Ordering::Relaxed),
            received: counts.received.swap(0, Ordering::Relaxed),
        });
        taken
            .filter(|it| it.connections + it.sent + it.received > 0)
            .collect()
    }
}
