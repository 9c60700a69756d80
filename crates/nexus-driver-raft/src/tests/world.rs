//! The simulated members and the network between them. All randomness comes from one seed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use nexus_kernel::{Error, Op, Result, Txn};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::sleep;

use super::coordinator::PlacedZone;
use super::disk::{Drive, LISTED, TestDisk, TestZone};
use crate::Leadership;
use crate::config::{RaftConfig, TICK, Tuning};
use crate::founding::{begin_as_first, begin_as_learner};
use crate::host::Host;
use crate::network::{Envelope, Network, SnapshotParts};
use crate::replica::Tasks;
use crate::wire::{BlobName, Finding, Listing, LogEnds, Member};

#[derive(Clone)]
pub(super) struct SharedRng(Arc<Mutex<StdRng>>, Option<u64>);

impl SharedRng {
    pub(super) fn new(seed: u64) -> Self {
        Self(
            Arc::new(Mutex::new(StdRng::seed_from_u64(seed))),
            Some(seed),
        )
    }

    /// Returns a source without simulated delays, for tests that use the real clock.
    pub(super) fn without_delays() -> Self {
        Self(Self::new(0).0, None)
    }

    /// Returns whether clocks jump in this run. Lease reads are not safe then.
    pub(super) fn has_clock_jumps(&self) -> bool {
        self.1.is_some_and(|seed| seed.is_multiple_of(4))
    }

    /// Returns whether a crash in this run keeps any part of the unflushed writes that the stores'
    /// contracts allow.
    pub(super) fn tears_writes(&self) -> bool {
        self.1.is_some_and(|seed| !seed.is_multiple_of(3))
    }

    pub(super) fn below(&self, end: usize) -> usize {
        self.0.lock().random_range(0..end)
    }

    pub(super) fn one_in(&self, count: usize) -> bool {
        self.below(count) == 0
    }

    /// A few milliseconds; rarely longer than an election takes.
    pub(super) async fn delay(&self) {
        if self.1.is_some() {
            let most = if self.one_in(300) { 1500 } else { 6 };
            sleep(Duration::from_millis(self.below(most) as u64)).await;
        }
    }
}

pub(super) struct Node {
    pub(super) disk: Arc<TestDisk>,
    pub(super) running: Option<(Host, Tasks)>,
}

#[derive(Default)]
pub(super) struct NetworkFaults {
    /// From one node to another, nothing arrives.
    pub(super) cut: BTreeSet<(u64, u64)>,
    /// One in so many messages is lost, and as many come twice.
    pub(super) losses: Option<usize>,
    /// The member that responds like a version without async mode.
    pub(super) older: Option<u64>,
}

pub(super) struct World {
    pub(super) chance: SharedRng,
    pub(super) nodes: Mutex<BTreeMap<u64, Node>>,
    pub(super) weather: Mutex<NetworkFaults>,
    /// How many were sent for other zones than the root zone.
    pub(super) letters: AtomicUsize,
    /// How many remote calls were made.
    pub(super) calls: AtomicUsize,
    pub(super) table: Mutex<BTreeMap<String, PlacedZone>>,
    /// The settings of the members that start from now on.
    pub(super) config: Mutex<RaftConfig>,
    kept_bytes: usize,
    disks_lie: bool,
}

impl World {
    /// With one node, which runs.
    pub(super) async fn new(chance: SharedRng, kept_bytes: usize, disks_lie: bool) -> Arc<Self> {
        let world = Arc::new(Self {
            chance,
            nodes: Mutex::default(),
            weather: Mutex::default(),
            letters: AtomicUsize::new(0),
            calls: AtomicUsize::new(0),
            table: Mutex::default(),
            config: Mutex::default(),
            kept_bytes,
            disks_lie,
        });
        let disk = world.disk();
        let first = Member {
            id: 1,
            address: "1".into(),
            ..Member::default()
        };
        begin_as_first(&*disk, first).await.unwrap();
        world.try_start(1, disk).await.unwrap();
        world
    }

    pub(super) fn disk(&self) -> Arc<TestDisk> {
        Arc::new(TestDisk::new(Drive {
            chance: self.chance.clone(),
            fails: Arc::default(),
            hangs: Arc::default(),
            lies: self.disks_lie,
        }))
    }

    pub(super) async fn try_start(self: &Arc<Self>, id: u64, disk: Arc<TestDisk>) -> Result<()> {
        let tuning = Tuning {
            election_ticks: self.config.lock().election_ticks()?,
            kept_bytes: self.kept_bytes,
            seed: self.chance.below(1 << 30) as u64,
            storage_id: None,
        };
        let wire = Arc::new(Wire {
            world: Arc::downgrade(self),
            id,
        });
        let running = Some(Host::start(disk.clone(), wire, tuning).await?);
        self.nodes.lock().insert(id, Node { disk, running });
        Ok(())
    }

    /// Takes a node's power, and with it what it has not flushed.
    pub(super) async fn crash(&self, id: u64) {
        let (disk, running) = self
            .nodes
            .lock()
            .get_mut(&id)
            .map(|node| (node.disk.clone(), node.running.take()))
            .unwrap();
        let Some((_, mut tasks)) = running else {
            return;
        };
        while let Some(ended) = tasks.try_join_next() {
            let error = ended.unwrap().unwrap_err();
            assert!(
                error.message().contains("on purpose"),
                "node {id}: {error:?}"
            );
        }
        tasks.shutdown().await;
        let disk = Arc::new(disk.after_crash().await);
        self.nodes.lock().insert(
            id,
            Node {
                disk,
                running: None,
            },
        );
    }

    pub(super) async fn lose(&self, id: u64) {
        self.crash(id).await;
        self.nodes.lock().remove(&id);
    }

    pub(super) async fn restart(self: &Arc<Self>, id: u64) {
        self.crash(id).await;
        let disk = self.nodes.lock()[&id].disk.clone();
        self.try_start(id, disk).await.unwrap();
    }

    pub(super) fn ids(&self) -> Vec<u64> {
        self.nodes.lock().keys().copied().collect()
    }

    pub(super) fn disk_of(&self, id: u64) -> Arc<TestDisk> {
        self.nodes.lock()[&id].disk.clone()
    }

    pub(super) fn stores(&self, id: u64, zone: &str) -> Arc<TestZone> {
        self.disk_of(id).zone(zone).unwrap()
    }

    pub(super) fn host(&self, id: u64) -> Option<Host> {
        Some(self.nodes.lock().get(&id)?.running.as_ref()?.0.clone())
    }

    /// All that take themselves for leaders, by their ids.
    pub(super) fn leaders(&self) -> Vec<(u64, Leadership)> {
        let leading = |id| Some((id, self.host(id)?.leads()?));
        self.ids().into_iter().filter_map(leading).collect()
    }

    /// One that has a quorum, within half a minute.
    pub(super) async fn leading(&self) -> (u64, Leadership) {
        for _ in 0..600 {
            for (id, leader) in self.leaders() {
                if leader.confirm().await.is_ok() {
                    return (id, leader);
                }
            }
            sleep(TICK).await;
        }
        panic!("no node leads");
    }

    pub(super) async fn leader(&self) -> Leadership {
        self.leading().await.1
    }

    /// The same of any zone, within a few tries.
    pub(super) async fn leader_of(&self, zone: &str) -> Leadership {
        let mut failure = None;
        for _ in 0..10 {
            let (id, root) = self.leading().await;
            let led = match self.assignment(zone) {
                Some(at) => self.host(at.leader).unwrap().lead_zone(zone, false).await,
                None => self.host(id).unwrap().lead(&root, zone, false).await,
            };
            match led {
                Ok(leader) => return leader,
                Err(error) => failure = Some(error),
            }
        }
        panic!("no node leads {zone}: {failure:?}");
    }

    /// Lists a zone, and begins it on the leader.
    pub(super) async fn found(&self, zone: &str) -> Result<()> {
        self.list(zone).await?.found(zone).await
    }

    /// Lists a zone in the root zone, and returns the leader.
    pub(super) async fn list(&self, zone: &str) -> Result<Host> {
        let (id, root) = self.leading().await;
        let ops = vec![Op::Put(format!("{LISTED}{zone}").into(), Bytes::new())];
        root.metastore()
            .commit(Txn {
                ops,
                ..Txn::default()
            })
            .await
            .map(drop)?;
        Ok(self.host(id).unwrap())
    }

    /// A node that was never there. If the answer is lost, it may be a member that never runs.
    pub(super) async fn join(
        self: &Arc<Self>,
        leader: &Leadership,
        id: u64,
        is_witness: bool,
    ) -> Result<()> {
        let new = Member {
            id,
            address: id.to_string(),
            is_witness,
            ..Member::default()
        };
        leader
            .replica
            .until(move |group| group.admit(new.clone(), id.to_string().into()))
            .await?;
        let (membership, disk) = (
            leader
                .replica
                .ask(|group| Ok(group.members().clone()))
                .await?,
            self.disk(),
        );
        begin_as_learner(&*disk, id, membership).await?;
        self.try_start(id, disk).await
    }

    /// Until so many vote, the last of them so many witnesses.
    pub(super) async fn grow(self: &Arc<Self>, voters: u64, witnesses: u64) {
        for id in 2..=voters {
            while self
                .join(&self.leader().await, id, id > voters - witnesses)
                .await
                .is_err()
            {}
        }
        let vote = move |group: &mut crate::group::Group| {
            Ok(group.members().voters().count() as u64 == voters.min(9))
        };
        while self.leader().await.replica.until(vote).await.is_err() {}
    }
}

struct Wire {
    world: Weak<World>,
    id: u64,
}

/// The node at the other end, if a message gets there now.
fn reach(world: &Weak<World>, from: u64, to: u64) -> Result<(Arc<World>, Host)> {
    let world = world
        .upgrade()
        .filter(|world| !world.weather.lock().cut.contains(&(from, to)));
    let reached = world.and_then(|world| Some((world.clone(), world.host(to)?)));
    reached.ok_or_else(|| Error::unavailable("not reached"))
}

/// Succeeds if a response gets back now. The caller may still be starting.
fn is_answered(world: &Weak<World>, from: u64, to: u64) -> Result<()> {
    let open = world
        .upgrade()
        .filter(|world| !world.weather.lock().cut.contains(&(from, to)));
    open.map(drop)
        .ok_or_else(|| Error::unavailable("not reached"))
}

impl Wire {
    /// For a question and its answer.
    async fn call(&self, other: &Member) -> Result<Host> {
        self.world
            .upgrade()
            .inspect(|world| _ = world.calls.fetch_add(1, Ordering::Relaxed));
        let chance = reach(&self.world, self.id, other.id)?.0.chance.clone();
        chance.delay().await;
        is_answered(&self.world, other.id, self.id)?;
        Ok(reach(&self.world, self.id, other.id)?.1)
    }
}

#[async_trait]
impl Network for Wire {
    fn send(&self, to: &Member, envelope: Envelope) {
        let Some(world) = self.world.upgrade() else {
            return;
        };
        world
            .letters
            .fetch_add(usize::from(!envelope.zone.is_empty()), Ordering::Relaxed);
        let losses = world.weather.lock().losses;
        let copies = losses.map_or(1, |one_in| {
            [0, 2].get(world.chance.below(one_in)).copied().unwrap_or(1)
        });
        for envelope in std::iter::repeat_n(envelope, copies) {
            let (chance, world, from, to) =
                (world.chance.clone(), self.world.clone(), self.id, to.id);
            tokio::spawn(async move {
                chance.delay().await;
                reach(&world, from, to)?
                    .1
                    .receive(envelope, from.to_string())
                    .await
            });
        }
    }

    async fn snapshot(&self, from: &Member, zone: &str) -> Result<SnapshotParts> {
        let (world, host) = reach(&self.world, self.id, from.id)?;
        let (chance, world, from, to) =
            (world.chance.clone(), self.world.clone(), from.id, self.id);
        let parts = host.snapshot(zone).await?.then(move |part| {
            let (chance, world) = (chance.clone(), world.clone());
            async move {
                chance.delay().await;
                is_answered(&world, from, to).and(part)
            }
        });
        Ok(parts.boxed())
    }

    async fn blob(&self, from: &Member, zone: &str, key: &str) -> Result<Option<Bytes>> {
        self.call(from).await?.blob(zone, key).await
    }

    async fn blobs(&self, from: &Member, zone: &str, after: &str) -> Result<Vec<BlobName>> {
        self.call(from).await?.blobs(zone, after).await
    }

    async fn zones(&self, from: &Member) -> Result<Listing> {
        self.call(from).await?.listing().await
    }

    async fn logs(&self, from: &Member, zones: Vec<String>) -> Result<LogEnds> {
        let mut logs = self.call(from).await?.logs(zones).await?;
        if self
            .world
            .upgrade()
            .is_some_and(|it| it.weather.lock().older == Some(from.id))
        {
            logs.acknowledged.clear();
        }
        Ok(logs)
    }

    async fn check(&self, leader: &Member, zone: &str) -> Result<Vec<Finding>> {
        self.call(leader).await?.check(zone).await
    }

    async fn examine(&self, who: &Member, zone: &str, index: u64) -> Result<Finding> {
        self.call(who).await?.examine(zone, index).await
    }

    async fn quarantine(&self, who: &Member) -> Result<()> {
        self.call(who).await?.quarantine().await
    }
}
