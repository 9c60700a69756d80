//! The same faults in a zone that switches between async and strong mode. For even seeds it is a placed
//! zone that keeps moving. For odd seeds it holds its own elections, as a zone that spans sites does.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use nexus_kernel::{Result, Revision, Timestamp};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::faults::{disturb_time, fault, restart_all};
use super::{
    FAULTS, KEPT_BYTES, Shared, check, commit, contents, finish_move, increment, replace_blob,
};
use crate::state::revision_of;
use crate::tests::world::{NetworkFaults, SharedRng, World};
use crate::{Leadership, ROOT, ZoneCopies};

struct Run {
    world: Arc<World>,
    zone: &'static str,
    history: Shared,
    /// The revisions that were reported to be on a quorum.
    safe: Mutex<Vec<Revision>>,
    /// For each read at a follower, the newest revision that had been seen before, and its own.
    reads: Mutex<Vec<(Revision, Revision)>>,
}

impl Run {
    async fn pause(&self, most_ms: usize) {
        sleep(Duration::from_millis(
            1 + self.world.chance.below(most_ms) as u64,
        ))
        .await;
    }

    async fn lead(&self, id: u64) -> Option<Leadership> {
        let host = self.world.host(id)?;
        if self.zone == ROOT {
            return host.leads();
        }
        host.assignment(self.zone).filter(|it| it.leader == id)?;
        host.lead_zone(self.zone, true).await.ok()
    }

    /// Uses the zone on a member for as long as that member believes that it leads.
    async fn serve(self: Arc<Self>, id: u64) {
        for opening in 0.. {
            self.pause(400).await;
            let Some(leader) = self.lead(id).await else {
                continue;
            };
            let Ok(copies) = ZoneCopies::open(leader.clone(), Timestamp(1)).await else {
                continue;
            };
            let first = u128::from(id) << 64 | opening << 32;
            let _ended = tokio::join!(
                biased;
                self.write(&leader, first),
                self.write(&leader, first | 1 << 31),
                self.administer(&leader, &copies, id),
            );
        }
    }

    async fn write(&self, leader: &Leadership, first: u128) -> Result<()> {
        for id in first.. {
            let txn = increment(
                leader,
                &self.history,
                id,
                !self.world.chance.has_clock_jumps(),
            )
            .await?;
            self.pause(150).await;
            drop(commit(leader, &self.history, txn, false).await);
        }
        Ok(())
    }

    async fn administer(&self, leader: &Leadership, copies: &ZoneCopies, id: u64) -> Result<()> {
        for step in 0.. {
            let revision = revision_of(&*leader.metastore_unconfirmed()).await?;
            let (reached, all) = copies.progress(revision).await?;
            self.safe
                .lock()
                .extend((reached > all / 2).then_some(revision));
            if !copies.is_async() {
                copies.set_async(true).await?;
            } else if self.world.chance.one_in(12) {
                copies.set_async(false).await?;
                self.safe.lock().push(revision);
            } else if self.world.chance.one_in(3) {
                replace_blob(leader, id as usize, step).await?;
            }
            self.pause(600).await;
        }
        Ok(())
    }

    async fn read_at_followers(self: Arc<Self>) {
        loop {
            self.pause(300).await;
            let (ids, seen) = (self.world.ids(), self.history.lock().seen);
            if let Some(host) = self.world.host(ids[self.world.chance.below(ids.len())])
                && let Ok(following) = host.follow(self.zone).await
                && let Ok(revision) = revision_of(&*following.metastore()).await
            {
                self.reads.lock().push((seen, revision));
            }
        }
    }

    /// Cuts the leader off at a moment when it acknowledges writes, so that some are likely to be lost.
    async fn isolate_leader(&self) {
        let (world, seen) = (&self.world, self.history.lock().seen);
        for _ in (0..100).take_while(|_| self.history.lock().seen == seen) {
            self.pause(100).await;
        }
        let assigned = world.assignment(self.zone).map(|it| it.leader);
        if let Some(id) = assigned.or(world.leaders().pop().map(|(id, _)| id)) {
            let links = world
                .ids()
                .into_iter()
                .flat_map(|other| [(id, other), (other, id)]);
            world.weather.lock().cut.extend(links);
            self.pause(5000).await;
            if world.chance.one_in(2) {
                world.restart(id).await;
            }
            self.pause(5000).await;
            world.weather.lock().cut.clear();
        }
    }

    /// Checks that exactly the reported writes are missing, forgets them, and returns their number.
    async fn check_losses(&self) -> usize {
        let (leader, copies) = loop {
            let leader = self.world.leader_of(self.zone).await;
            if let Ok(copies) = ZoneCopies::open(leader.clone(), Timestamp(1)).await
                && copies.set_async(false).await.is_ok()
            {
                break (leader, copies);
            }
        };
        let (rows, losses) = (contents(&*leader.term.rows).await, copies.losses().await);
        for unknown in losses.iter().filter(|it| it.last.is_none()) {
            assert!(
                self.world.host(unknown.leader.parse().unwrap()).is_none(),
                "{unknown:?}"
            );
        }
        let is_reported = |revision: &Revision| {
            let most = crate::config::EARLY_ENTRIES_MAX - 1;
            losses
                .iter()
                .any(|it| (it.first..=it.last.unwrap_or(it.first + most)).contains(&revision.0))
        };
        assert!(
            !self.safe.lock().iter().any(is_reported),
            "a quorum had a lost revision"
        );
        let acknowledged = &mut self.history.lock().acknowledged;
        let lost = Vec::from_iter(acknowledged.extract_if(.., |_, revision| is_reported(revision)));
        assert!(
            lost.iter()
                .all(|(key, _)| rows.iter().all(|row| row.key != *key)),
            "a surviving write is reported"
        );
        for (seen, read) in &*self.reads.lock() {
            assert!(!is_reported(read), "a follower has served a lost revision");
            assert!(
                !acknowledged.values().any(|it| read < it && it <= seen),
                "a stale read at a follower"
            );
        }
        lost.len()
    }
}

/// Returns the numbers of surviving and of lost writes.
async fn simulate(seed: u64) -> (usize, usize) {
    let world = World::new(SharedRng::new(seed), 2 * KEPT_BYTES, false).await;
    let (zone, mut tasks) = (["late", ROOT][seed as usize % 2], JoinSet::new());
    let (voters, witnesses) = [(3, 0), (3, 1), (5, 1), (3, 0), (2, 0)][seed as usize % 5];
    world.grow(voters, witnesses).await;
    if zone != ROOT {
        world.place(&[]).await;
        while world
            .found_on(zone, &Vec::from_iter(1..=voters))
            .await
            .is_err()
        {}
        tasks.spawn(world.clone().spread_table());
        tasks.spawn(world.clone().shuffle(zone));
    }
    let run = Arc::new(Run {
        world: world.clone(),
        zone,
        history: Shared::default(),
        safe: Mutex::default(),
        reads: Mutex::default(),
    });
    tasks.spawn(run.clone().read_at_followers());
    for id in (1..=voters).chain((10..).take(FAULTS)) {
        tasks.spawn(run.clone().serve(id));
    }
    for number in 0..FAULTS {
        run.pause(4000).await;
        match number % 3 {
            0 => run.isolate_leader().await,
            _ => fault(&world, number).await,
        }
        if world.chance.one_in(4) {
            disturb_time(&world).await;
        }
    }
    *world.weather.lock() = NetworkFaults::default();
    for node in world.nodes.lock().values() {
        node.disk.drive.fails.store(false, Ordering::Relaxed);
    }
    restart_all(&world).await;
    let count = || run.history.lock().acknowledged.len();
    let before = count();
    for waited in 0.. {
        assert!(tasks.try_join_next().is_none(), "a client has failed");
        if count() > before + 2 {
            break;
        }
        assert!(waited < 120, "the zone does not serve again");
        sleep(Duration::from_secs(1)).await;
    }
    tasks.shutdown().await;
    finish_move(&world, &run.history, zone).await;
    let lost = run.check_losses().await;
    check(&world, &run.history, zone).await;
    for id in world.ids() {
        world.crash(id).await;
    }
    (count(), lost)
}

#[test]
#[expect(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "a wide run is asked for by hand, and read"
)]
fn an_async_zone_loses_only_what_it_reports() {
    let times = std::env::var("NEXUS_WIDE").map_or(1, |it| it.parse::<u64>().unwrap());
    let seeds = std::env::var("NEXUS_SIM_SEEDS").unwrap_or(format!("0..{}", 8 * times));
    let (first, end) = seeds.split_once("..").unwrap();
    let (mut kept, mut lost) = (0, 0);
    for seed in first.parse().unwrap()..end.parse::<u64>().unwrap() {
        let counts = std::panic::catch_unwind(|| {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_time()
                .start_paused(true)
                .build();
            runtime.unwrap().block_on(Box::pin(simulate(seed)))
        });
        let counts =
            counts.unwrap_or_else(|_| panic!("again with NEXUS_SIM_SEEDS={seed}..{}", seed + 1));
        (kept, lost) = (kept + counts.0, lost + counts.1);
    }
    println!("seeds {seeds}: {kept} writes kept, {lost} lost and reported");
    assert!(lost > 0 || first != "0", "no failover has lost a write");
}
