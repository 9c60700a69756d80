//! Sends a client's calls to a node over REST or gRPC, and records each one in the history.

use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::json;

use crate::history::{Call, Operation, Outcome, Value, Version};
use crate::http::{Answer, Connection, JSON};
use crate::shared::{Contents, Entry, LEASE_MS, LOCK, Protocol, Request, Response, Shared, Zone};
use crate::{grpc, network};

/// One client's connection to one node. The connection stays open, because only an open connection
/// can reach a node that wrongly believes that it leads.
pub(crate) struct Door<'s> {
    shared: &'s Shared,
    /// The zone of the next request.
    pub(crate) zone: &'s Zone,
    node: usize,
    protocol: Protocol,
    patience: Duration,
    connection: Option<Connection>,
    grpc: Option<grpc::Connection>,
}

impl<'s> Door<'s> {
    pub(crate) fn new(shared: &'s Shared, zone: &'s Zone, node: usize, patience_ms: u64) -> Self {
        Self {
            shared,
            zone,
            node,
            protocol: Protocol::Rest,
            patience: Duration::from_millis(patience_ms),
            connection: None,
            grpc: None,
        }
    }

    pub(crate) fn move_to(&mut self, node: usize, protocol: Protocol) {
        (self.node, self.protocol) = (node, protocol);
        (self.connection, self.grpc) = (None, None);
    }

    /// Opens the connection unless it is open, and returns whether that succeeded.
    pub(crate) fn is_reachable(&mut self) -> bool {
        if self.protocol == Protocol::Rest {
            return self.connect().is_ok();
        }
        if self.grpc.is_none() {
            self.grpc = grpc::Connection::open(network::door(self.node), self.patience).ok();
        }
        self.grpc.is_some()
    }

    pub(crate) fn call(&mut self, key: u64, call: Call) -> Outcome {
        let request = Request {
            zone: self.zone,
            key,
            call,
            locking: self.shared.locking,
        };
        let begin = self.shared.now();
        let response = if self.is_reachable() {
            self.send(&request).unwrap_or(Outcome::Unknown.into())
        } else {
            Outcome::Refused.into()
        };
        let (end, outcome) = (self.shared.now(), response.outcome);
        let operation = Operation {
            key,
            call,
            outcome,
            begin,
            end,
        };
        let entry = Entry {
            node: self.node,
            protocol: self.protocol,
            operation,
        };
        self.zone.record().add(entry, response);
        outcome
    }

    fn send(&mut self, request: &Request<'_>) -> Result<Response> {
        if let Some(connection) = &self.grpc {
            return connection.send(request).inspect_err(|_| self.grpc = None);
        }
        let (line, header, body) = rest_request(request);
        let answer = self.ask(&line, header.as_deref(), &body)?;
        let etag = answer.headers.get("etag").map(|it| it.trim_matches('"'));
        let error = || format!("{} {}", answer.status, answer.json()["error"]["message"]);
        Ok(Response {
            outcome: outcome(request.call, &answer),
            etag: etag.unwrap_or_default().to_owned(),
            error: (answer.status != 200).then(error),
        })
    }

    /// Returns all versions of a file, the oldest first. It reads the contents that no client has
    /// seen, and all blobs, because a blob can be lost while its metadata remains.
    pub(crate) fn versions(&mut self, key: u64, seen: &Contents) -> Result<Vec<Version>> {
        let mut versions = Vec::new();
        for listed in self.list_versions(key)? {
            let revision = listed["revision"].as_u64().context("no revision")?;
            let value = match seen.get(listed["etag"].as_str().context("no etag")?) {
                Some(value) if !value.is_blob() => *value,
                _ => {
                    let request = format!("GET /api/v2/files/k{key}?at={revision}");
                    Value::of_content(&self.ask(&request, None, "")?.success()?.body)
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
            let page = answer.success()?.json();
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
        let authorization = format!("Authorization: {}", self.zone.authorization);
        let mut headers = vec![&*authorization];
        headers.extend(header);
        let answer = self.connect()?.ask(request, &headers, body.as_bytes());
        // A late answer must not be taken for that to the next request.
        self.connection.take_if(|_| answer.is_err());
        answer
    }
}

/// Returns the method with the path, one more header, and the body.
fn rest_request(request: &Request<'_>) -> (String, Option<String>, String) {
    let file = format!("/api/v2/files{}", request.path());
    let put = |header, value: Value| (format!("PUT {file}"), header, value.content());
    let post = |path, body: serde_json::Value| {
        let line = format!("POST /api/v2/{path}");
        (line, Some(JSON.to_owned()), body.to_string())
    };
    match request.call {
        Call::Read => (format!("GET {file}"), None, String::new()),
        Call::Write(value) => put(None, value),
        Call::Swap { expected, value } => {
            let condition = match expected {
                Some(seen) => format!("If-Match: \"{}\"", request.zone.etag(seen)),
                None => "If-None-Match: *".to_owned(),
            };
            put(Some(condition), value)
        }
        Call::Add { value, .. } => {
            let fence = request.fence().map(|it| format!("X-Nexus-Fence: {it}"));
            put(fence, value)
        }
        Call::Lock => post(
            "locks",
            json!({"resource": LOCK, "ttl_ms": LEASE_MS, "wait_ms": request.locking.lock_wait}),
        ),
        Call::Unlock { token } => post("locks/release", json!({"resource": LOCK, "token": token})),
    }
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
