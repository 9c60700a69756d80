//! The faults that the simulation injects.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use super::ZONES;
use crate::config::TICK;
use crate::group::Group;
use crate::tests::world::{NetworkFaults, World};

pub(super) async fn fault(world: &Arc<World>, number: usize) {
    let (ids, chance, leader) = (world.ids(), &world.chance, world.leaders().pop());
    let any = ids[chance.below(ids.len())];
    let id = leader
        .as_ref()
        .filter(|_| chance.one_in(2))
        .map_or(any, |(id, _)| *id);
    let others = ids.iter().copied().filter(|other| *other != id);
    match (chance.below(13), leader) {
        (0, _) => world.crash(id).await,
        (1, _) => world.restart(id).await,
        (2, _) => restart_all(world).await,
        (3, _) => world
            .weather
            .lock()
            .cut
            .extend(others.flat_map(|other| [(id, other), (other, id)])),
        (4, _) => world
            .weather
            .lock()
            .cut
            .extend(others.map(|other| (other, id))),
        (5, _) => world.weather.lock().cut.extend([(id, any)]),
        (6, _) => world.weather.lock().losses = Some(3 + chance.below(10)),
        (7, _) => world.nodes.lock()[&id]
            .disk
            .drive
            .fails
            .store(true, Ordering::Relaxed),
        // Each may be refused, or its answer lost.
        (8, Some((_, leader))) => drop(
            world
                .join(&leader, 10 + number as u64, chance.one_in(4))
                .await,
        ),
        (9, Some((_, leader))) => drop(leader.replica.until(move |group| group.remove(any)).await),
        (10, Some((_, leader))) => drop(
            leader
                .replica
                .ask(move |group| group.hand_over(Some(any)))
                .await,
        ),
        (11, Some((_, leader))) => leader.replica.tell(|group| _ = group.drain()),
        _ => {}
    }
    sleep(Duration::from_millis(chance.below(1500) as u64)).await;
    if let Some((_, leader)) = world.leaders().pop() {
        // As real ones do.
        let removed = leader.replica.members.borrow().removed.clone();
        for id in removed.into_iter().filter(|id| ids.contains(id)) {
            world.lose(id).await;
        }
    }
    let ids = world.ids();
    if chance.one_in(2) {
        *world.weather.lock() = NetworkFaults::default();
        for id in ids.into_iter().filter(|id| world.host(*id).is_none()) {
            world.restart(id).await;
        }
    }
}

/// Pauses a member, or makes its clock jump ahead.
pub(super) async fn disturb_time(world: &Arc<World>) {
    let (ids, chance) = (world.ids(), &world.chance);
    let leader = world.leaders().pop().filter(|_| chance.one_in(2));
    let id = leader.map_or(ids[chance.below(ids.len())], |(id, _)| id);
    let (ticks, jumps) = (
        chance.below(60) as u32,
        chance.has_clock_jumps() && chance.one_in(2),
    );
    let Some(host) = world.host(id) else { return };
    for zone in ZONES.into_iter().rev() {
        match host.replica(zone).await {
            Ok(replica) if jumps => {
                for _ in 0..ticks {
                    replica.tell(Group::tick);
                    drop(replica.ask(|_| Ok(())).await);
                }
            }
            Ok(replica) => replica.tell(move |group| group.pause = Some(TICK * ticks)),
            Err(_) => {}
        }
    }
}

/// Makes one member lose the metastore of a zone, but not its Raft log.
pub(super) async fn lose_rows(world: &Arc<World>) {
    let ids = world.ids();
    let id = ids[world.chance.below(ids.len())];
    world.crash(id).await;
    if let Some(stores) = world.disk_of(id).zone("late")
        && ids.starts_with(&[1, 2, 3])
        && world
            .table
            .lock()
            .get("late")
            .is_none_or(|it| it.voters.len() > 3)
    {
        stores.lose_rows();
    }
    world.restart(id).await;
}

pub(super) async fn restart_all(world: &Arc<World>) {
    for id in world.ids() {
        world.crash(id).await;
    }
    for id in world.ids() {
        world.restart(id).await;
    }
}
