//! Sends the table to each node, and learns from the responses which nodes are up and how busy
//! their zones are.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Error, Kind, Result};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::Coordinator;
use crate::nodes::{BUCKET_SETTING, NodeId, REPLICAS_SETTING, Report, Usage, shown};
use crate::planner::{Health, Node, Replicas};

pub(super) const HEARTBEAT: Duration = Duration::from_millis(250);
/// A node is down when it has been silent for this long, or at once if it refuses connections.
const DOWN_AFTER: Duration = Duration::from_secs(2);
/// The additional time that a node gets for each entry of an update.
const PER_ENTRY: Duration = Duration::from_millis(1);
const GAP_PER_NODE: Duration = Duration::from_micros(500);
const STEADY_AFTER: Duration = Duration::from_secs(3);
/// The time constant of the moving average of a request rate, in seconds.
const RATE_OVER: f64 = 20.0;

/// What the coordinator knows of one node.
pub(super) struct Contact {
    pub report: Option<Report>,
    pub health: Health,
    /// Whether it runs a version without placement.
    pub is_old: bool,
    /// When it last became or stopped being up.
    since: Instant,
    heard: Instant,
}

pub(super) struct Measured {
    pub usage: Usage,
    /// The number of requests up to `at`, each counting less with age.
    requests: f64,
    at: Instant,
}

impl Measured {
    fn decayed(&self) -> f64 {
        self.requests * (-self.at.elapsed().as_secs_f64() / RATE_OVER).exp()
    }

    /// Returns the requests per 1,000 seconds.
    pub(super) fn rate(&self) -> u64 {
        (self.decayed() / RATE_OVER * 1e3) as u64
    }
}

impl Coordinator {
    /// Sends heartbeats to a node until it is no longer a member.
    pub(super) async fn keep_contact(self: Arc<Self>, node: NodeId) {
        let (mut table, mut known) = (self.table.subscribe(), None);
        while self.nodes.members().iter().any(|it| it.id == node) {
            // An empty update finds out what the node has, so that a silent node costs no table.
            let update = {
                let table = table.borrow_and_update();
                table.since(known.unwrap_or(table.version))
            };
            let (sent, within) = (
                update.version,
                DOWN_AFTER + PER_ENTRY * update.changes.len() as u32,
            );
            // Each change wakes all of these tasks, so a larger cluster sends them in larger batches.
            let next = Instant::now() + GAP_PER_NODE * self.contacts.borrow().len() as u32;
            let report = timeout(within, self.nodes.sync(node, update)).await;
            let report = report.unwrap_or_else(|_| Err(Error::unavailable("it does not respond")));
            known = report.as_ref().ok().map(|report| report.version);
            self.note_report(node, report);
            match known {
                Some(known) if known < sent => {}
                Some(_) => drop(timeout(HEARTBEAT, table.changed()).await),
                None => sleep(HEARTBEAT).await,
            }
            sleep_until(next).await;
        }
        self.contacts.send_modify(|all| drop(all.remove(&node)));
    }

    /// Returns true if the node had no contact yet.
    pub(super) fn add_contact(&self, node: NodeId) -> bool {
        let now = Instant::now();
        let new = Contact {
            report: None,
            health: Health::Unknown,
            is_old: false,
            since: now,
            heard: now,
        };
        self.contacts
            .send_if_modified(|all| !all.contains_key(&node) && all.insert(node, new).is_none())
    }

    fn note_report(&self, node: NodeId, report: Result<Report>) {
        let now = Instant::now();
        for (id, &usage) in report.iter().flat_map(|report| &report.open) {
            let mut measured = self.measured.lock();
            let requests = measured.get(id).map_or(0.0, Measured::decayed) + usage.requests as f64;
            measured.insert(
                id.clone(),
                Measured {
                    usage,
                    requests,
                    at: now,
                },
            );
        }
        self.contacts.send_modify(|all| {
            let Some(contact) = all.get_mut(&node) else { return };
            contact.is_old = report.as_ref().is_err_and(|it| it.kind() == Kind::Unsupported);
            let health = match &report {
                Ok(report) if !report.is_stalled => {
                    contact.heard = now;
                    if report.is_drained { Health::Drained } else { Health::Up }
                }
                _ if contact.is_old => Health::Unknown,
                Err(error) if error.fact("refused").is_some() => Health::Down,
                _ if now - contact.heard >= DOWN_AFTER => Health::Down,
                _ => contact.health,
            };
            if health != contact.health {
                let cause = report.as_ref().err().map(Error::message);
                tracing::info!(node = shown(node), state = ?health, cause, "a node's state has changed");
                if [health, contact.health].contains(&Health::Up) {
                    contact.since = now;
                }
                self.stirred.notify_one();
            }
            (contact.health, contact.report) = (health, report.ok().or(contact.report.take()));
        });
    }

    /// Waits until each of these nodes has the present table, or is down.
    pub(super) async fn until_told(&self, nodes: &[NodeId]) {
        let (version, mut contacts) = (self.table.borrow().version, self.contacts.subscribe());
        let is_told = |it: &Contact| {
            it.health == Health::Down || it.report.as_ref().is_some_and(|it| it.version >= version)
        };
        let told = contacts.wait_for(|all| nodes.iter().all(|it| all.get(it).is_some_and(is_told)));
        drop(timeout(2 * DOWN_AFTER, told).await);
    }

    /// Returns the highest number of replicas that a node is configured with, so that a mistake on
    /// one node erases nothing.
    pub(super) fn replicas(&self) -> Replicas {
        let contacts = self.contacts.borrow();
        contacts
            .values()
            .filter_map(|it| it.report.as_ref()?.profile.settings.get(REPLICAS_SETTING))
            .map(|text| text.trim().parse().ok())
            .fold(self.policy.replicas, Replicas::and)
    }

    pub(super) fn node_states(&self) -> BTreeMap<NodeId, Node> {
        let contacts = self.contacts.borrow();
        let nodes = self.nodes.members().into_iter().map(|member| {
            let contact = contacts.get(&member.id);
            let report = contact.and_then(|it| it.report.as_ref());
            let (health, lasted) = contact.map_or((Health::Unknown, Duration::ZERO), |it| {
                (it.health, it.since.elapsed())
            });
            let (bucket, expected) = (
                report.and_then(|it| it.profile.settings.get(BUCKET_SETTING)),
                &self.term.root.bucket,
            );
            let node = Node {
                lacks_bucket: !expected.is_empty() && bucket.is_some_and(|it| it != expected),
                stands_aside: report.is_some_and(|it| it.stands_aside),
                domain: report
                    .map(|it| it.profile.domain.clone())
                    .unwrap_or_default(),
                health,
                is_steady: health == Health::Up && lasted >= STEADY_AFTER && !member.is_joining,
                is_lost: matches!(health, Health::Down | Health::Drained)
                    && lasted >= self.policy.replace_after,
                spare_bytes: report.and_then(|it| it.spare_bytes).unwrap_or(u64::MAX),
                failing: report.map(|it| it.failing.clone()).unwrap_or_default(),
                member,
            };
            (node.member.id, node)
        });
        nodes.collect()
    }
}
