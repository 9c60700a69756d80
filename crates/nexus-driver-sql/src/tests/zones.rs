//! Runs the kernel's store contract suites on a real PostgreSQL server, and tests nodes that take
//! over the database from one another.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Weak};

use nexus_kernel::{Kind, Metastore, ObjectStore};
use nexus_testkit::metastore::support::{bytes, put, txn, write};
use nexus_testkit::object_store::{IF_ABSENT, body, key};
use nexus_testkit::postgres_server::PostgresServer;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::members::Cluster;
use crate::{DatabaseMember, ZoneDatabase};

/// Each test has its own database, because a database handle stops working when the runtime that
/// opened it ends.
type Shared = Mutex<Weak<(DatabaseMember, Cluster)>>;

async fn take(server: &PostgresServer) -> Option<ZoneDatabase> {
    ZoneDatabase::take(&server.uri("nexus")).await.unwrap()
}

/// Returns the stores of a lease. [`ZoneDatabase::zone`] returns stores of the same types.
async fn new_zone(
    shared: &Shared,
) -> (Arc<dyn Metastore>, Arc<dyn ObjectStore>, impl Send + use<>) {
    static ZONES: AtomicU32 = AtomicU32::new(0);
    let mut shared = shared.lock().await;
    let running = match shared.upgrade() {
        Some(running) => running,
        None => {
            let cluster = Cluster::start();
            Arc::new((cluster.join().await, cluster))
        }
    };
    *shared = Arc::downgrade(&running);
    let name = ZONES.fetch_add(1, Ordering::Relaxed).to_string();
    let (rows, blobs) = running.0.lease(&name).await.unwrap().unwrap().stores();
    (rows, blobs, running)
}

mod metastore {
    nexus_testkit::metastore_contract!(in_one_test {
        static SHARED: super::Shared = super::Shared::const_new(std::sync::Weak::new());
        let (rows, _, server) = super::new_zone(&SHARED).await;
        (rows, server)
    });
}

mod objects {
    use super::*;

    async fn new() -> (Arc<dyn ObjectStore>, impl Send) {
        static SHARED: Shared = Shared::const_new(Weak::new());
        let (_, blobs, server) = Box::pin(new_zone(&SHARED)).await;
        (blobs, server)
    }

    nexus_testkit::object_store_contract!(in_one_test new().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_has_lost_its_session_changes_and_confirms_nothing() {
    let server = PostgresServer::start();
    let first = take(&server).await.unwrap();
    let (rows, blobs) = first.zone("z").await.unwrap();
    let revision = write(&rows, [put("a", "1")]).await;
    blobs.put(&key("b"), body("kept"), IF_ABSENT).await.unwrap();
    assert!(take(&server).await.is_none());

    server.psql(
        "boss",
        "SELECT pg_terminate_backend(pid, 30000) FROM pg_locks WHERE locktype = 'advisory'",
    );
    let second = take(&server).await.unwrap();
    first.confirm_since(Instant::now()).await.unwrap_err();
    assert_eq!(
        rows.commit(txn([], [put("a", "late")]))
            .await
            .unwrap_err()
            .kind(),
        Kind::Unavailable
    );
    blobs.delete(&key("b")).await.unwrap_err();
    first.lost().cancelled().await;

    let (rows, blobs) = second.zone("z").await.unwrap();
    assert_eq!(bytes(&rows, "a").await.unwrap(), "1");
    assert_eq!(write(&rows, [put("a", "2")]).await, revision.next());
    blobs.head(&key("b")).await.unwrap();
    second.zone("z").await.unwrap();
    rows.commit(txn([], [put("a", "of stores that were superseded")]))
        .await
        .unwrap_err();
    second.erase("z").await.unwrap();
    let left = "SELECT zone FROM nexus_store_rows UNION SELECT zone FROM nexus_store_blobs UNION SELECT zone FROM nexus_store_zones";
    assert_eq!(server.psql("boss", left), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_role_without_rights_and_newer_tables_are_refused() {
    let server = PostgresServer::start();
    let refusal = async |role| {
        ZoneDatabase::take(&server.uri(role))
            .await
            .err()
            .unwrap()
            .kind()
    };
    assert_eq!(refusal("reader").await, Kind::PermissionDenied);
    server.psql(
        "boss",
        "SELECT pg_terminate_backend(pid, 30000) FROM pg_locks WHERE locktype = 'advisory'",
    );
    server.psql("nexus", "CREATE TABLE nexus_store AS SELECT 2 AS format");
    assert_eq!(refusal("nexus").await, Kind::Unsupported);
}
