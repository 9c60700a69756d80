//! Finds moves that even out the load. A move must narrow the gap between two nodes by a margin, so
//! zones do not move back and forth.

use std::collections::HashMap;

use super::{Load, Node, Planner, Replicas, Step, Zone, expected};
use crate::nodes::NodeId;

/// Only the least loaded nodes are considered as targets.
const TARGETS_MAX: usize = 12;
const TARGETS_OF_DOMAIN_MAX: usize = 4;

impl Planner {
    /// Returns the index of the zone whose move helps most, and the first step of that move. Changing
    /// a leader is preferred, because it copies nothing.
    pub(crate) fn balance(&mut self, zones: &[Zone<'_>]) -> Option<(usize, Step)> {
        let (index, goal) = None
            .or_else(|| self.best_move(zones, |it| it.leading, Self::change_leader))
            .or_else(|| self.best_move(zones, |it| it.storing, Self::move_replica))
            .or_else(|| self.best_move(zones, |it| it.leading, Self::move_leader))?;
        Some((index, self.step_towards(&zones[index], goal)?))
    }

    fn best_move(
        &self,
        zones: &[Zone<'_>],
        load: fn(Load) -> u64,
        propose: fn(&Self, &Zone<'_>, &Node) -> Option<Proposal>,
    ) -> Option<(usize, Vec<NodeId>)> {
        let targets = self
            .nodes
            .values()
            .filter(|it| it.is_steady && !it.stands_aside && !it.member.is_witness);
        let mut targets = Vec::from_iter(targets.filter(|it| it.accepts(0)));
        targets.sort_by_key(|it| load(self.load(it.member.id)));
        // A replica often has to stay in its domain, so each domain offers its own emptiest nodes.
        let mut taken = HashMap::<&str, usize>::new();
        targets.retain(|it| {
            *taken
                .entry(&it.domain)
                .and_modify(|count| *count += 1)
                .or_default()
                < TARGETS_OF_DOMAIN_MAX
        });
        let proposals = targets.into_iter().take(TARGETS_MAX).flat_map(|to| {
            let all = zones.iter().enumerate();
            all.filter_map(move |(index, zone)| Some((index, propose(self, zone, to)?)))
        });
        let best = proposals.max_by_key(|(_, (gain, _))| *gain);
        best.map(|(index, (_, goal))| (index, goal))
    }

    /// Returns how much moving `weight` lowers the variance of the loads, if it does so clearly.
    fn gain(&self, load: fn(Load) -> u64, [from, to]: [NodeId; 2], weight: u64) -> Option<u64> {
        let (from, to) = (load(self.load(from)), load(self.load(to)));
        let surplus = from.checked_sub(to + weight)?;
        (surplus > (weight / 4).max(from / 20)).then(|| surplus * weight)
    }

    fn leading_gain(&self, zone: &Zone<'_>, to: &Node, times: u64) -> Option<u64> {
        let (at, weight) = (&zone.entry.at, times * self.leading_weight(zone.rate));
        (at.closed.is_none() && !zone.is_busy && to.can_lead(zone)).then_some(())?;
        self.gain(|load| load.leading, [at.leader, to.member.id], weight)
    }

    /// Lets another replica lead.
    fn change_leader(&self, zone: &Zone<'_>, to: &Node) -> Option<Proposal> {
        self.has_data(zone, to.member.id).then_some(())?;
        Some((
            self.leading_gain(zone, to, 1)?,
            self.led_by(to.member.id, &zone.entry.at),
        ))
    }

    /// Moves the leader's replica to another node. That costs a copy, so it needs a larger gap.
    fn move_leader(&self, zone: &Zone<'_>, to: &Node) -> Option<Proposal> {
        Some((
            self.leading_gain(zone, to, 2)?,
            self.replacing(zone, zone.entry.at.leader, to)?,
        ))
    }

    /// Moves a replica that is not serving clients to another node.
    fn move_replica(&self, zone: &Zone<'_>, to: &Node) -> Option<Proposal> {
        let (at, weight) = (&zone.entry.at, self.storing_weight(zone));
        (self.replicas != Replicas::InDatabase).then_some(())?;
        let idle = at
            .replicas
            .iter()
            .filter(|it| **it != at.leader || at.closed.is_some());
        let proposals = idle.filter_map(|&from| {
            let gain = self.gain(|load| load.storing, [from, to.member.id], weight)?;
            Some((gain, self.replacing(zone, from, to)?))
        });
        proposals.max()
    }

    /// Returns a zone's nodes with one replaced, unless that would spread them over fewer domains.
    fn replacing(&self, zone: &Zone<'_>, from: NodeId, to: &Node) -> Option<Vec<NodeId>> {
        let mut goal = expected(&zone.entry.at);
        let are_up = goal
            .iter()
            .all(|id| self.nodes.get(id).is_some_and(Node::is_up));
        let place = goal
            .iter()
            .position(|node| *node == from)
            .filter(|_| are_up)?;
        goal.remove(place);
        let is_spread =
            self.in_domain_of(to, &goal) <= self.in_domain_of(&self.nodes[&from], &goal);
        goal.insert(place, to.member.id);
        (is_spread && to.accepts(zone.bytes) && !self.has_data(zone, to.member.id)).then_some(goal)
    }
}

/// The gain of a move, and the zone's nodes after it.
type Proposal = (u64, Vec<NodeId>);
