//! A deterministic simulation in which clients use a cluster while faults are injected. It uses one
//! thread and simulated time. `NEXUS_SIM_SEEDS=FIRST..END` selects the seeds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use nexus_kernel::{
    Commit, Entry, Freshness, Guard, KeyRange, Metastore, ObjectKey, Op, Outcome, Page, Result,
    Revision, Scan, Txn, TxnId,
};
use nexus_testkit::object_store::IF_ABSENT;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::disk::body;
use super::world::{NetworkFaults, SharedRng, World};
use crate::state::read_blob;
use crate::{Leadership, ROOT, ZoneDisk};

mod asynchronous;
mod faults;

use faults::{disturb_time, fault, lose_rows, restart_all};

/// The last zone is created after all members have joined.
const ZONES: [&str; 3] = [ROOT, "early", "late"];
/// The number of clients for each zone.
const CLIENTS: usize = 2;
const FAULTS: usize = 14;
/// The Raft log keeps about twenty entries, so that members often need a snapshot.
const KEPT_BYTES: usize = 4096;

/// The results that a zone's clients have observed.
#[derive(Debug, Default, PartialEq)]
struct History {
    leaders: BTreeMap<u64, u64>,
    acknowledged: BTreeMap<Bytes, Revision>,
    refused: BTreeSet<Bytes>,
    /// The newest revision that any client has seen.
    seen: Revision,
    snapshots: u64,
    moves: u64,
    reads_of_followers: u64,
}

type Shared = Arc<Mutex<History>>;

/// Runs one client. Each client has a blob, and its row refers to the blob while the blob exists.
async fn client(world: Arc<World>, history: Shared, zone: &str, number: usize) {
    let mut unknown = None;
    for step in 0.. {
        // At times for so long that a zone may be closed.
        let most = if world.chance.one_in(60) { 15_000 } else { 160 };
        sleep(Duration::from_millis(world.chance.below(most) as u64)).await;
        if world.chance.one_in(3) {
            read_at_a_follower(&world, &history, zone).await;
        }
        let Some((node, leader)) = any_leader(&world, zone).await else {
            continue;
        };
        let first = *history
            .lock()
            .leaders
            .entry(leader.term.number)
            .or_insert(node);
        assert_eq!(first, node, "two leaders in a term");
        let id = (number as u128) << 64 | step;
        let done = match (unknown.take(), world.chance.below(3)) {
            (Some(txn), _) => commit(&leader, &history, txn, true)
                .await
                .map_err(|txn| unknown = txn)
                .is_ok(),
            (None, 0) => replace_blob(&leader, number, step).await.is_ok(),
            (None, way) => match increment(
                &leader,
                &history,
                id,
                way == 1 && !world.chance.has_clock_jumps(),
            )
            .await
            {
                Ok(txn) => commit(&leader, &history, txn, false)
                    .await
                    .map_err(|txn| unknown = txn)
                    .is_ok(),
                Err(_) => false,
            },
        };
        if !done {
            sleep(Duration::from_millis(100)).await;
        }
    }
}

/// Picks a member that believes that it is to lead, even one that is cut off or has a stale table.
async fn any_leader(world: &World, zone: &str) -> Option<(u64, Leadership)> {
    let pick = |count| (count > 0).then(|| (world.chance.below(count), world.chance.one_in(20)));
    if world.assignment(zone).is_some() {
        let hosts = world.claimants(zone);
        let (at, for_clients) = pick(hosts.len())?;
        return Some((
            hosts[at].id,
            hosts[at].lead_zone(zone, for_clients).await.ok()?,
        ));
    }
    let leaders = world.leaders();
    let (at, for_clients) = pick(leaders.len())?;
    let (node, root) = &leaders[at];
    Some((
        *node,
        world
            .host(*node)?
            .lead(root, zone, for_clients)
            .await
            .ok()?,
    ))
}

/// It must not be behind anything that was `seen` before it began.
async fn read_count(rows: &dyn Metastore, history: &Shared, seen: Revision) -> Result<Page> {
    let count = Scan::forward(KeyRange::prefix("count"), 1);
    let page = rows.scan(count, Freshness::Linearizable).await?;
    assert!(page.revision >= seen, "a stale read");
    let mut history = history.lock();
    history.seen = history.seen.max(page.revision);
    Ok(page)
}

async fn read_at_a_follower(world: &World, history: &Shared, zone: &str) {
    let (ids, seen) = (world.ids(), history.lock().seen);
    if let Some(host) = world.host(ids[world.chance.below(ids.len())])
        && let Ok(following) = host.follow(zone).await
        && read_count(&*following.metastore(), history, seen)
            .await
            .is_ok()
    {
        history.lock().reads_of_followers += 1;
    }
}

/// A read, and what follows from it.
async fn increment(leader: &Leadership, history: &Shared, id: u128, by_lease: bool) -> Result<Txn> {
    let seen = history.lock().seen;
    let rows = match by_lease {
        true => leader
            .confirm_by_lease(Instant::now())
            .await
            .map(|()| leader.metastore_unconfirmed())?,
        false => leader.metastore(),
    };
    let page = read_count(&*rows, history, seen).await?;
    let (guard, count) = match page.entries.first() {
        Some(row) => (
            Guard::RevisionIs("count".into(), row.value.revision),
            count_of(row),
        ),
        None => (Guard::Absent("count".into()), 0),
    };
    let count = Op::Put("count".into(), (count + 1).to_string().into());
    let ops = vec![Op::Put(format!("done/{id}").into(), Bytes::new()), count];
    Ok(Txn {
        id: Some(TxnId(id)),
        guards: vec![guard],
        ops,
        ..Txn::default()
    })
}

fn count_of(row: &Entry) -> usize {
    str::from_utf8(&row.value.bytes).unwrap().parse().unwrap()
}

/// Gives the transaction back if it is to be tried again, by its id.
async fn commit(
    leader: &Leadership,
    history: &Shared,
    txn: Txn,
    again: bool,
) -> Result<(), Option<Txn>> {
    let Op::Put(key, _) = txn.ops[0].clone() else {
        unreachable!()
    };
    let seen = history.lock().seen;
    let answer = leader.metastore().commit(txn.clone()).await;
    let mut history = history.lock();
    match answer {
        Ok(Commit::Applied(revision)) => {
            assert!(again || revision > seen, "a revision came twice");
            history.seen = history.seen.max(revision);
            history.acknowledged.insert(key, revision);
        }
        Err(error) if again || error.outcome() == Outcome::Unknown => return Err(Some(txn)),
        Ok(Commit::Conflict { .. }) | Err(_) => drop(history.refused.insert(key)),
    }
    Ok(())
}

/// As the filesystem does: put, name it, delete the one that was named before. The same few names come again.
async fn replace_blob(leader: &Leadership, client: usize, step: u128) -> Result<()> {
    let (rows, objects) = (leader.metastore(), leader.objects());
    let (row, name) = (
        Bytes::from(format!("names/{client}")),
        format!("{client}/{}", step % 3),
    );
    let before = rows
        .get(&row, Freshness::Linearizable)
        .await?
        .map(|value| value.bytes);
    if let Some(before) = &before {
        assert_eq!(
            read_blob(&*objects, str::from_utf8(before).unwrap())
                .await?
                .as_ref(),
            Some(before)
        );
    }
    objects
        .put(
            &ObjectKey::new(&*name)?,
            body(name.clone().into()),
            IF_ABSENT,
        )
        .await?;
    let ops = vec![Op::Put(row, name.clone().into())];
    rows.commit(Txn {
        ops,
        ..Txn::default()
    })
    .await
    .map(drop)?;
    if let Some(before) = before.filter(|before| *before != name) {
        objects
            .delete(&ObjectKey::new(str::from_utf8(&before).unwrap())?)
            .await?;
    }
    Ok(())
}

async fn contents(rows: &dyn Metastore) -> Vec<Entry> {
    let all = KeyRange {
        start: "a".into(),
        end: "z".into(),
    };
    rows.scan(Scan::forward(all, 10_000), Freshness::Local)
        .await
        .unwrap()
        .entries
}

/// With all faults gone the cluster has to serve, all members come to have the same, and that is what clients were told.
async fn check(world: &Arc<World>, history: &Shared, zone: &str) {
    let (members, rows) = 'agreed: {
        for _ in 0..60 {
            sleep(Duration::from_secs(1)).await;
            let members = world.leader().await.replica.members.borrow().clone();
            let leader = world.leader_of(zone).await;
            let members = match world.assignment(zone) {
                Some(_) => leader.replica.members.borrow().clone(),
                None => members,
            };
            let leaders = contents(&*leader.term.rows).await;
            let mut is_same = leader.confirm().await.is_ok();
            let ids: Vec<_> = world
                .ids()
                .into_iter()
                .filter(|id| members.data_members().any(|member| member.id == *id))
                .collect();
            for id in &ids {
                is_same &= match world
                    .disk_of(*id)
                    .zone(zone)
                    .and_then(|stores| stores.state())
                {
                    Some((_, rows)) => {
                        rows.restoring().await.unwrap().is_none()
                            && contents(&*rows).await == leaders
                    }
                    None => false,
                };
            }
            if is_same {
                break 'agreed (ids, leaders);
            }
        }
        panic!("the members do not come to have the same");
    };
    for id in &members {
        let objects = world.stores(*id, zone).objects();
        for row in rows.iter().filter(|row| row.key.starts_with(b"names/")) {
            let blob = read_blob(&*objects, str::from_utf8(&row.value.bytes).unwrap()).await;
            assert_eq!(
                blob.unwrap().as_ref(),
                Some(&row.value.bytes),
                "of node {id}"
            );
        }
    }
    let mut history = history.lock();
    history.snapshots = members
        .iter()
        .map(|id| world.stores(*id, zone).state().unwrap().0)
        .sum();
    check_history(&history, &rows);
}

/// Compares the final rows with what the clients were told.
fn check_history(history: &History, rows: &[Entry]) {
    let done: BTreeMap<_, _> = rows
        .iter()
        .filter(|row| row.key.starts_with(b"done/"))
        .map(|row| (&row.key, row.value.revision))
        .collect();
    for (key, revision) in &history.acknowledged {
        assert_eq!(done.get(key), Some(revision), "{key:?} was acknowledged");
    }
    assert!(
        history.refused.iter().all(|key| !done.contains_key(key)),
        "what was refused is there"
    );
    assert_eq!(
        rows.iter()
            .find(|row| row.key == "count")
            .map_or(0, count_of),
        done.len(),
        "an update was lost"
    );
}

/// Finishes the move of a placed zone, after which only its voters may have stores.
async fn finish_move(world: &World, history: &Shared, zone: &str) {
    let Some(voters) = world.table.lock().get(zone).map(|it| it.voters.clone()) else {
        return;
    };
    history.lock().moves = world.table.lock()[zone].moves;
    for tries in 0.. {
        world.tell_all();
        let Err(error) = world.move_to(zone, &voters).await else {
            break;
        };
        assert!(tries < 3, "{error}");
    }
    world.tell_all();
    for _ in 0..20 {
        if world
            .ids()
            .iter()
            .all(|id| voters.contains(id) || world.disk_of(*id).zone(zone).is_none())
        {
            return;
        }
        sleep(Duration::from_secs(1)).await;
    }
    panic!("a former replica of {zone} is not erased");
}

/// Grows the cluster, creates the zones, and starts the clients and, for half of the seeds, a coordinator.
async fn set_up(world: &Arc<World>, seed: u64, histories: &[Shared; 3]) -> JoinSet<()> {
    let (mut tasks, is_placed) = (JoinSet::new(), seed % 8 >= 4);
    for (zone, history) in ZONES.into_iter().zip(histories) {
        if zone == "late" {
            let fourth = if is_placed { (7, 1) } else { (1, 0) };
            let (voters, witnesses) = [(3, 0), (3, 1), (5, 1), fourth, (2, 0)][seed as usize % 5];
            world.grow(voters, witnesses).await;
        }
        if zone == "late" && is_placed {
            world.place(&["early"]).await;
            while world.found_on(zone, &[2, 1]).await.is_err() {}
            tasks.spawn(world.clone().spread_table());
            tasks.spawn(world.clone().shuffle("early"));
            tasks.spawn(world.clone().shuffle(zone));
        } else if zone != ROOT {
            while world.found(zone).await.is_err() {}
            world.leader_of(zone).await;
        }
        for number in 0..CLIENTS {
            tasks.spawn(client(world.clone(), history.clone(), zone, number));
        }
    }
    tasks
}

fn simulate(seed: u64, disks_lie: bool) -> [History; 3] {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build();
    runtime.unwrap().block_on(async {
        let world = World::new(SharedRng::new(seed), KEPT_BYTES, disks_lie).await;
        let histories = ZONES.map(|_| Shared::default());
        let mut clients = set_up(&world, seed, &histories).await;
        for number in 0..FAULTS {
            fault(&world, number).await;
            if seed % 4 < 2 && world.chance.one_in(3) {
                disturb_time(&world).await;
            }
            if seed.is_multiple_of(5) && number == 2 {
                lose_rows(&world).await;
            }
        }
        *world.weather.lock() = NetworkFaults::default();
        for node in world.nodes.lock().values() {
            node.disk.drive.fails.store(false, Ordering::Relaxed);
        }
        restart_all(&world).await;
        let counts = || {
            histories
                .each_ref()
                .map(|history| history.lock().acknowledged.len())
        };
        let before = counts();
        for waited in 0.. {
            assert!(clients.try_join_next().is_none(), "a client has failed");
            if counts()
                .iter()
                .zip(before)
                .all(|(now, before)| *now > before + CLIENTS)
            {
                break;
            }
            assert!(waited < 120, "the cluster does not serve again");
            sleep(Duration::from_millis(500)).await;
        }
        clients.shutdown().await;
        for (zone, history) in ZONES.into_iter().zip(&histories) {
            finish_move(&world, history, zone).await;
            check(&world, history, zone).await;
        }
        for id in world.ids() {
            world.crash(id).await;
        }
        histories.map(|history| std::mem::take(&mut *history.lock()))
    })
}

#[test]
#[expect(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "a wide run is asked for by hand, and read"
)]
fn nothing_acknowledged_is_lost_whatever_fails() {
    let seeds = std::env::var("NEXUS_SIM_SEEDS").unwrap_or("0..12".into());
    let (first, end) = seeds.split_once("..").unwrap();
    let (mut commits, mut reads, mut terms, mut snapshots, mut moves) = (0, 0, 0, 0, 0);
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        let histories = std::panic::catch_unwind(|| simulate(seed, false));
        for history in
            histories.unwrap_or_else(|_| panic!("again by: cargo xtask sim {seed}..{}", seed + 1))
        {
            commits += history.acknowledged.len();
            reads += history.reads_of_followers;
            terms += history.leaders.len();
            snapshots += history.snapshots;
            moves += history.moves;
        }
    }
    println!(
        "seeds {seeds}: {commits} commits acknowledged, {reads} reads of followers, {terms} terms served, {snapshots} snapshots installed, {moves} moves"
    );
}

#[test]
fn a_seed_is_one_run() {
    let histories = simulate(2, false);
    let is_eventful = |history: &History| {
        history.leaders.len() > 1 && history.snapshots > 0 && history.reads_of_followers > 0
    };
    assert!(histories.iter().all(is_eventful), "{histories:?}");
    assert_eq!(histories, simulate(2, false));
    let placed = simulate(5, false);
    assert!(placed[1].moves > 0);
    assert_eq!(placed, simulate(5, false));
}

/// The control: the checks see what they look for.
#[test]
fn disks_that_lie_are_found_out() {
    assert!((0..3).all(|seed| std::panic::catch_unwind(|| simulate(seed, true)).is_err()));
}

#[test]
fn a_zone_gets_a_leader_if_a_joining_member_has_its_longest_log() {
    simulate(363, false);
}
