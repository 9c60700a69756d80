//! Injects faults into the cluster and heals them. The seed determines the faults, their order and
//! their duration. It does not determine which node leads or which requests are in flight.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};
use rustix::process::Signal;

use crate::cluster::Cluster;
use crate::door::Shared;
use crate::shell::pause;
use crate::{disk, network};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fault {
    /// The largest possible minority, which includes the node, is cut off from the other nodes.
    Partition,
    /// The link between the node and one other node is cut. The remaining nodes reach both.
    CutLink,
    /// Packets from other nodes to the node are dropped, but the node can still send.
    Deaf,
    /// Packets from the node to other nodes are dropped, but the node can still receive.
    Mute,
    /// Some of the packets to and from the node are lost.
    Loss,
    Pause,
    Kill,
    KillAll,
    FullDisk,
}

const FAULTS: [Fault; 9] = [
    Fault::Partition,
    Fault::CutLink,
    Fault::Deaf,
    Fault::Mute,
    Fault::Loss,
    Fault::Pause,
    Fault::Kill,
    Fault::KillAll,
    Fault::FullDisk,
];

/// How long after its disk is freed a node's exit is still attributed to the full disk.
const STOPPING: Duration = Duration::from_secs(15);

pub(crate) struct Nemesis<'r> {
    pub(crate) cluster: &'r mut Cluster,
    shared: &'r Shared,
    random: StdRng,
    /// The remaining faults, drawn without replacement so that a short trial has every kind.
    deck: Vec<Fault>,
    last_full: BTreeMap<usize, Instant>,
    pub(crate) tally: Tally,
}

#[derive(Default)]
pub(crate) struct Tally {
    pub(crate) faults: BTreeMap<Fault, usize>,
    pub(crate) stops_for_room: usize,
    /// The longest time from healing the faults until every node has accepted a write.
    pub(crate) longest_recovery: Duration,
    /// The unexpected node exits.
    pub(crate) deaths: Vec<String>,
    /// The fault events, timed by the same clock as the operations.
    pub(crate) events: Vec<(u64, String)>,
}

impl<'r> Nemesis<'r> {
    pub(crate) fn new(cluster: &'r mut Cluster, shared: &'r Shared, seed: u64) -> Self {
        Self {
            cluster,
            shared,
            random: StdRng::seed_from_u64(seed),
            deck: Vec::new(),
            last_full: BTreeMap::new(),
            tally: Tally::default(),
        }
    }

    /// Pauses, injects one or two overlapping faults, and then heals them.
    pub(crate) fn round(&mut self) -> Result<()> {
        pause(self.random.random_range(500..2500));
        let leader = self.cluster.leader();
        for _ in 0..1 + u8::from(self.random.random_ratio(1, 3)) {
            self.notice_ends()?;
            if self.deck.is_empty() {
                self.deck = FAULTS.to_vec();
                self.deck.shuffle(&mut self.random);
            }
            let fault = self.deck.pop().expect("it was filled");
            let mut nodes: Vec<usize> = self.cluster.nodes().collect();
            nodes.shuffle(&mut self.random);
            if self.random.random() {
                nodes.sort_by_key(|node| Some(*node) != leader);
            }
            let role = if Some(nodes[0]) == leader {
                ", which led"
            } else {
                ""
            };
            self.note(format!("{fault:?} at n{}{role}", nodes[0]));
            *self.tally.faults.entry(fault).or_default() += 1;
            self.cause(fault, &nodes)?;
            pause(self.random.random_range(500..4500));
        }
        self.heal()
    }

    /// Injects a fault whose target is the first of `nodes`.
    fn cause(&mut self, fault: Fault, nodes: &[usize]) -> Result<()> {
        let (node, one, others) = (nodes[0], &nodes[..1], &nodes[1..]);
        match fault {
            Fault::Partition => {
                let (few, most) = nodes.split_at((nodes.len() - 1) / 2);
                both_ways(few, most, 100)
            }
            Fault::CutLink => both_ways(one, &others[..1], 100),
            Fault::Deaf => one_way(others, one, 100),
            Fault::Mute => one_way(one, others, 100),
            Fault::Loss => both_ways(one, others, self.random.random_range(10..60)),
            Fault::Pause => self.cluster.signal(node, Signal::STOP),
            Fault::Kill => self.cluster.kill(node),
            Fault::KillAll => nodes.iter().try_for_each(|node| self.cluster.kill(*node)),
            Fault::FullDisk => {
                self.last_full.insert(node, Instant::now());
                disk::fill(node)
            }
        }
    }

    fn heal(&mut self) -> Result<()> {
        for node in self.cluster.nodes() {
            network::heal(node)?;
            if disk::make_room(node)? {
                self.last_full.insert(node, Instant::now());
            }
            self.cluster.signal(node, Signal::CONT)?;
        }
        self.note("healed".to_owned());
        self.restart()
    }

    /// Starts the nodes that are down, as their supervisor would.
    pub(crate) fn restart(&mut self) -> Result<()> {
        self.notice_ends()?;
        let mut nodes = self.cluster.nodes();
        nodes.try_for_each(|node| self.cluster.start(node))
    }

    fn notice_ends(&mut self) -> Result<()> {
        for node in self.cluster.nodes() {
            let Some(status) = self.cluster.ended(node)? else {
                continue;
            };
            let event = format!("n{node} has ended by itself, with {status}");
            let full = self.last_full.get(&node);
            // A signal is a crash, also on a full disk.
            if full.is_some_and(|full| full.elapsed() < STOPPING) && status.code().is_some() {
                self.tally.stops_for_room += 1;
            } else {
                self.tally.deaths.push(event.clone());
            }
            self.note(event);
        }
        Ok(())
    }

    fn note(&mut self, event: String) {
        let now = self.shared.now();
        println!("{:>7.1} s  {event}", now as f64 / 1e6);
        self.tally.events.push((now, event));
    }
}

fn one_way(senders: &[usize], receivers: &[usize], percent: u32) -> Result<()> {
    for from in senders {
        for to in receivers {
            network::drop_packets(*from, *to, percent)?;
        }
    }
    Ok(())
}

fn both_ways(these: &[usize], those: &[usize], percent: u32) -> Result<()> {
    one_way(these, those, percent)?;
    one_way(those, these, percent)
}
