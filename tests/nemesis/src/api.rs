//! A REST client for administration and for loads whose requests must all succeed.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::http::{Answer, Connection, JSON};
use crate::network;

/// A connection that was idle for longer is not reused, because the node may be about to close it.
const IDLE_MAX: Duration = Duration::from_secs(4);

/// Sends requests with one API key to any node. It never retries.
pub(crate) struct Api {
    authorization: String,
    timeout: Duration,
    connections: BTreeMap<usize, (Connection, Instant)>,
}

impl Api {
    pub(crate) fn new(key: &str, timeout_seconds: u32) -> Self {
        Self {
            authorization: format!("Authorization: Bearer {key}"),
            timeout: Duration::from_secs(timeout_seconds.into()),
            connections: BTreeMap::new(),
        }
    }

    /// Returns the response, whatever its status.
    pub(crate) fn send(
        &mut self,
        node: usize,
        request: &str,
        headers: &[&str],
        body: &[u8],
    ) -> Result<Answer> {
        let mut connection = match self.connections.remove(&node) {
            Some((connection, used)) if used.elapsed() < IDLE_MAX => connection,
            _ => Connection::open(network::door(node), self.timeout)?,
        };
        let answer = connection.ask(request, &[&[&*self.authorization], headers].concat(), body)?;
        if answer.status == 200
            && answer
                .headers
                .get("connection")
                .is_none_or(|it| it != "close")
        {
            self.connections.insert(node, (connection, Instant::now()));
        }
        Ok(answer)
    }

    /// Fails unless the response reports success.
    pub(crate) fn call(&mut self, node: usize, request: &str, body: &[u8]) -> Result<Answer> {
        let answer = self
            .send(node, request, &[], body)
            .and_then(Answer::success);
        answer.with_context(|| format!("{request} failed at n{node}"))
    }

    pub(crate) fn post(&mut self, node: usize, route: &str, body: &Value) -> Result<Value> {
        let (request, body) = (format!("POST /api/v2/{route}"), body.to_string());
        self.send(node, &request, &[JSON], body.as_bytes())
            .and_then(Answer::success)
            .map(|answer| answer.json())
            .with_context(|| format!("{request} with {body} failed at n{node}"))
    }

    pub(crate) fn write(&mut self, node: usize, file: &str, content: &[u8]) -> Result<()> {
        self.call(node, &format!("PUT /api/v2/files/{file}"), content)
            .map(drop)
    }

    /// Returns the key of the new zone's administrator, which opens that zone and no other.
    pub(crate) fn create_zone(&mut self, node: usize, name: &str) -> Result<String> {
        let zone = self.post(node, "zones", &json!({"name": name}))?;
        Ok(zone["secret"]
            .as_str()
            .context("the new zone has no key")?
            .to_owned())
    }

    /// Pins a zone's leader to a node, or returns the zone to the balancer.
    pub(crate) fn move_zone(&mut self, node: usize, name: &str, to: Option<usize>) -> Result<()> {
        let to = Vec::from_iter(to.map(network::address));
        self.post(node, "cluster/move", &json!({"name": name, "to": to}))
            .map(drop)
    }

    pub(crate) fn placement(&mut self, node: usize) -> Result<Placement> {
        let answer = self.call(node, "GET /api/v2/cluster/placement", b"")?;
        let header = |name| answer.headers.get(name).cloned();
        let coordinator = header("x-nexus-leader").or(header("x-nexus-node")).into();
        Ok(Placement {
            table: answer.json(),
            coordinator,
        })
    }
}

pub(crate) struct Placement {
    table: Value,
    /// The ID of the node that served the request, which leads the root zone.
    coordinator: Value,
}

impl Placement {
    fn list(&self, name: &str) -> &[Value] {
        self.table[name].as_array().map_or(&[], Vec::as_slice)
    }

    pub(crate) fn leader(&self, zone: &str) -> Option<usize> {
        let id = match zone {
            "root" => &self.coordinator,
            _ => &self.list("zones").iter().find(|it| it["name"] == zone)?["leader"],
        };
        let node = self.list("nodes").iter().find(|it| it["id"] == *id)?;
        network::node_at(node["address"].as_str()?)
    }

    /// Returns a node's entry, and fails unless the node is up.
    pub(crate) fn node(&self, node: usize) -> Result<&Value> {
        let is_it = |it: &&Value| it["address"] == network::address(node) && it["state"] == "up";
        let entry = self.list("nodes").iter().find(is_it);
        entry.with_context(|| format!("n{node} is not up: {}", self.table["nodes"]))
    }

    /// Fails if a zone is moving, or if a node has less than about its share of the leaders or replicas.
    pub(crate) fn is_spread(&self) -> Result<()> {
        for zone in self.list("zones") {
            ensure!(zone["moving_to"][0].is_null(), "a zone is moving: {zone}");
        }
        for field in ["leads", "replicas"] {
            let counts = Vec::from_iter(
                self.list("nodes")
                    .iter()
                    .filter_map(|it| it[field].as_u64()),
            );
            let least = *counts.iter().min().context("the placement has no nodes")?;
            let enough = counts.iter().sum::<u64>() * 85 / 100 / counts.len() as u64;
            ensure!(
                least >= enough,
                "the nodes' `{field}` are uneven: {counts:?}"
            );
        }
        Ok(())
    }
}
