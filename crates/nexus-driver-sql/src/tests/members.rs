//! Tests several nodes that work on one database.

use std::time::Duration;

use futures::future::join_all;
use futures::{FutureExt, StreamExt};
use nexus_kernel::{Kind, Result, Revision};
use nexus_testkit::metastore::support::{bytes, put, txn, write};
use nexus_testkit::object_store::key;
use nexus_testkit::postgres_server::PostgresServer;
use nexus_testkit::redis_server::free_port;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep, timeout};

use super::network::Relay;
use crate::{DatabaseMember, Lane, ZoneDatabase, ZoneLease};

const DISCONNECT: &str =
    "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory'";

pub(super) struct Cluster {
    server: PostgresServer,
    folder: TempDir,
}

impl Cluster {
    pub(super) fn start() -> Self {
        let server = PostgresServer::start();
        // No test simulates power loss.
        server.psql("boss", "ALTER SYSTEM SET fsync = off");
        server.psql("boss", "SELECT pg_reload_conf()");
        Self {
            server,
            folder: TempDir::new().unwrap(),
        }
    }

    async fn try_join(&self, url: &str, address: &str) -> Result<Option<DatabaseMember>> {
        let position = self.folder.path().join(address);
        let listener = TcpListener::bind(address).await.unwrap();
        DatabaseMember::join(url, &position, address, listener).await
    }

    async fn join_at(&self, address: &str) -> Result<Option<DatabaseMember>> {
        self.try_join(&self.server.uri("nexus"), address).await
    }

    async fn join_through(&self, url: &str) -> DatabaseMember {
        let address = new_address();
        eventually(async || self.try_join(url, &address).await.unwrap()).await
    }

    pub(super) async fn join(&self) -> DatabaseMember {
        self.join_at(&new_address()).await.unwrap().unwrap()
    }
}

/// Returns a loopback address on which no other test listens.
fn new_address() -> String {
    let [.., high, low] = std::process::id().to_be_bytes();
    format!("127.36.{high}.{low}:{}", free_port())
}

fn address_of(member: &DatabaseMember) -> String {
    let mut nodes = member.members().into_iter();
    nodes.find(|it| it.id == member.id()).unwrap().address
}

async fn eventually<T>(attempt: impl AsyncFn() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = attempt().await {
            return found;
        }
        assert!(began.elapsed() < Duration::from_secs(60));
        sleep(Duration::from_millis(20)).await;
    }
}

async fn lease(member: &DatabaseMember, zone: &str) -> ZoneLease {
    member.lease(zone).await.unwrap().unwrap()
}

async fn lease_soon(member: &DatabaseMember, zone: &str) -> ZoneLease {
    eventually(async || member.lease(zone).await.ok()?).await
}

async fn assert_ended(lease: &ZoneLease) {
    let (rows, blobs) = lease.stores();
    lease.confirm_since(Instant::now()).await.unwrap_err();
    rows.commit(txn([], [put("a", "late")])).await.unwrap_err();
    blobs.delete(&key("b")).await.unwrap_err();
    rows.changed(Revision(1_000)).await.unwrap_err();
    lease.ended().cancelled().await;
}

#[tokio::test]
async fn a_zone_has_one_holder_and_an_ended_lease_changes_nothing() {
    let cluster = Cluster::start();
    let (a, b) = tokio::join!(cluster.join(), cluster.join());
    assert!(!b.has_zone("").await.unwrap());
    let (first, other) = (lease(&a, "").await, lease(&a, "other").await);
    b.release("").await;
    a.evict("").await.unwrap();
    assert!(b.lease("").await.unwrap().is_none() && b.has_zone("").await.unwrap());
    eventually(async || b.leader().filter(|id| *id == a.id())).await;

    let second = lease(&a, "").await;
    assert_ended(&first).await;
    let rows = second.stores().0;
    tokio::join!(write(&rows, [put("a", "queued")]), a.release(""));
    let third = lease(&b, "").await;
    assert_ended(&second).await;
    other.confirm_since(Instant::now()).await.unwrap();

    a.evict("").await.unwrap();
    let fourth = lease(&a, "").await;
    assert_ended(&third).await;
    assert_eq!(bytes(&fourth.stores().0, "a").await.unwrap(), "queued");
    assert!([&first, &second, &third, &fourth].is_sorted_by(|x, y| x.term() < y.term()));

    // A cancelled call leaves no lease behind, and does not end a later one.
    assert!(a.lease("dropped").now_or_never().is_none());
    assert!(a.lease("kept").now_or_never().is_none());
    let kept = lease(&a, "kept").await;
    lease_soon(&b, "dropped").await;
    assert_eq!(b.erase("kept").await.unwrap_err().kind(), Kind::Unavailable);
    write(&kept.stores().0, [put("a", "1")]).await;
    tokio::join!(b.erase("kept"), a.release("kept")).0.unwrap();
    assert!(!a.has_zone("kept").await.unwrap());
    assert_eq!(bytes(&lease(&a, "kept").await.stores().0, "a").await, None);

    a.close().await;
    lease(&b, "other").await;
    assert_ended(&other).await;
}

#[tokio::test]
async fn members_compete_for_zones_without_deadlocks_or_a_lock_for_each() {
    let cluster = Cluster::start();
    let members = join_all((0..3).map(|_| cluster.join())).await;
    let visit = async |member: &DatabaseMember, zone: usize| {
        let zone = zone.to_string();
        let held = eventually(async || member.lease(&zone).await.unwrap()).await;
        let rows = held.stores().0;
        join_all((0..3).map(|_| write(&rows, [put("a", "1")]))).await;
        member.release(&zone).await;
    };
    let visits = (members.iter().zip([1, 7, 19]))
        .flat_map(|(member, step)| (0..20).map(move |at| visit(member, at * step % 20)));
    join_all(visits).await;
    for zone in 0..20 {
        let rows = lease(&members[0], &zone.to_string()).await.stores().0;
        assert_eq!(rows.sync().await.unwrap(), Revision(9));
    }
    let locks = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'";
    assert_eq!(cluster.server.psql("boss", locks), "6");

    // Another schema is another cluster.
    cluster
        .server
        .psql("boss", "CREATE SCHEMA AUTHORIZATION reader");
    let url = cluster.server.uri("reader");
    let ambiguous = cluster.try_join(&url, &new_address()).await;
    assert_eq!(ambiguous.err().unwrap().fact("schema"), Some("public"));
    cluster
        .server
        .psql("boss", "ALTER ROLE reader SET search_path = reader");
    let apart = cluster.join_through(&url).await;
    lease(&apart, "0").await;
    assert_eq!(apart.members().len(), 1);
}

#[tokio::test]
async fn members_and_an_exclusive_node_take_turns_on_the_same_data() {
    let cluster = Cluster::start();
    let url = cluster.server.uri("nexus");
    let alone = ZoneDatabase::take(&url).await.unwrap().unwrap();
    write(&alone.zone("z").await.unwrap().0, [put("a", "1")]).await;
    assert!(cluster.join_at(&new_address()).await.unwrap().is_none());
    drop(alone);
    let member = cluster.join_through(&url).await;
    assert!(ZoneDatabase::take(&url).await.unwrap().is_none());
    let last = write(&lease(&member, "z").await.stores().0, [put("a", "2")]).await;
    member.close().await;
    let alone = ZoneDatabase::take(&url).await.unwrap().unwrap();
    let rows = alone.zone("z").await.unwrap().0;
    assert_eq!(write(&rows, [put("a", "3")]).await, Revision(last.0 + 1));
}

#[tokio::test]
async fn members_outlive_a_restart_but_not_lost_commits_or_a_newer_format() {
    let mut cluster = Cluster::start();
    let member = cluster.join().await;
    let before = lease(&member, "").await;
    cluster.server.kill();
    assert_ended(&before).await;
    assert!(!member.is_connected() && member.leader().is_none());
    let away = cluster.join_at(&new_address()).await.err().unwrap();
    assert_eq!(away.kind(), Kind::Unavailable);
    cluster.server.restart();
    let after = lease_soon(&member, "").await;
    assert!(after.term() > before.term());

    // The witness has the newer term, and none of its own commits is lost.
    let witness = cluster.join().await;
    write(&lease(&witness, "z").await.stores().0, [put("a", "1")]).await;
    write(&after.stores().0, [put("a", "1")]).await;
    eventually(async || witness.leader()).await;
    member.release("").await;
    eventually(async || witness.leader().is_none().then_some(())).await;
    cluster.server.psql(
        "boss",
        "UPDATE nexus_store_terms SET writes = 1 WHERE writes = 2",
    );
    cluster.server.psql("boss", DISCONNECT);
    for node in [member, witness] {
        assert_eq!(node.failed().await.kind(), Kind::Conflict);
        node.close().await;
        let again = cluster.join_at(&address_of(&node)).await.err().unwrap();
        assert_eq!(again.kind(), Kind::Conflict);
    }

    let new = cluster.join().await;
    cluster
        .server
        .psql("boss", "UPDATE nexus_store SET format = 2");
    cluster.server.psql("boss", DISCONNECT);
    assert_eq!(new.failed().await.kind(), Kind::Unsupported);
}

#[tokio::test]
async fn a_silent_holder_is_replaced_and_reconnects() {
    let cluster = Cluster::start();
    let relay = Relay::start(&cluster.server, Duration::ZERO).await;
    let (silent, other) = tokio::join!(cluster.join_through(&relay.uri), cluster.join());
    let old = lease(&silent, "").await;
    relay.drop_all_connections();
    lease_soon(&other, "").await;
    timeout(Duration::from_secs(60), assert_ended(&old))
        .await
        .unwrap();
    lease_soon(&silent, "z").await;
}

#[tokio::test]
async fn only_registered_nodes_reach_each_other() {
    let cluster = Cluster::start();
    let (a, b) = (cluster.join().await, cluster.join().await);
    let (address, mut incoming) = (address_of(&b), a.connections());
    for lane in [Lane::Clients, Lane::Members] {
        let mut sent = b.connect(a.id(), lane).await.unwrap();
        sent.write_u8(7).await.unwrap();
        let (named, mut received) = incoming.next().await.unwrap();
        assert_eq!((named, received.read_u8().await.unwrap()), (lane, 7));
    }
    assert_eq!(a.remove(b.id()).await.unwrap_err().kind(), Kind::Conflict);
    b.close().await;
    let gone = a.connect(b.id(), Lane::Members).await.err().unwrap();
    assert!(gone.fact("refused").is_some(), "{gone}");

    // A restarted node has the same id, and only its new key is accepted.
    let restarted = cluster.join_at(&address).await.unwrap().unwrap();
    a.connect(b.id(), Lane::Members).await.unwrap();
    assert!(b.connect(a.id(), Lane::Members).await.is_err());
    let unknown = b.connect(b.id(), Lane::Members).await.err().unwrap();
    assert!(unknown.fact("cause").unwrap().contains("not registered"));
    restarted.close().await;
    a.remove(b.id()).await.unwrap();
    assert_eq!(a.members().len(), 1);

    // This row stands for a live node with the same address on another machine.
    let twin = format!(
        "INSERT INTO nexus_store_nodes SELECT {}, '{address}', '', term FROM nexus_store_nodes",
        b.id().cast_signed()
    );
    cluster.server.psql("boss", &twin);
    let refused = cluster.join_at(&address).await.err().unwrap();
    assert!(
        refused.message().contains("same cluster address"),
        "{refused}"
    );

    a.close().await;
    assert!(incoming.next().await.is_none());
    cluster.server.psql(
        "boss",
        "UPDATE nexus_store_nodes SET seen = now() - interval '61 minutes'",
    );
    assert_eq!(cluster.join().await.members().len(), 1);
}
