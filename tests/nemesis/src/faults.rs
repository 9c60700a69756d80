//! Injects faults into the cluster and heals them. The seed determines the faults, their order and
//! their duration. It does not determine which node leads or which requests are in flight.

mod diagnosis;
mod exits;
mod kinds;

use std::collections::BTreeMap;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};
use rustix::process::Signal;

use self::exits::{Cause, ExpectedExits};
pub(crate) use self::kinds::{Fault, Selection};
use crate::cluster::{COMMAND_SECONDS, Cluster};
use crate::servers::{Server, Servers};
use crate::shared::Shared;
use crate::shell::{patiently, pause};
use crate::{clock, disk, network};

/// The time limit of a membership command while faults are active. A command that fails or is
/// interrupted must succeed once they are healed.
const ATTEMPT_SECONDS: u32 = 5;

pub(crate) struct Nemesis<'r> {
    pub(crate) cluster: &'r mut Cluster,
    shared: &'r Shared,
    servers: Option<Servers>,
    random: StdRng,
    faults: Vec<Fault>,
    /// The remaining faults, drawn without replacement so that a short trial has every kind.
    deck: Vec<Fault>,
    exits: ExpectedExits,
    /// The member that is being removed, and has not been replaced yet.
    leaving: Option<usize>,
    /// The node at which a key rotation was attempted without success.
    rotating: Option<usize>,
    /// The nodes that could not be drained during the last round.
    draining: Vec<usize>,
    moves: Vec<Move>,
    pub(crate) tally: Tally,
}

/// A move that runs in the background, so that another fault can interrupt it.
struct Move {
    zone: String,
    to: Option<usize>,
    attempt: JoinHandle<Result<()>>,
}

#[derive(Default)]
pub(crate) struct Tally {
    pub(crate) faults: BTreeMap<Fault, usize>,
    /// The node exits that a fault explains.
    pub(crate) exits: BTreeMap<Cause, usize>,
    /// The longest time from healing the faults until every node and zone has accepted a write.
    pub(crate) longest_recovery: Duration,
    /// The unexpected node exits.
    pub(crate) deaths: Vec<String>,
    /// The fault events, timed by the same clock as the operations.
    pub(crate) events: Vec<(u64, String)>,
}

impl<'r> Nemesis<'r> {
    pub(crate) fn new(
        cluster: &'r mut Cluster,
        servers: Option<Servers>,
        shared: &'r Shared,
        faults: Vec<Fault>,
        seed: u64,
    ) -> Self {
        Self {
            cluster,
            shared,
            random: StdRng::seed_from_u64(seed),
            deck: Vec::new(),
            servers,
            faults,
            exits: ExpectedExits::default(),
            leaving: None,
            rotating: None,
            draining: Vec::new(),
            moves: Vec::new(),
            tally: Tally::default(),
        }
    }

    /// Pauses, injects one or two overlapping faults, and then heals them.
    pub(crate) fn round(&mut self) -> Result<()> {
        pause(self.random.random_range(500..2500));
        let zone = if self.random.random() {
            "root"
        } else {
            &self.shared.busy_zone().name
        };
        let leader = self.cluster.leader(zone);
        let mut overlap = self.random.random_ratio(1, 3);
        for is_first in [true, false] {
            if !is_first && !overlap {
                break;
            }
            self.notice_ends()?;
            if self.deck.is_empty() {
                self.deck = self.faults.clone();
                self.deck.shuffle(&mut self.random);
            }
            let fault = self.deck.pop().expect("it was filled");
            let mut nodes: Vec<usize> = self.cluster.nodes().collect();
            nodes.shuffle(&mut self.random);
            if self.random.random() && fault != Fault::Move {
                nodes.sort_by_key(|node| Some(*node) != leader);
            }
            let role = if Some(nodes[0]) == leader {
                &format!(", which led {zone}")
            } else {
                ""
            };
            if fault.targets_a_server() {
                self.note(format!("{fault:?}"));
            } else {
                self.note(format!("{fault:?} at n{}{role}", nodes[0]));
            }
            *self.tally.faults.entry(fault).or_default() += 1;
            self.cause(fault, &nodes)?;
            if is_first && fault == Fault::Move && self.random.random() {
                // The second fault strikes in the middle of the move.
                overlap = true;
                pause(self.random.random_range(0..700));
            } else {
                self.hold(fault)?;
            }
        }
        self.heal()
    }

    /// Lets a fault last, and meanwhile records the nodes that exit.
    fn hold(&mut self, fault: Fault) -> Result<()> {
        let mut tenths = self.random.random_range(5..45);
        // Some faults must outlast the ten seconds after which PostgreSQL drops a silent node.
        let involves_a_server = fault.targets_a_server() || !self.cluster.uses_raft();
        if involves_a_server && self.random.random_ratio(1, 3) {
            tenths += 110;
        }
        for _ in 0..tenths {
            pause(100);
            self.notice_ends()?;
        }
        Ok(())
    }

    /// Injects a fault whose target is the first of `nodes`.
    fn cause(&mut self, fault: Fault, nodes: &[usize]) -> Result<()> {
        let (node, one) = (nodes[0], &nodes[..1]);
        let (few, most) = nodes.split_at((nodes.len() - 1) / 2);
        let mut servers = Vec::new();
        if !self.cluster.uses_raft() && self.random.random() {
            // The database comes first, so a cut link is the one to the database.
            servers.extend(Server::ALL.map(Server::host));
        }
        let [others, most] = [&nodes[1..], most].map(|nodes| [&servers, nodes].concat());
        match fault {
            Fault::Partition => both_ways(few, &most, 100)?,
            Fault::CutLink => both_ways(one, &others[..1], 100)?,
            Fault::Deaf => one_way(&others, one, 100)?,
            Fault::Mute => one_way(one, &others, 100)?,
            Fault::Loss => both_ways(one, &others, self.random.random_range(10..60))?,
            Fault::Pause => self.cluster.signal(node, Signal::STOP)?,
            Fault::Kill => self.kill(node)?,
            Fault::KillAll => nodes.iter().try_for_each(|node| self.kill(*node))?,
            Fault::FullDisk => {
                self.exits.allow(node, Cause::FullDisk);
                disk::fill(node)?;
            }
            Fault::ClockJump => self.jump(node)?,
            Fault::Replace => self.remove(node)?,
            Fault::Move => self.move_zone(node, nodes[1]),
            Fault::Drain => self.drain(node)?,
            Fault::Rotate => {
                if let Err(error) = self.cluster.rotate_keys(node, ATTEMPT_SECONDS) {
                    self.note(format!("the rotation is not finished: {error:#}"));
                    self.rotating = Some(node);
                }
            }
            Fault::BucketCrash => self.crash(Server::Bucket)?,
            Fault::BucketCut => both_ways(nodes, &[Server::Bucket.host()], 100)?,
            Fault::DatabaseCrash => self.crash(Server::Database)?,
            Fault::DatabaseCut => both_ways(nodes, &[Server::Database.host()], 100)?,
        }
        Ok(())
    }

    fn kill(&mut self, node: usize) -> Result<()> {
        self.exits.exited(node);
        self.cluster.kill(node)
    }

    /// Begins to move the busy zone, or the next one if that is the root zone.
    fn move_zone(&mut self, node: usize, asked: usize) {
        let zone = match &*self.shared.busy_zone().name {
            "root" => self.shared.zones[1].name.clone(),
            name => name.to_owned(),
        };
        let to = self.random.random_ratio(3, 4).then_some(node);
        let target = to.map_or("the balancer".to_owned(), network::name);
        self.note(format!("{zone} goes to {target}"));
        let (mut api, name) = (self.cluster.api(), zone.clone());
        let attempt = std::thread::spawn(move || api.move_zone(asked, &name, to));
        self.moves.push(Move { zone, to, attempt });
    }

    fn drain(&mut self, node: usize) -> Result<()> {
        if let Err(error) = self.cluster.drain(node, ATTEMPT_SECONDS) {
            self.note(format!("the drain is not finished: {error:#}"));
            self.draining.push(node);
        } else if self.cluster.process_id(node).is_ok() && !self.exits.is_stopping(node) {
            self.exits.allow(node, Cause::Stopped);
            self.cluster.signal(node, Signal::TERM)?;
        }
        Ok(())
    }

    fn crash(&mut self, server: Server) -> Result<()> {
        self.servers.as_mut().context("no servers")?.crash(server)
    }

    fn jump(&mut self, node: usize) -> Result<()> {
        let jumps = [-3600, -60, -2, 2, 60, 3600];
        let seconds = jumps[self.random.random_range(0..jumps.len())];
        self.note(format!("the clock of n{node} is off by {seconds:+} s"));
        clock::shift(node, seconds)?;
        // The node takes up to a second to notice.
        pause(1000);
        Ok(())
    }

    /// Begins to remove a member. Clients still connect to it, and must get no stale response.
    fn remove(&mut self, node: usize) -> Result<()> {
        if self.leaving.is_none() {
            self.leaving = Some(node);
            if !self.cluster.uses_raft() {
                return self.kill(node);
            }
            self.exits.allow(node, Cause::Removed);
            if let Err(error) = self.cluster.remove(node, ATTEMPT_SECONDS) {
                self.note(format!("the removal is not finished: {error:#}"));
            }
        }
        Ok(())
    }

    fn heal(&mut self) -> Result<()> {
        for node in self.cluster.nodes() {
            network::heal(node)?;
            disk::make_room(node)?;
            clock::shift(node, 0)?;
            self.cluster.signal(node, Signal::CONT)?;
        }
        self.servers.iter_mut().try_for_each(Servers::heal)?;
        self.exits.healed(Instant::now());
        self.note("healed".to_owned());
        self.restart()
    }

    /// Finishes the restarts, replacement, drains, moves and key rotation that the last round began.
    pub(crate) fn finish_changes(&mut self) -> Result<()> {
        for node in self.cluster.nodes() {
            patiently(|| {
                self.restart()?;
                ensure!(
                    !self.exits.is_stopping(node),
                    "healed, but n{node} does not stop"
                );
                Ok(())
            })?;
        }
        if let Some(node) = self.leaving {
            let replaced = self.until(|cluster| cluster.replace(node));
            replaced.with_context(|| format!("healed, but n{node} cannot be replaced"))?;
            self.leaving = None;
            self.exits.replaced(node);
            self.until(|cluster| cluster.has_joined(node))?;
            self.note(format!("a new member has joined at n{node}"));
        }
        for node in std::mem::take(&mut self.draining) {
            // A node that is still starting does not handle SIGTERM yet.
            self.until(|cluster| cluster.api().call(node, "GET /health", b""))?;
            let drained = self.until(|cluster| cluster.drain(node, COMMAND_SECONDS));
            drained.with_context(|| format!("healed, but n{node} cannot be drained"))?;
            self.cluster.stop(node)?;
            self.note(format!("n{node} is drained and restarts"));
        }
        for Move { zone, to, attempt } in std::mem::take(&mut self.moves) {
            if let Err(error) = attempt.join().expect("a panic ends the program") {
                self.note(format!("the move is repeated: {error:#}"));
                let moved = self.until(|cluster| cluster.api().move_zone(1, &zone, to));
                moved.with_context(|| format!("healed, but {zone} cannot be moved"))?;
            }
        }
        if let Some(node) = self.rotating.take() {
            let rotated = self.until(|cluster| cluster.rotate_keys(node, COMMAND_SECONDS));
            rotated.context("healed, but the keys cannot be rotated")?;
            self.note("the keys are rotated".to_owned());
        }
        Ok(())
    }

    /// Retries `attempt` for a limited time, and keeps the nodes running meanwhile.
    pub(crate) fn until<T>(
        &mut self,
        mut attempt: impl FnMut(&mut Cluster) -> Result<T>,
    ) -> Result<T> {
        patiently(|| {
            self.restart()?;
            attempt(self.cluster)
        })
    }

    /// Starts the nodes that are down, as their supervisor would.
    pub(crate) fn restart(&mut self) -> Result<()> {
        self.notice_ends()?;
        let mut nodes = self.cluster.nodes().filter(|it| Some(*it) != self.leaving);
        nodes.try_for_each(|node| self.cluster.start(node))
    }

    fn notice_ends(&mut self) -> Result<()> {
        for node in self.cluster.nodes() {
            let Some(status) = self.cluster.ended(node)? else {
                continue;
            };
            let event = format!("n{node} exited with {status}");
            let cause = self.exits.explain(node, status, Instant::now());
            self.exits.exited(node);
            let Some(cause) = cause else {
                self.note(format!("{event}, which no fault explains"));
                self.tally.deaths.push(event);
                continue;
            };
            self.note(format!("{event} ({cause:?})"));
            *self.tally.exits.entry(cause).or_default() += 1;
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
