//! Simulated nodes, which fail the test if an order would endanger a zone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_driver_memory::MemoryMetastore;
use nexus_kernel::{Error, Metastore, Result};
use nexus_services::zones::ListedZone;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::{
    Coordinator, Member, NodeId, Nodes, Order, Policy, Replicas, Report, Table, Term, Update, Usage,
};

#[derive(Default)]
pub(super) struct Node {
    pub member: Member,
    pub report: Report,
    pub table: Table,
    pub is_down: bool,
    pub is_old: bool,
    pub is_slow: bool,
}

#[derive(Default)]
pub(super) struct State {
    pub nodes: BTreeMap<NodeId, Node>,
    pub zones: Vec<Arc<ListedZone>>,
    /// The requests of each zone in a heartbeat.
    pub requests: BTreeMap<String, u64>,
    pub are_busy: bool,
    /// The zones that cannot be copied.
    pub broken: BTreeSet<String>,
    pub is_placed: bool,
    pub orders: usize,
    pub copies_max: usize,
    /// The epoch and the real voters of each zone that has moved.
    voters: BTreeMap<String, (u64, BTreeSet<NodeId>)>,
    copying: Arc<()>,
}

#[async_trait]
impl Nodes for Mutex<State> {
    fn members(&self) -> Vec<Member> {
        self.lock()
            .nodes
            .values()
            .map(|it| it.member.clone())
            .collect()
    }

    fn is_placed(&self) -> bool {
        self.lock().is_placed
    }

    async fn begin_placement(&self) -> Result<Vec<NodeId>> {
        self.lock().is_placed = true;
        Ok(self.lock().nodes.keys().copied().collect())
    }

    fn note_lacking(&self, _: usize, _: Vec<NodeId>) {}

    async fn sync(&self, id: NodeId, update: Update) -> Result<Report> {
        if self.lock().nodes.get(&id).is_some_and(|it| it.is_slow) {
            pass(1).await;
        }
        let state = &mut *self.lock();
        let node = state.nodes.get_mut(&id).filter(|it| !it.is_down);
        let node = node.ok_or_else(|| Error::unavailable("down"))?;
        if node.is_old {
            return Err(Error::unsupported("old"));
        }
        let is_current = update.version;
        let has_changed = node.table.apply(update).is_some();
        let mut report = Report {
            version: node.table.version,
            ..node.report.clone()
        };
        for entry in node
            .table
            .entries()
            .filter(|it| it.at.leader == id && report.version == is_current)
        {
            if let Some((_, voters)) = state.voters.get(&entry.zone.id).filter(|_| has_changed) {
                assert!(
                    voters.is_subset(&entry.at.holders),
                    "a voter would be erased: {entry:?}"
                );
                assert!(voters.contains(&id), "the leader has no replica: {entry:?}");
            }
            let requests = state
                .requests
                .get(&entry.zone.id)
                .filter(|_| !has_changed)
                .copied()
                .unwrap_or(0);
            report.open.insert(
                entry.zone.id.clone(),
                Usage {
                    files: 1,
                    is_busy: false,
                    bytes: 1 << 30,
                    storage: None,
                    requests,
                },
            );
        }
        Ok(report)
    }

    async fn order(&self, node: NodeId, zone: &str, order: Order) -> Result<()> {
        self.lock().orders += 1;
        let (epoch, voters) = match order {
            Order::Release {
                is_optional: true, ..
            } if self.lock().are_busy => return Err(Error::conflict("busy")),
            Order::Release { .. } => return Ok(()),
            Order::Replicate(epoch, voters) => (epoch, voters),
            Order::Recover(epoch) => (epoch, vec![node]),
        };
        assert!(voters.contains(&node));
        if self.lock().broken.contains(zone) {
            sleep(Duration::from_secs(15)).await;
            return Err(Error::unavailable("broken"));
        }
        let copying = Arc::clone(&self.lock().copying);
        sleep(Duration::from_millis(300)).await;
        let mut state = self.lock();
        state.copies_max = state.copies_max.max(Arc::strong_count(&copying) - 1);
        if state.nodes[&node].is_down {
            return Err(Error::unavailable("down"));
        }
        let before = state
            .voters
            .insert(zone.into(), (epoch, voters.into_iter().collect()));
        assert!(before.is_none_or(|(before, _)| before < epoch));
        Ok(())
    }
}

pub(super) struct World {
    pub state: Arc<Mutex<State>>,
    pub rows: Arc<dyn Metastore>,
    replicas: Replicas,
    running: Option<(Arc<Coordinator>, JoinSet<std::convert::Infallible>)>,
    terms: u64,
}

impl World {
    /// Has one node for each letter, which is its domain unless it is `-`. Ids begin at 1.
    pub(super) fn of(domains: &str, replicas: Replicas) -> Self {
        let world = Self {
            state: Arc::default(),
            rows: Arc::new(MemoryMetastore::new()),
            replicas,
            running: None,
            terms: 0,
        };
        domains.chars().for_each(|domain| world.add_node(domain));
        world
    }

    pub(super) async fn with_zones(mut self, zones: usize) -> Self {
        self.elect(1).await;
        pass(1).await;
        for number in 0..zones {
            self.list(&format!("z{number}"));
            self.coordinator().relist().await.unwrap();
        }
        self
    }

    pub(super) fn list(&self, name: &str) {
        let zone = serde_json::json!({"name": name, "id": name, "description": "", "quota": {}, "created": 0, "destroyed": false});
        self.state
            .lock()
            .zones
            .push(Arc::new(serde_json::from_value(zone).unwrap()));
    }

    pub(super) fn add_node(&self, domain: char) {
        let (mut node, nodes) = (Node::default(), &mut self.state.lock().nodes);
        node.member.id = nodes.len() as u64 + 1;
        node.member.address = format!("n{}", node.member.id);
        node.report.profile.domain = domain.to_string().replace('-', "");
        nodes.insert(node.member.id, node);
    }

    pub(super) fn change(&self, node: NodeId, change: impl FnOnce(&mut Node)) {
        change(self.state.lock().nodes.get_mut(&node).unwrap());
    }

    pub(super) async fn elect(&mut self, node: NodeId) {
        (self.running, self.terms) = (None, self.terms + 1);
        sleep(Duration::from_millis(1)).await;
        let state = Arc::clone(&self.state);
        let listed = Box::new(move || state.lock().zones.clone());
        let term = Term {
            node,
            number: self.terms,
            rows: Arc::clone(&self.rows),
            root: crate::RootFacts::default(),
            listed,
        };
        let policy = Policy {
            replicas: self.replicas,
            replace_after: Duration::from_secs(20),
        };
        let coordinator = Coordinator::open(term, self.state.clone(), policy)
            .await
            .unwrap();
        self.running = Some((
            Arc::clone(&coordinator),
            JoinSet::from_iter([coordinator.run()]),
        ));
    }

    pub(super) fn coordinator(&self) -> Arc<Coordinator> {
        Arc::clone(&self.running.as_ref().unwrap().0)
    }

    /// Returns how many zones each node leads, and how many it stores.
    pub(super) fn shares(&self) -> (Vec<u64>, Vec<u64>) {
        self.coordinator()
            .placement()
            .nodes
            .iter()
            .map(|it| (it.leads, it.replicas))
            .unzip()
    }

    pub(super) fn warnings(&self) -> String {
        self.coordinator().placement().warnings.join("\n")
    }
}

pub(super) async fn pass(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}
