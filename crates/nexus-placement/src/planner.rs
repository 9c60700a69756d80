//! The placement policy. The planner keeps no state between rounds: it looks at where a zone is and
//! where it should be, and returns one step. A new coordinator therefore continues any move.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::nodes::{Member, NodeId};
use crate::table::{Assignment, Entry};

mod balance;

const REPLICAS: usize = 3;
/// Sizes and request rates well below these hardly count, so that noise moves nothing.
const SMALL_BYTES: u64 = 16 << 20;
const SMALL_RATE: u64 = 20_000;
/// The weight of a zone for existing. A zone of average size, and one of average load, has as much
/// again for each.
const UNIT: u64 = 1_000;

/// The settings that direct placement.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// How many nodes store each zone.
    pub replicas: Replicas,
    /// How long a node may be down or drained before its replicas are replaced.
    pub replace_after: Duration,
}

/// How many nodes store each zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replicas {
    /// Three, or as many as the zone had under an older version if that is more.
    Auto,
    /// Like `Auto`, but at least this many.
    AtLeast(usize),
    /// This many.
    Exactly(usize),
    /// None, because the zones are in a database. Any node can lead any zone.
    InDatabase,
}

impl Replicas {
    /// Returns what satisfies both this and another node's setting, which is `None` for `Auto`.
    pub(crate) fn and(self, other: Option<usize>) -> Self {
        match (self, other) {
            (Self::Exactly(own), Some(other)) => Self::Exactly(own.max(other)),
            (Self::AtLeast(own), Some(other)) => Self::AtLeast(own.max(other)),
            (Self::Exactly(count), None) | (Self::Auto, Some(count)) => Self::AtLeast(count),
            _ => self,
        }
    }

    pub(crate) fn wanted(self, at: &Assignment) -> usize {
        match self {
            _ if at.is_held => 1,
            Self::Auto => REPLICAS.max(at.former_replicas),
            Self::AtLeast(count) => count.max(Self::Auto.wanted(at)),
            Self::Exactly(count) => count,
            Self::InDatabase => 1,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    /// The coordinator has not heard from the node yet, and is still waiting.
    Unknown,
    Up,
    Drained,
    Down,
}

/// A node as the planner sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Node {
    pub member: Member,
    pub domain: String,
    pub health: Health,
    /// Whether it has been up for long enough that the balancer may give it work.
    pub is_steady: bool,
    /// Whether it has been away for so long that its replicas are replaced.
    pub is_lost: bool,
    /// Whether the cluster's contents are in a bucket that the node is not configured with.
    pub lacks_bucket: bool,
    /// Whether it cannot use the bucket although other nodes can.
    pub stands_aside: bool,
    pub spare_bytes: u64,
    pub failing: BTreeSet<String>,
}

impl Node {
    pub(crate) fn is_up(&self) -> bool {
        self.health == Health::Up && !self.member.is_leaving
    }

    /// Returns whether the node can take a new replica of this size.
    pub(crate) fn accepts(&self, bytes: u64) -> bool {
        self.is_up() && self.spare_bytes > if self.member.is_witness { 0 } else { bytes }
    }

    fn can_lead(&self, zone: &Zone<'_>) -> bool {
        self.is_up()
            && !self.member.is_witness
            && !self.lacks_bucket
            && !self.failing.contains(&zone.entry.zone.id)
    }

    /// Returns whether the node should lead only the zones that no other can.
    fn is_last_resort(&self) -> bool {
        self.spare_bytes == 0 || self.stands_aside
    }

    fn shares_domain(&self, other: &Self) -> bool {
        !self.domain.is_empty() && self.domain == other.domain
    }
}

/// A zone with its present size, and its requests per 1,000 seconds.
#[derive(Clone, Copy)]
pub(crate) struct Zone<'a> {
    pub entry: &'a Entry,
    pub bytes: u64,
    pub rate: u64,
    /// The leader that a request is waiting for.
    pub called_to: Option<NodeId>,
    /// Whether its leader would decline an optional handover.
    pub is_busy: bool,
}

impl<'a> Zone<'a> {
    /// Returns a zone that is closed.
    pub(crate) fn of(entry: &'a Entry) -> Self {
        Self {
            entry,
            bytes: entry.at.bytes,
            rate: 0,
            called_to: None,
            is_busy: false,
        }
    }

    fn wanted_leader(&self) -> Option<NodeId> {
        self.called_to.or(self.entry.at.pinned.first().copied())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Changes the leader. An optional change is given up if it would interrupt a client.
    Lead { to: NodeId, is_optional: bool },
    /// Changes the voters, on the way to a goal.
    Replicate {
        voters: BTreeSet<NodeId>,
        goal: Vec<NodeId>,
    },
}

impl Step {
    pub(crate) const fn lead(to: NodeId) -> Self {
        Self::Lead {
            to,
            is_optional: false,
        }
    }
}

/// The weights of the zones on one node.
#[derive(Clone, Copy, Default)]
struct Load {
    leading: u64,
    storing: u64,
    /// Closed zones cost their leader nothing, so they are only counted.
    closed: u64,
}

pub(crate) struct Planner {
    pub nodes: BTreeMap<NodeId, Node>,
    pub replicas: Replicas,
    /// The loads as they will be after the moves in progress.
    loads: BTreeMap<NodeId, Load>,
    mean_bytes: u64,
    mean_rate: u64,
}

impl Planner {
    /// `root` is the leader of the root zone, and that zone's request rate.
    pub(crate) fn new(
        nodes: BTreeMap<NodeId, Node>,
        replicas: Replicas,
        zones: &[Zone<'_>],
        root: (NodeId, u64),
    ) -> Self {
        let open = zones
            .iter()
            .filter(|it| it.entry.at.closed.is_none())
            .count() as u64;
        let bytes: u64 = zones.iter().map(|it| it.bytes).sum();
        let rate: u64 = zones.iter().map(|it| it.rate).sum();
        let mut planner = Self {
            nodes,
            replicas,
            loads: BTreeMap::new(),
            mean_bytes: SMALL_BYTES.max(bytes / zones.len().max(1) as u64),
            mean_rate: SMALL_RATE.max((rate + root.1) / (open + 1)),
        };
        planner.loads.entry(root.0).or_default().leading = planner.leading_weight(root.1);
        for zone in zones {
            planner.count(zone, &expected(&zone.entry.at), u64::saturating_add);
        }
        planner
    }

    fn leading_weight(&self, rate: u64) -> u64 {
        UNIT + rate * UNIT / self.mean_rate
    }

    fn storing_weight(&self, zone: &Zone<'_>) -> u64 {
        self.leading_weight(zone.rate) + zone.bytes / (self.mean_bytes / UNIT)
    }

    fn load(&self, node: NodeId) -> Load {
        self.loads.get(&node).copied().unwrap_or_default()
    }

    /// Adds a zone to the loads of `nodes`, of which the first leads, or subtracts it.
    fn count(&mut self, zone: &Zone<'_>, nodes: &[NodeId], change: fn(u64, u64) -> u64) {
        let (leading, storing) = (self.leading_weight(zone.rate), self.storing_weight(zone));
        for (place, node) in nodes.iter().enumerate() {
            let load = self.loads.entry(*node).or_default();
            load.storing = change(load.storing, storing);
            match zone.entry.at.closed {
                _ if place > 0 => {}
                Some(_) => load.closed = change(load.closed, 1),
                None => load.leading = change(load.leading, leading),
            }
        }
    }

    /// Counts a zone as being on the nodes of `goal`.
    fn expect(&mut self, zone: &Zone<'_>, goal: &[NodeId]) {
        self.count(zone, &expected(&zone.entry.at), u64::saturating_sub);
        self.count(zone, goal, u64::saturating_add);
    }

    fn has_data(&self, zone: &Zone<'_>, node: NodeId) -> bool {
        self.replicas == Replicas::InDatabase || zone.entry.at.replicas.contains(&node)
    }

    /// Returns the best leader of those that `is_eligible`.
    fn best_leader(&self, zone: &Zone<'_>, is_eligible: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let at = &zone.entry.at;
        let able = self
            .nodes
            .iter()
            .filter(|(id, it)| is_eligible(**id) && it.can_lead(zone));
        let best = able.min_by_key(|&(id, node)| {
            let Load {
                leading, closed, ..
            } = self.load(*id);
            let load = if at.closed.is_some() {
                [closed, leading]
            } else {
                [leading, closed]
            };
            (
                node.spare_bytes == 0,
                node.stands_aside,
                zone.wanted_leader() != Some(*id),
                at.leader != *id,
                load,
            )
        });
        best.map(|(id, _)| *id)
    }

    /// Returns the replica that takes over at once, if the leader cannot go on.
    pub(crate) fn successor(&mut self, zone: &Zone<'_>) -> Option<NodeId> {
        let leader = self.nodes.get(&zone.entry.at.leader);
        if zone.entry.at.is_held
            || leader.is_some_and(|it| it.can_lead(zone) || it.health == Health::Unknown)
        {
            return None;
        }
        let successor = self.best_leader(zone, |node| self.has_data(zone, node))?;
        self.expect(zone, &self.led_by(successor, &zone.entry.at));
        Some(successor)
    }

    fn led_by(&self, leader: NodeId, at: &Assignment) -> Vec<NodeId> {
        match self.replicas {
            Replicas::InDatabase => vec![leader],
            _ => leader_first(leader, &at.replicas),
        }
    }

    /// Returns the nodes of a new zone, with its leader first. `here` leads if `is_forced`, and if
    /// no node is up.
    pub(crate) fn place_new(
        &mut self,
        zone: &Zone<'_>,
        here: NodeId,
        is_forced: bool,
    ) -> Vec<NodeId> {
        let leader = self.best_leader(zone, |_| !is_forced).unwrap_or(here);
        let goal = self.choose(zone, vec![leader], |node| {
            !node.member.is_joining || node.is_up()
        });
        self.count(zone, &goal, u64::saturating_add);
        goal
    }

    /// Adds the best of the eligible nodes to `chosen`, until the zone has enough replicas.
    fn choose(
        &self,
        zone: &Zone<'_>,
        mut chosen: Vec<NodeId>,
        is_eligible: impl Fn(&Node) -> bool,
    ) -> Vec<NodeId> {
        let at = &zone.entry.at;
        while chosen.len() < self.replicas.wanted(at) {
            let others = self.nodes.iter().filter(|(id, _)| !chosen.contains(id));
            let others = others.filter(|(_, it)| !it.member.is_leaving && is_eligible(it));
            let best = others.min_by_key(|&(id, node)| {
                let has_it = at.replicas.contains(id);
                (
                    if has_it {
                        node.is_lost
                    } else {
                        !node.accepts(zone.bytes)
                    },
                    // A zone's only replica is also its leader.
                    node.stands_aside && self.replicas.wanted(at) == 1,
                    zone.called_to != Some(*id),
                    !at.pinned.contains(id),
                    node.member.is_witness,
                    self.in_domain_of(node, &chosen),
                    !has_it,
                    !node.is_up(),
                    at.leader != *id,
                    self.load(*id).storing,
                )
            });
            let Some((best, _)) = best else { break };
            chosen.push(*best);
        }
        chosen
    }

    /// Returns how many of the `others` are in the same failure domain as `node`.
    pub(crate) fn in_domain_of(&self, node: &Node, others: &[NodeId]) -> usize {
        let others = others.iter().filter_map(|id| self.nodes.get(id));
        others.filter(|other| node.shares_domain(other)).count()
    }

    /// Returns where a zone should be, with as few changes as the rules allow.
    fn goal(&self, zone: &Zone<'_>) -> Option<Vec<NodeId>> {
        let at = &zone.entry.at;
        let is_eligible = |it: &Node| self.has_data(zone, it.member.id) || it.accepts(zone.bytes);
        let is_valid = |id| {
            self.nodes
                .get(id)
                .is_some_and(|it| it.is_up() && is_eligible(it))
        };
        if at.goal.iter().all(is_valid)
            && at
                .goal
                .first()
                .is_some_and(|id| self.nodes[id].can_lead(zone))
        {
            return Some(at.goal.clone());
        }
        if self.obeys_the_rules(zone) {
            return Some(leader_first(at.leader, &at.replicas));
        }
        if self.replicas == Replicas::InDatabase {
            return Some(vec![self.best_leader(zone, |_| true)?]);
        }
        let chosen = BTreeSet::from_iter(self.choose(zone, Vec::new(), is_eligible));
        let leader = self.best_leader(zone, |node| chosen.contains(&node))?;
        Some(leader_first(leader, &chosen))
    }

    /// Recognises most zones that need no change, without looking at every node.
    fn obeys_the_rules(&self, zone: &Zone<'_>) -> bool {
        let (at, ids) = (
            &zone.entry.at,
            Vec::from_iter(zone.entry.at.replicas.iter().copied()),
        );
        let is_fine = |it: &Node| {
            it.can_lead(zone) && !it.is_last_resort() && self.in_domain_of(it, &ids) <= 1
        };
        zone.wanted_leader().is_none()
            && ids.len() == self.replicas.wanted(at)
            && ids.iter().all(|id| self.nodes.get(id).is_some_and(is_fine))
    }

    /// Returns whether the balancer may move a zone.
    pub(crate) fn is_free(&self, zone: &Zone<'_>) -> bool {
        !zone.entry.at.is_held
            && zone.wanted_leader().is_none()
            && self.is_available(&zone.entry.at)
    }

    pub(crate) fn knows_all_nodes(&self) -> bool {
        self.nodes.values().all(|it| it.health != Health::Unknown)
    }

    /// Returns the next step towards where a zone should be, if one is needed and possible.
    pub(crate) fn next_step(&mut self, zone: &Zone<'_>) -> Option<Step> {
        let at = &zone.entry.at;
        (!at.is_held && self.is_available(at)).then_some(())?;
        if at.is_recovering {
            return Some(Step::Replicate {
                voters: [at.leader].into(),
                goal: Vec::new(),
            });
        }
        self.step_towards(zone, self.goal(zone)?)
    }

    fn is_running(&self, node: NodeId) -> bool {
        self.nodes
            .get(&node)
            .is_some_and(|it| it.health != Health::Down)
    }

    fn running_replicas(&self, at: &Assignment) -> usize {
        at.replicas
            .iter()
            .filter(|it| self.is_running(**it))
            .count()
    }

    pub(crate) fn lacks_replicas(&self, at: &Assignment) -> bool {
        self.running_replicas(at) < self.replicas.wanted(at)
    }

    pub(crate) fn has_quorum(&self, at: &Assignment) -> bool {
        self.replicas == Replicas::InDatabase || self.running_replicas(at) > at.replicas.len() / 2
    }

    pub(crate) fn is_available(&self, at: &Assignment) -> bool {
        self.is_running(at.leader) && self.has_quorum(at)
    }

    /// Replicas are added first, and removed last, so that a move never lowers their number.
    fn step_towards(&mut self, zone: &Zone<'_>, goal: Vec<NodeId>) -> Option<Step> {
        let (at, mut voters) = (&zone.entry.at, BTreeSet::from_iter(goal.iter().copied()));
        if goal[0] == at.leader
            && voters == at.replicas
            && voters == at.holders
            && at.goal.is_empty()
        {
            return None;
        }
        self.expect(zone, &goal);
        if !goal.iter().all(|node| self.has_data(zone, *node)) {
            voters.extend(at.replicas.iter().filter(|it| self.nodes.contains_key(it)));
        } else if goal[0] != at.leader {
            let may_stay = self
                .nodes
                .get(&at.leader)
                .is_some_and(|it| !it.is_last_resort());
            return Some(Step::Lead {
                to: goal[0],
                is_optional: zone.called_to.is_none() && may_stay,
            });
        }
        let running = voters.iter().filter(|it| self.is_running(**it)).count();
        (running > voters.len() / 2).then_some(Step::Replicate { voters, goal })
    }
}

fn leader_first(leader: NodeId, all: &BTreeSet<NodeId>) -> Vec<NodeId> {
    let others = all.iter().copied().filter(|node| *node != leader);
    [leader].into_iter().chain(others).collect()
}

/// Returns where a zone will be after its move, if it has one.
fn expected(at: &Assignment) -> Vec<NodeId> {
    match at.goal.is_empty() {
        true => leader_first(at.leader, &at.replicas),
        false => at.goal.clone(),
    }
}
