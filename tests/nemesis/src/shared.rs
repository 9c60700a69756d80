//! The state that all clients of a trial share: the zones, and the record of each zone's operations.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Instant;

use crate::history::{Call, Operation, Outcome, Value};

pub(crate) const LEASE_MS: u64 = 400;
pub(crate) const LOCK: &str = "name:counter";

/// Each zone has its own range of value IDs, so that a value from another zone is detected. The
/// number is odd, so that the zones do not all write their first blob equally late.
const IDS_PER_ZONE: u64 = 1_000_000_001;

/// How clients use the counter's lock.
#[derive(Clone, Copy, clap::Args)]
pub(crate) struct Locking {
    /// Write the counter without its fencing token. This is a control experiment in which the
    /// checks should fail.
    #[arg(long)]
    pub(crate) no_fence: bool,
    /// Wait this long in the lock's queue instead of retrying. Clients that were waiting at a
    /// failed leader block the queue for a while, so fewer leases are granted.
    #[arg(long, value_name = "MILLISECONDS", default_value_t = 0)]
    pub(crate) lock_wait: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Rest,
    Grpc,
}

/// A request in either protocol.
pub(crate) struct Request<'z> {
    pub(crate) zone: &'z Zone,
    pub(crate) key: u64,
    pub(crate) call: Call,
    pub(crate) locking: Locking,
}

impl Request<'_> {
    pub(crate) fn path(&self) -> String {
        format!("/k{}", self.key)
    }

    /// Returns the value of the header `X-Nexus-Fence`, if the request has one.
    pub(crate) fn fence(&self) -> Option<String> {
        match self.call {
            Call::Add { token, .. } if !self.locking.no_fence => Some(format!("{token}%20{LOCK}")),
            _ => None,
        }
    }
}

/// A response in either protocol.
pub(crate) struct Response {
    pub(crate) outcome: Outcome,
    /// The etag of the version that was read or written, without quotes.
    pub(crate) etag: String,
    pub(crate) error: Option<String>,
}

impl From<Outcome> for Response {
    fn from(outcome: Outcome) -> Self {
        Self {
            outcome,
            etag: String::new(),
            error: None,
        }
    }
}

/// An operation, and how it was sent.
#[derive(Clone, Copy)]
pub(crate) struct Entry {
    pub(crate) node: usize,
    pub(crate) protocol: Protocol,
    pub(crate) operation: Operation,
}

#[derive(Default)]
pub(crate) struct Record {
    pub(crate) entries: Vec<Entry>,
    /// How often each error was returned.
    pub(crate) errors: BTreeMap<String, usize>,
    etags: HashMap<Value, String>,
}

/// Values by their etags.
pub(crate) type Contents = HashMap<String, Value>;

impl Record {
    pub(crate) fn add(&mut self, entry: Entry, response: Response) {
        self.entries.push(entry);
        if let Some(version) = entry.operation.version() {
            self.etags.insert(version.value, response.etag);
        }
        if let (Outcome::Refused | Outcome::Unknown, Some(error)) =
            (response.outcome, response.error)
        {
            *self.errors.entry(error).or_default() += 1;
        }
    }

    pub(crate) fn operations(&self) -> impl Iterator<Item = Operation> {
        self.entries.iter().map(|entry| entry.operation)
    }

    pub(crate) fn contents(&self) -> Contents {
        let etags = self.etags.iter();
        etags.map(|(value, etag)| (etag.clone(), *value)).collect()
    }
}

/// A zone in which clients work. Each zone has its own revisions, so it is checked separately.
pub(crate) struct Zone {
    pub(crate) name: String,
    /// The value of the header `Authorization`.
    pub(crate) authorization: String,
    first_id: u64,
    values_made: AtomicU64,
    record: Mutex<Record>,
}

impl Zone {
    pub(crate) fn new(number: u64, name: &str, key: &str) -> Self {
        Self {
            name: name.to_owned(),
            authorization: format!("Bearer {key}"),
            first_id: 1 + number * IDS_PER_ZONE,
            values_made: AtomicU64::default(),
            record: Mutex::default(),
        }
    }

    pub(crate) fn new_value(&self, count: u64) -> Value {
        let id = self.first_id + self.values_made.fetch_add(1, Ordering::Relaxed);
        Value { id, count }
    }

    /// Returns a new value that is too long to be stored with the metadata.
    pub(crate) fn new_blob(&self) -> Value {
        loop {
            let value = self.new_value(0);
            if value.is_blob() {
                return value;
            }
        }
    }

    pub(crate) fn values_made(&self) -> u64 {
        self.values_made.load(Ordering::Relaxed)
    }

    pub(crate) fn etag(&self, seen: Value) -> String {
        self.record().etags[&seen].clone()
    }

    pub(crate) fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().expect("a panic ends the program")
    }
}

pub(crate) struct Shared {
    pub(crate) zones: Vec<Zone>,
    pub(crate) locking: Locking,
    start: Instant,
    busy: AtomicUsize,
}

impl Shared {
    pub(crate) fn new(zones: Vec<Zone>, locking: Locking) -> Self {
        Self {
            zones,
            locking,
            start: Instant::now(),
            busy: AtomicUsize::default(),
        }
    }

    /// Microseconds since the start.
    pub(crate) fn now(&self) -> u64 {
        self.start.elapsed().as_micros() as u64
    }

    /// Returns the zone in which most clients work. If they were spread evenly over many zones,
    /// their operations would rarely conflict, and the checks would find little.
    pub(crate) fn busy_zone(&self) -> &Zone {
        &self.zones[self.busy.load(Ordering::Relaxed) % self.zones.len()]
    }

    pub(crate) fn make_next_zone_busy(&self) {
        self.busy.fetch_add(1, Ordering::Relaxed);
    }
}
