//! Describes the placement to operators.

use nexus_api::{Component, HealthProblem, NodePlacement, Placement, ZonePlacement, ask};

use super::Coordinator;
use crate::nodes::{Member, NodeId, shown};
use crate::planner::{Health, Node, Planner, Zone};
use crate::table::{Assignment, Entry};

/// The maximum number of zones that one warning names.
const NAMED_MAX: usize = 5;

/// The numbers behind the coordinator's metrics.
#[derive(Clone, Copy, Debug)]
pub struct Counts {
    /// The zones whose leader or quorum is down, or whose leader cannot open them.
    pub unavailable: usize,
    /// The zones with fewer running replicas than they should have.
    pub lacking: usize,
    /// The zones that are being moved.
    pub moving: usize,
    /// The nodes whose version or settings differ from the coordinator's.
    pub differing: usize,
}

impl Coordinator {
    /// Returns the nodes, the zones and what is wrong with them.
    #[must_use]
    pub fn placement(&self) -> Placement {
        let table = self.table.borrow();
        let (planner, mut zones) = self.survey(&table);
        zones.retain(|it| !it.entry.zone.is_staged());
        zones.sort_by_key(|it| &it.entry.zone.name);
        let nodes = self
            .nodes
            .members()
            .into_iter()
            .filter_map(|it| planner.nodes.get(&it.id));
        ask!(Placement {
            nodes: nodes.map(|node| self.describe_node(node, &zones)).collect(),
            warnings: self.warnings(&planner, &zones),
            zones: zones.iter().map(describe).collect(),
        })
    }

    /// Counts what is wrong or in progress.
    #[must_use]
    pub fn counts(&self) -> Counts {
        let table = self.table.borrow();
        let planner = self.survey(&table).0;
        let placed = table.entries().map(|it| &it.at).filter(|at| at.is_placed());
        let is_unavailable = |Entry { zone, at }: &&Entry| {
            let leader = planner.nodes.get(&at.leader);
            at.is_placed() && !planner.is_available(at)
                || leader.is_some_and(|it| it.failing.contains(&zone.id))
        };
        Counts {
            unavailable: table.entries().filter(is_unavailable).count(),
            lacking: placed
                .clone()
                .filter(|at| planner.lacks_replicas(at))
                .count(),
            moving: placed.filter(|at| !at.goal.is_empty()).count(),
            differing: planner
                .nodes
                .values()
                .filter_map(|it| self.difference(it))
                .count(),
        }
    }

    /// Returns the members that are not known to be down.
    #[must_use]
    pub fn running(&self) -> Vec<Member> {
        let nodes = self.node_states().into_values();
        nodes
            .filter(|it| it.health != Health::Down)
            .map(|it| it.member)
            .collect()
    }

    /// Reports the members that do no work or differ from this one, and the zones that nobody serves.
    #[must_use]
    pub fn problems(&self) -> Vec<HealthProblem> {
        let mut all = Vec::new();
        let mut add = |problem: String, fix: &str| {
            all.push(HealthProblem::new(Component::Cluster, problem, fix));
        };
        for node in self.node_states().values() {
            let address = &node.member.address;
            match (node.health, self.difference(node)) {
                (Health::Down, _) => add(
                    format!("The member {address} is down or cut off."),
                    &format!(
                        "start it, and check its disk and network; if it is lost, run `nexus cluster remove {address}`"
                    ),
                ),
                (Health::Drained, _) => {
                    add(format!("The member {address} is drained."), "restart it");
                }
                (_, Some(difference)) => add(
                    format!("The member {difference}."),
                    "give all members the same version and settings",
                ),
                _ => {}
            }
        }
        if let count @ 1.. = self.counts().unavailable {
            add(
                format!("No member can serve {count} of the zones."),
                "nexus zones placement    # names them",
            );
        }
        all
    }

    /// Returns whether a zone fails to open although all its nodes are up, or most of its replicas
    /// are on nodes that are down and not expected back.
    #[must_use]
    pub fn is_lost(&self, name: &str) -> bool {
        let Some(Entry { zone, at }) = self.table.borrow().find(name).cloned() else {
            return false;
        };
        let nodes = self.node_states();
        let replicas = at.replicas.iter().filter_map(|id| nodes.get(id));
        let is_gone =
            |it: &&Node| it.health == Health::Down && (it.is_lost || it.member.is_leaving);
        let fails =
            |it: &Node| it.is_up() && (it.member.is_witness || it.failing.contains(&zone.id));
        nodes.get(&at.leader).is_some_and(fails) && replicas.clone().all(fails)
            || at.is_placed() && replicas.filter(|it| !is_gone(it)).count() <= at.replicas.len() / 2
    }

    /// Returns whether a node has left the cluster, is leaving it, or has been away for so long that
    /// its replicas are replaced.
    #[must_use]
    pub fn is_gone(&self, node: NodeId) -> bool {
        let nodes = self.node_states();
        let is_gone = |it: &Node| it.is_lost || it.member.is_leaving;
        // A node on a database may not have read the list of nodes yet.
        !nodes.is_empty() && nodes.get(&node).is_none_or(is_gone)
    }

    fn describe_node(&self, node: &Node, zones: &[Zone<'_>]) -> NodePlacement {
        let (id, contacts) = (node.member.id, self.contacts.borrow());
        let report = contacts.get(&id).and_then(|it| it.report.as_ref());
        let led = zones.iter().filter(|it| it.entry.at.leader == id);
        let stored = zones
            .iter()
            .filter(|it| it.entry.at.holders.contains(&id) || !it.entry.at.is_placed());
        let state = match node.health {
            Health::Down => "down",
            _ if node.member.is_leaving => "leaving",
            Health::Drained => "drained",
            _ if node.member.is_witness => "witness",
            _ if node.spare_bytes == 0 => "full",
            _ => "up",
        };
        ask!(NodePlacement {
            id: shown(id),
            address: node.member.address.clone(),
            domain: node.domain.clone(),
            version: report
                .map(|it| it.profile.version.clone())
                .unwrap_or_default(),
            state: state.to_owned(),
            leads: led.clone().count() as u64,
            replicas: stored.clone().count() as u64,
            bytes: stored
                .filter(|_| !node.member.is_witness)
                .map(|it| it.bytes)
                .sum(),
            requests_per_second: led.map(|it| it.rate).sum::<u64>() / 1_000,
        })
    }

    fn warnings(&self, planner: &Planner, zones: &[Zone<'_>]) -> Vec<String> {
        let mut all: Vec<_> = planner
            .nodes
            .values()
            .filter_map(|it| self.difference(it))
            .collect();
        if !self.nodes.is_placed() {
            all.push("every member stores all zones, and one leads them, until all members are upgraded and running".to_owned());
            return all;
        }
        let mut warn = |what: &str, applies: &dyn Fn(&Assignment) -> bool| {
            let zones = zones.iter().filter(|it| applies(&it.entry.at));
            let names: Vec<_> = zones.map(|it| &*it.entry.zone.name).collect();
            let (named, more) = names.split_at(names.len().min(NAMED_MAX));
            match (named.join(", "), more.len()) {
                _ if names.is_empty() => {}
                (named, 0) => all.push(format!("{what}: {named}")),
                (named, more) => all.push(format!("{what}: {named} and {more} more")),
            }
        };
        warn(
            "these zones are unavailable until more of their nodes run",
            &|at| !planner.is_available(at),
        );
        warn(
            "these zones have fewer running replicas than `cluster.replicas`; start or add nodes",
            &|at| planner.lacks_replicas(at),
        );
        warn(
            "these zones would not survive the loss of one failure domain; add nodes in other domains, or unpin the zones",
            &|at| {
                let replicas = Vec::from_iter(at.replicas.iter().copied());
                let mut nodes = replicas.iter().filter_map(|id| planner.nodes.get(id));
                nodes.any(|node| {
                    planner.in_domain_of(node, &replicas) >= replicas.len().div_ceil(2).max(2)
                })
            },
        );
        all.extend(self.failures(planner, zones));
        all
    }

    /// Describes the moves and the nodes that are failing.
    fn failures(&self, planner: &Planner, zones: &[Zone<'_>]) -> Vec<String> {
        let mut all = Vec::new();
        let name_of = |id: &String| {
            let mut listed = zones.iter().map(|it| &it.entry.zone);
            listed
                .find(|it| it.id == *id)
                .map_or(id, |it| &it.name)
                .clone()
        };
        for (id, progress) in self.progress.lock().iter() {
            if let Some(error) = progress.failure() {
                all.push(format!(
                    "the zone {} could not be moved: {error}",
                    name_of(id)
                ));
            }
        }
        for zone in zones.iter().map(|it| &it.entry.zone) {
            if zone
                .holder
                .is_some_and(|it| it.is_replaced && !it.is_returning)
            {
                all.push(format!(
                    "the leader of the root zone is replacing this site's replica of the zone {0}; \
                     see `nexus zones status {0}`",
                    zone.name
                ));
            }
        }
        for node in planner.nodes.values() {
            let address = &node.member.address;
            for name in node.failing.iter().take(NAMED_MAX).map(name_of) {
                all.push(format!(
                    "{address} cannot open the zone {name}; see its log"
                ));
            }
            if node.stands_aside && node.is_up() {
                all.push(format!(
                    "{address} cannot use the bucket; see `nexus doctor`"
                ));
            }
            if node.spare_bytes == 0 && node.member.id == self.term.node {
                all.push(format!(
                    "{address} leads the root zone, and its disk is full; free some space, or run \
                     `nexus cluster transfer`"
                ));
            }
        }
        all
    }

    /// Describes how a node's version and settings differ from the coordinator's.
    fn difference(&self, node: &Node) -> Option<String> {
        let (contacts, address) = (self.contacts.borrow(), &node.member.address);
        if contacts.get(&node.member.id)?.is_old {
            return Some(format!("{address} runs an older version; upgrade it"));
        }
        let profile = |id| Some(&contacts.get(&id)?.report.as_ref()?.profile);
        let (own, other) = (profile(self.term.node)?, profile(node.member.id)?);
        let settings = own.settings.iter().filter(|_| !node.member.is_witness);
        let settings =
            settings.filter_map(|(name, value)| Some((&**name, value, other.settings.get(name)?)));
        let differing = settings
            .chain([("the version", &own.version, &other.version)])
            .filter(|(_, own, other)| own != other);
        let said: Vec<_> = differing
            .map(|(name, own, other)| format!("{name} is {other:?} instead of {own:?}"))
            .collect();
        (!said.is_empty()).then(|| {
            format!(
                "{address} differs from the leader of the root zone: {}",
                said.join("; ")
            )
        })
    }
}

pub(super) fn describe(zone: &Zone<'_>) -> ZonePlacement {
    fn ids<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> Vec<String> {
        nodes.into_iter().copied().map(shown).collect()
    }
    let at = &zone.entry.at;
    ask!(ZonePlacement {
        name: zone.entry.zone.name.clone(),
        leader: shown(at.leader),
        replicas: ids(&at.replicas),
        moving_to: ids(&at.goal),
        pinned_to: ids(&at.pinned),
        bytes: zone.bytes,
        requests_per_second: zone.rate / 1_000,
    })
}
