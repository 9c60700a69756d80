//! Tests the derived store on PostgreSQL, with and without pgvector.

use std::time::{Duration, Instant};

use futures::future::join_all;
use nexus_kernel::{Kind, Timestamp};
use nexus_store_api::{NearestQuery, RecordStore};
use nexus_testkit::derived_store::{MODEL, assert_empty, contract, embedded, found, query};
use nexus_testkit::postgres_server::PostgresServer;

use super::until;
use crate::tests::{LIMITS, edit};
use crate::{PostgresConfig, RecordDatabase, SqlRecordStore};

/// The zone whose tables [`edit`] fills.
const ZONE: Timestamp = Timestamp(-7);
const TABLES: &str =
    "SELECT schemaname || '.' || tablename FROM pg_tables WHERE tablename LIKE 'nexus_search%'";

fn root(server: &PostgresServer, role: &str) -> SqlRecordStore {
    let config = PostgresConfig::new(server.uri(role), Some(server.uri("reader")));
    SqlRecordStore::postgres(&config).unwrap()
}

async fn assert_unreadable(server: &PostgresServer, records: &dyn RecordStore) {
    edit(records, []).await.unwrap();
    for table in server.psql("boss", TABLES).split('\n') {
        let refused = records
            .query(&format!("select * from {table}"), LIMITS)
            .await;
        assert!(
            refused
                .unwrap_err()
                .to_string()
                .contains("permission denied")
        );
    }
}

#[tokio::test]
async fn without_pgvector_the_contract_holds_and_the_tables_are_private() {
    let mut server = PostgresServer::start();
    server.psql(
        "nexus",
        "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC, reader",
    );
    let records = root(&server, "nexus");
    let store = records.derived(ZONE).unwrap();
    assert_empty(&*store).await;
    assert_eq!(server.psql("boss", TABLES), "");
    assert!(
        store
            .limitation()
            .await
            .unwrap()
            .contains("CREATE EXTENSION vector")
    );
    contract(&*store).await;
    assert_unreadable(&server, &records).await;

    let tables = server.psql("boss", TABLES).replace('\n', ",");
    server.psql("nexus", &format!("DROP TABLE {tables}"));
    store
        .put_vectors(MODEL, vec![embedded(0, 1)])
        .await
        .unwrap();
    let foreign = records.derived(Timestamp(1)).unwrap();
    assert_empty(&*foreign).await;
    assert_eq!(
        foreign.put("a", "b", vec![]).await.unwrap_err().kind(),
        Kind::Conflict
    );

    server.kill();
    let began = Instant::now();
    for failed in join_all((0..100).map(|_| store.get("a", "b"))).await {
        assert_eq!(failed.unwrap_err().kind(), Kind::Unavailable);
    }
    assert!(began.elapsed() < Duration::from_secs(20));
    server.restart();
    until(async || matches!(store.get("content-0", MODEL).await, Ok(Some(_)))).await;
}

#[tokio::test]
async fn zones_are_separate_and_are_indexed_once_pgvector_is_there() {
    let server = PostgresServer::start_with_pgvector();
    server.psql("boss", "ALTER ROLE nexus CREATEROLE");
    let [node, peer] = [(); 2].map(|()| RecordDatabase::new(&server.uri("nexus")).unwrap());
    let [store, same, other] =
        [node.zone("a"), peer.zone("a"), node.zone("b")].map(|zone| zone.derived(ZONE).unwrap());
    assert_empty(&*same).await;
    store
        .put_vectors(MODEL, vec![embedded(0, 300)])
        .await
        .unwrap();
    assert_empty(&*other).await;
    assert_eq!(found(&*same, query(0, 99)).await.len(), 99);
    assert!(store.limitation().await.is_some());
    assert_unreadable(&server, &*node.zone("a")).await;

    // A node whose role may create the extension does so.
    let privileged = root(&server, "boss").derived(ZONE).unwrap();
    privileged
        .put_vectors(MODEL, vec![embedded(0, 1)])
        .await
        .unwrap();
    until(async || store.limitation().await.is_none()).await;
    until(async || {
        let approximate = NearestQuery {
            is_exact: false,
            ..query(0, 1)
        };
        assert_eq!(found(&*store, approximate).await[0].0, 0);
        let used =
            "SELECT 1 FROM pg_stat_user_indexes WHERE indexrelname LIKE '%hnsw%' AND idx_scan > 0";
        server.psql("boss", used) == "1"
    })
    .await;
    store.erase(vec!["content-0".into()]).await.unwrap();
    contract(&*store).await;

    peer.erase("a").await.unwrap();
    assert_empty(&*store).await;
    assert_eq!(
        store.put("a", "b", vec![]).await.unwrap_err().kind(),
        Kind::NotFound
    );
    assert!(!server.psql("boss", TABLES).contains("nexus_zone_"));
}
