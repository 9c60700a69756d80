//! Sends a client's calls to a node as REST requests, and records each one in the history.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::history::{Call, Operation, Outcome, Value, Version};
use crate::http::{Answer, Connection};
use crate::network;

pub(crate) const LEASE_MS: u64 = 400;
const LOCK: &str = "name:counter";
const JSON: &str = "Content-Type: application/json";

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
    lock_wait: u64,
}

/// The state that all clients of a trial share.
pub(crate) struct Shared {
    authorization: String,
    locking: Locking,
    start: Instant,
    ids: AtomicU64,
    record: Mutex<Record>,
}

#[derive(Default)]
pub(crate) struct Record {
    /// Each operation, with the node that it was sent to.
    pub(crate) operations: Vec<(usize, Operation)>,
    /// How often each error was returned.
    pub(crate) errors: BTreeMap<String, usize>,
    etags: HashMap<Value, String>,
}

/// Values by their etags, which are in quotes.
pub(crate) type Contents = HashMap<String, Value>;

impl Record {
    fn add(&mut self, node: usize, operation: Operation, answer: Option<Answer>) {
        self.operations.push((node, operation));
        let Some(mut answer) = answer else { return };
        if let Some(version) = operation.version() {
            let etag = answer.headers.remove("etag").unwrap_or_default();
            self.etags.insert(version.value, etag);
        }
        if matches!(operation.outcome, Outcome::Refused | Outcome::Unknown) {
            let error = format!("{} {}", answer.status, answer.json()["error"]["message"]);
            *self.errors.entry(error).or_default() += 1;
        }
    }

    pub(crate) fn contents(&self) -> Contents {
        let etags = self.etags.iter();
        etags.map(|(value, etag)| (etag.clone(), *value)).collect()
    }
}

impl Shared {
    pub(crate) fn new(key: &str, locking: Locking) -> Self {
        Self {
            authorization: format!("Authorization: Bearer {key}"),
            locking,
            start: Instant::now(),
            ids: AtomicU64::new(1),
            record: Mutex::default(),
        }
    }

    /// Microseconds since the start.
    pub(crate) fn now(&self) -> u64 {
        self.start.elapsed().as_micros() as u64
    }

    pub(crate) fn new_value(&self, count: u64) -> Value {
        let id = self.ids.fetch_add(1, Ordering::Relaxed);
        Value { id, count }
    }

    pub(crate) fn values_made(&self) -> u64 {
        self.ids.load(Ordering::Relaxed)
    }

    pub(crate) fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().expect("a panic ends the program")
    }
}

/// One client's way to one node. The connection stays open, as only such a one can reach a node
/// that wrongly believes that it leads.
pub(crate) struct Door<'s> {
    shared: &'s Shared,
    node: usize,
    patience: Duration,
    connection: Option<Connection>,
}

impl<'s> Door<'s> {
    pub(crate) fn new(shared: &'s Shared, node: usize, patience_ms: u64) -> Self {
        Self {
            shared,
            node,
            patience: Duration::from_millis(patience_ms),
            connection: None,
        }
    }

    pub(crate) fn move_to(&mut self, node: usize) {
        (self.node, self.connection) = (node, None);
    }

    pub(crate) fn call(&mut self, key: u64, call: Call) -> Outcome {
        let (request, header, body) = self.request(key, call);
        let begin = self.shared.now();
        let was_sent = self.connect().is_ok();
        let answer = was_sent.then(|| self.ask(&request, header.as_deref(), &body));
        let end = self.shared.now();
        let answer = answer.and_then(Result::ok);
        let outcome = match &answer {
            Some(answer) => outcome(call, answer),
            None if was_sent => Outcome::Unknown,
            None => Outcome::Refused,
        };
        let operation = Operation {
            key,
            call,
            outcome,
            begin,
            end,
        };
        self.shared.record().add(self.node, operation, answer);
        outcome
    }

    /// The method with the path, one more header, and the body.
    fn request(&self, key: u64, call: Call) -> (String, Option<String>, String) {
        let locking = self.shared.locking;
        let put = |header, value: Value| {
            let request = format!("PUT /api/v2/files/k{key}");
            (request, header, value.content())
        };
        let post = |path, body: serde_json::Value| {
            let request = format!("POST /api/v2/{path}");
            (request, Some(JSON.to_owned()), body.to_string())
        };
        match call {
            Call::Read => (format!("GET /api/v2/files/k{key}"), None, String::new()),
            Call::Write(value) => put(None, value),
            Call::Swap { expected, value } => {
                let condition = match expected {
                    Some(seen) => format!("If-Match: {}", self.shared.record().etags[&seen]),
                    None => "If-None-Match: *".to_owned(),
                };
                put(Some(condition), value)
            }
            Call::Add { token, value } => {
                let fence = format!("X-Nexus-Fence: {token}%20{LOCK}");
                put((!locking.no_fence).then_some(fence), value)
            }
            Call::Lock => post(
                "locks",
                json!({"resource": LOCK, "ttl_ms": LEASE_MS, "wait_ms": locking.lock_wait}),
            ),
            Call::Unlock { token } => {
                post("locks/release", json!({"resource": LOCK, "token": token}))
            }
        }
    }

    /// Answers the key of the new zone's administrator, which opens that zone and no other.
    pub(crate) fn create_zone(&mut self, name: &str) -> Result<String> {
        let body = json!({"name": name}).to_string();
        let answer = success(self.ask("POST /api/v2/zones", Some(JSON), &body)?)?.json();
        Ok(answer["secret"].as_str().context("no key")?.to_owned())
    }

    /// All versions of a file, the oldest first. Only contents that no client has seen are read.
    pub(crate) fn versions(&mut self, key: u64, seen: &Contents) -> Result<Vec<Version>> {
        let mut versions = Vec::new();
        for listed in self.list_versions(key)? {
            let revision = listed["revision"].as_u64().context("no revision")?;
            let value = match seen.get(&listed["etag"].to_string()) {
                Some(value) => *value,
                None => {
                    let request = format!("GET /api/v2/files/k{key}?at={revision}");
                    Value::of_content(&success(self.ask(&request, None, "")?)?.body)
                }
            };
            versions.push(Version { revision, value });
        }
        versions.sort();
        Ok(versions)
    }

    fn list_versions(&mut self, key: u64) -> Result<Vec<serde_json::Value>> {
        let (mut all, mut before) = (Vec::new(), String::new());
        loop {
            let request = format!("GET /api/v2/versions?path=/k{key}{before}");
            let answer = self.ask(&request, None, "")?;
            if is_absent(&answer) {
                return Ok(all);
            }
            let page = success(answer)?.json();
            let page = page.as_array().context("no list of versions")?;
            let Some(last) = page.last() else {
                return Ok(all);
            };
            before = format!("&before={}", last["version"]);
            all.extend_from_slice(page);
        }
    }

    fn connect(&mut self) -> Result<&mut Connection> {
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(network::door(self.node), self.patience)?,
        };
        Ok(self.connection.insert(connection))
    }

    fn ask(&mut self, request: &str, header: Option<&str>, body: &str) -> Result<Answer> {
        let mut headers = vec![&*self.shared.authorization];
        headers.extend(header);
        let answer = self.connect()?.ask(request, &headers, body);
        // A late answer must not be taken for that to the next request.
        self.connection.take_if(|_| answer.is_err());
        answer
    }
}

fn success(answer: Answer) -> Result<Answer> {
    let status = answer.status;
    ensure!(status / 100 == 2, "answered {status}: {}", answer.json());
    Ok(answer)
}

fn is_absent(answer: &Answer) -> bool {
    answer.status == 404 && answer.json()["error"]["kind"] == "not_found"
}

fn outcome(call: Call, answer: &Answer) -> Outcome {
    let revision = || answer.headers.get("x-nexus-revision")?.parse().ok();
    let known = match (call, answer.status) {
        (Call::Read, 200) => revision().map(|revision| {
            let value = Value::of_content(&answer.body);
            Outcome::Saw(Some(Version { revision, value }))
        }),
        (Call::Read, _) if is_absent(answer) => Some(Outcome::Saw(None)),
        (Call::Lock, 200) => answer.json()["token"].as_u64().map(Outcome::Committed),
        (Call::Unlock { .. }, 200) => Some(Outcome::Released),
        (_, 200) => revision().map(Outcome::Committed),
        (Call::Swap { .. }, 412) => Some(Outcome::Mismatch),
        _ => (answer.json()["error"]["outcome"] == "not_applied").then_some(Outcome::Refused),
    };
    known.unwrap_or(Outcome::Unknown)
}
