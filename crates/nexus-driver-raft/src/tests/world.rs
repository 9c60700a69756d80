//! Nodes, and the network between them. All that is left to chance comes from one seed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use nexus_kernel::{Error, Result};
use parking_lot::Mutex;
use raft::eraftpb::Message;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::sleep;

use super::disk::{Drive, TestDisk};
use crate::Leadership;
use crate::config::{TICK, Tuning};
use crate::founding::{begin_as_first, begin_as_learner};
use crate::group::Role;
use crate::network::{Network, SnapshotParts};
use crate::replica::{Replica, Tasks};
use crate::state::read_blob;
use crate::wire::Member;

#[derive(Clone)]
pub(super) struct Chance(Arc<Mutex<StdRng>>, Option<u64>);

impl Chance {
    pub(super) fn new(seed: u64) -> Self {
        Self(
            Arc::new(Mutex::new(StdRng::seed_from_u64(seed))),
            Some(seed),
        )
    }

    /// Nothing takes time, for tests whose clock is the real one.
    pub(super) fn without_delays() -> Self {
        Self(Self::new(0).0, None)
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
    pub(super) running: Option<(Replica, Tasks)>,
}

#[derive(Default)]
pub(super) struct Weather {
    /// From one node to another, nothing arrives.
    pub(super) cut: BTreeSet<(u64, u64)>,
    /// One in so many messages is lost, and as many come twice.
    pub(super) losses: Option<usize>,
}

pub(super) struct World {
    pub(super) chance: Chance,
    pub(super) nodes: Mutex<BTreeMap<u64, Node>>,
    pub(super) weather: Mutex<Weather>,
    kept_bytes: usize,
    disks_lie: bool,
}

impl World {
    /// With one node, which runs.
    pub(super) async fn new(chance: Chance, kept_bytes: usize, disks_lie: bool) -> Arc<Self> {
        let world = Arc::new(Self {
            chance,
            nodes: Mutex::default(),
            weather: Mutex::default(),
            kept_bytes,
            disks_lie,
        });
        let disk = world.disk();
        begin_as_first(&*disk, 1, "1").await.unwrap();
        world.start_on(1, disk).await;
        world
    }

    fn disk(&self) -> Arc<TestDisk> {
        Arc::new(TestDisk::new(Drive {
            chance: self.chance.clone(),
            fails: Arc::default(),
            hangs: Arc::default(),
            lies: self.disks_lie,
        }))
    }

    async fn start_on(self: &Arc<Self>, id: u64, disk: Arc<TestDisk>) {
        let tuning = Tuning {
            kept_bytes: self.kept_bytes,
            seed: self.chance.below(1 << 30) as u64,
        };
        let wire = Arc::new(Wire {
            world: Arc::downgrade(self),
            id,
        });
        let running = Some(Replica::start(disk.clone(), wire, tuning).await.unwrap());
        self.nodes.lock().insert(id, Node { disk, running });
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

    pub(super) async fn restart(self: &Arc<Self>, id: u64) {
        self.crash(id).await;
        let disk = self.nodes.lock()[&id].disk.clone();
        self.start_on(id, disk).await;
    }

    pub(super) fn ids(&self) -> Vec<u64> {
        self.nodes.lock().keys().copied().collect()
    }

    pub(super) fn replica(&self, id: u64) -> Option<Replica> {
        Some(self.nodes.lock().get(&id)?.running.as_ref()?.0.clone())
    }

    /// All that take themselves for leaders, by their ids.
    pub(super) fn leaders(&self) -> Vec<(u64, Leadership)> {
        let leading = |id| {
            let replica = self.replica(id)?;
            let Role::Leads(term) = replica.role.borrow().clone() else {
                return None;
            };
            (!term.ended.is_cancelled()).then_some((id, Leadership { replica, term }))
        };
        self.ids().into_iter().filter_map(leading).collect()
    }

    /// One that has a quorum, within half a minute.
    pub(super) async fn leader(&self) -> Leadership {
        for _ in 0..600 {
            for (_, leader) in self.leaders() {
                if leader.confirm().await.is_ok() {
                    return leader;
                }
            }
            sleep(TICK).await;
        }
        panic!("no node leads");
    }

    /// A node that was never there. If the answer is lost, it may be a member that never runs.
    pub(super) async fn join(self: &Arc<Self>, leader: &Leadership, id: u64) -> Result<()> {
        leader
            .replica
            .until(move |group| group.admit(id, id.to_string(), id.to_string().into()))
            .await?;
        let (membership, disk) = (
            leader
                .replica
                .ask(|group| Ok(group.members().clone()))
                .await?,
            self.disk(),
        );
        begin_as_learner(&*disk, id, membership).await?;
        self.start_on(id, disk).await;
        Ok(())
    }

    /// Until so many vote.
    pub(super) async fn grow(self: &Arc<Self>, voters: u64) {
        for id in 2..=voters {
            while self.join(&self.leader().await, id).await.is_err() {}
        }
        let vote = move |group: &mut crate::group::Group| {
            Ok(group.members().voters().count() as u64 == voters)
        };
        while self.leader().await.replica.until(vote).await.is_err() {}
    }
}

struct Wire {
    world: Weak<World>,
    id: u64,
}

/// The node at the other end, if a message gets there now.
fn reach(world: &Weak<World>, from: u64, to: u64) -> Result<(Arc<World>, Replica)> {
    let world = world
        .upgrade()
        .filter(|world| !world.weather.lock().cut.contains(&(from, to)));
    let reached = world.and_then(|world| Some((world.clone(), world.replica(to)?)));
    reached.ok_or_else(|| Error::unavailable("not reached"))
}

#[async_trait]
impl Network for Wire {
    fn send(&self, to: &Member, message: Message) {
        let Some(world) = self.world.upgrade() else {
            return;
        };
        let losses = world.weather.lock().losses;
        let copies = losses.map_or(1, |one_in| {
            [0, 2].get(world.chance.below(one_in)).copied().unwrap_or(1)
        });
        for message in std::iter::repeat_n(message, copies) {
            let (chance, world, from, to) =
                (world.chance.clone(), self.world.clone(), self.id, to.id);
            tokio::spawn(async move {
                chance.delay().await;
                reach(&world, from, to)?
                    .1
                    .receive(message, from.to_string())
                    .await
            });
        }
    }

    async fn snapshot(&self, from: &Member) -> Result<SnapshotParts> {
        let (world, replica) = reach(&self.world, self.id, from.id)?;
        let (chance, world, from, to) =
            (world.chance.clone(), self.world.clone(), from.id, self.id);
        let parts = replica.snapshot().await?.then(move |part| {
            let (chance, world) = (chance.clone(), world.clone());
            async move {
                chance.delay().await;
                reach(&world, from, to).and(part)
            }
        });
        Ok(parts.boxed())
    }

    async fn blob(&self, from: &Member, key: &str) -> Result<Option<Bytes>> {
        let chance = reach(&self.world, self.id, from.id)?.0.chance.clone();
        chance.delay().await;
        read_blob(
            &*reach(&self.world, from.id, self.id)
                .and(reach(&self.world, self.id, from.id))?
                .1
                .disk
                .objects(),
            key,
        )
        .await
    }
}
