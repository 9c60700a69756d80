//! A REST client with one key and one connection. It never repeats a request by itself.

use std::fmt;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nexus_peers::http::{self, Connection, Response};
use serde_json::{Value, json};

pub(crate) const JSON: &str = "Content-Type: application/json";
/// The node closes a connection that has been silent for a minute.
const IDLE_MAX: Duration = Duration::from_secs(30);

pub(crate) struct Client {
    pub(crate) address: SocketAddr,
    key: String,
    /// The open connection, and the time of its last use.
    connection: Option<(Connection, Instant)>,
    /// If present, receives the seconds that each request took.
    pub(crate) latencies: Option<Vec<f64>>,
}

/// A response whose status is not 2xx.
#[derive(Debug)]
pub(crate) struct Refusal {
    status: u16,
    pub(crate) retry_after: Option<Duration>,
    body: String,
}

impl Refusal {
    /// Returns the refusal that caused an error, if it has this status.
    pub(crate) fn of(error: &anyhow::Error, status: u16) -> Option<&Self> {
        error
            .downcast_ref::<Self>()
            .filter(|it| it.status == status)
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "status {}: {}", self.status, self.body)
    }
}

impl std::error::Error for Refusal {}

impl Client {
    pub(crate) fn new(address: SocketAddr, key: &str) -> Self {
        Self {
            address,
            key: key.to_owned(),
            connection: None,
            latencies: None,
        }
    }

    /// Returns a client with the same key and its own connection.
    pub(crate) fn another(&self) -> Self {
        Self::new(self.address, &self.key)
    }

    pub(crate) fn disconnect(&mut self) {
        self.connection = None;
    }

    /// Encodes a request. A route without a leading slash is relative to `/api/v2/`.
    pub(crate) fn encode(
        &self,
        method: &str,
        route: &str,
        headers: &[&str],
        body: &[u8],
    ) -> Vec<u8> {
        let base = if route.starts_with('/') {
            ""
        } else {
            "/api/v2/"
        };
        let mut all = vec![format!("Authorization: Bearer {}", self.key)];
        all.extend(headers.iter().map(ToString::to_string));
        http::request(self.address, &format!("{method} {base}{route}"), &all, body)
    }

    /// Sends a request. Fails with a [`Refusal`] unless the status is 2xx.
    pub(crate) fn send(
        &mut self,
        method: &str,
        route: &str,
        headers: &[&str],
        body: &[u8],
    ) -> Result<Response> {
        let (request, start) = (self.encode(method, route, headers, body), Instant::now());
        let response = self.exchange(&request);
        if let Some(latencies) = &mut self.latencies {
            latencies.push(start.elapsed().as_secs_f64());
        }
        response.with_context(|| format!("`{method} {route}` failed"))
    }

    fn exchange(&mut self, request: &[u8]) -> Result<Response> {
        let mut connection = match self.connection.take() {
            Some((connection, used)) if used.elapsed() < IDLE_MAX => connection,
            _ => Connection::open(self.address)?,
        };
        let response = connection.exchange(request)?;
        if response.is_success() {
            self.connection = Some((connection, Instant::now()));
            return Ok(response);
        }
        // The connection is dropped, because the node may not have read the request's body.
        let seconds = response
            .header("retry-after")
            .and_then(|it| it.parse().ok());
        Err(anyhow::Error::new(Refusal {
            status: response.status,
            retry_after: seconds.map(Duration::from_secs),
            body: String::from_utf8_lossy(&response.body).into_owned(),
        }))
    }

    pub(crate) fn call(&mut self, method: &str, route: &str, body: Value) -> Result<Value> {
        parse(&self.send(method, route, &[JSON], body.to_string().as_bytes())?)
    }

    pub(crate) fn post(&mut self, route: &str, body: Value) -> Result<Value> {
        self.call("POST", route, body)
    }

    pub(crate) fn get(&mut self, route: &str) -> Result<Value> {
        parse(&self.send("GET", route, &[], b"")?)
    }

    /// Returns the results of a route that streams one on each line, as grep does.
    pub(crate) fn lines(&mut self, route: &str) -> Result<Vec<Value>> {
        let body = self.send("GET", route, &[], b"")?.body;
        let lines = serde_json::Deserializer::from_slice(&body).into_iter();
        Ok(lines.collect::<Result<_, _>>()?)
    }

    pub(crate) fn delete(&mut self, route: &str) -> Result<()> {
        self.send("DELETE", route, &[], b"").map(drop)
    }

    pub(crate) fn read(&mut self, path: &str) -> Result<Vec<u8>> {
        Ok(self.send("GET", &format!("files{path}"), &[], b"")?.body)
    }

    /// Writes a file, creating its directories, and returns the revision.
    pub(crate) fn write(&mut self, path: &str, content: impl AsRef<[u8]>) -> Result<u64> {
        let route = format!("files{path}?parents=true");
        let change = parse(&self.send("PUT", &route, &[], content.as_ref())?)?;
        change["revision"]
            .as_u64()
            .context("a write returned no revision")
    }

    pub(crate) fn append(&mut self, path: &str, text: &str) -> Result<()> {
        self.send("POST", &format!("files{path}"), &[], text.as_bytes())
            .map(drop)
    }

    pub(crate) fn edit(&mut self, path: &str, old: &str, new: &str) -> Result<()> {
        let edit = json!({"path": path, "edits": [{"old": old, "new": new}]});
        expect(&self.post("edit", edit)?, "/applied", true)
    }

    pub(crate) fn remove(&mut self, path: &str) -> Result<()> {
        self.delete(&format!("files{path}?recursive=true"))
    }

    /// Creates a zone or a key, and returns a client with the new key.
    pub(crate) fn create(&mut self, route: &str, body: Value) -> Result<Self> {
        Ok(Self::new(
            self.address,
            text(&self.post(route, body)?, "/secret")?,
        ))
    }

    pub(crate) fn create_zone(&mut self, name: &str) -> Result<Self> {
        self.create("zones", json!({"name": name}))
    }
}

fn parse(response: &Response) -> Result<Value> {
    serde_json::from_slice(&response.body).context("the response is not JSON")
}

/// Returns the string at a JSON pointer in a response.
pub(crate) fn text<'a>(response: &'a Value, pointer: &str) -> Result<&'a str> {
    let text = response.pointer(pointer).and_then(Value::as_str);
    text.with_context(|| format!("expected a string at {pointer} in {response}"))
}

/// Fails unless a response has this value at a JSON pointer.
pub(crate) fn expect(response: &Value, pointer: &str, value: impl Into<Value>) -> Result<()> {
    let value = value.into();
    anyhow::ensure!(
        response.pointer(pointer) == Some(&value),
        "expected {value} at {pointer} in {:.1000}",
        response.to_string()
    );
    Ok(())
}
