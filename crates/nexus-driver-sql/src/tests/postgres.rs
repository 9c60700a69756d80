use nexus_kernel::Kind;
use nexus_store_api::{Cell, QueryLimits, RecordStore};
use nexus_testkit::postgres_server::PostgresServer;

use super::{LIMITS, assert_fenced, cells, contract, edit, tagged};
use crate::{PostgresConfig, SqlRecordStore};

fn store(server: &PostgresServer, writer: &str, reader: &str) -> SqlRecordStore {
    SqlRecordStore::postgres(&PostgresConfig::new(
        server.uri(writer),
        Some(server.uri(reader)),
    ))
    .unwrap()
}

#[tokio::test]
async fn postgres_keeps_the_contract() {
    let server = PostgresServer::start();
    server.psql(
        "boss",
        "alter database postgres set timezone = 'Asia/Tokyo'",
    );
    server.psql(
        "boss",
        "drop schema public; create schema public authorization nexus",
    );
    contract(&store(&server, "nexus", "reader")).await;
    assert_eq!(
        server.psql("reader", "select created from files"),
        "2026-01-31 21:00:00.12+09"
    );
}

#[tokio::test]
async fn a_database_that_cannot_hold_every_name_is_refused() {
    let server = PostgresServer::start();
    server.psql(
        "boss",
        "create database postgres1 owner nexus encoding 'LATIN1' template template0",
    );
    let store =
        SqlRecordStore::postgres(&PostgresConfig::new(server.uri("nexus") + "1", None)).unwrap();
    assert_eq!(store.claim().await.unwrap_err().kind(), Kind::Unsupported);
}

/// One node writes at a time; one whose lease has run out writes nothing, whatever it believes.
#[tokio::test(flavor = "multi_thread")]
async fn one_node_projects_at_a_time() {
    let server = PostgresServer::start();
    let [mut first, mut second] = [0; 2].map(|_| store(&server, "nexus", "reader"));
    let (one, other) = tokio::try_join!(first.claim(), second.claim()).unwrap();
    assert_ne!(one.is_ours, other.is_ours);
    if other.is_ours {
        std::mem::swap(&mut first, &mut second);
    }
    assert_fenced(&second).await;
    server.psql("boss", "update nexus_progress set leased_until_ms = 1");
    assert!(second.claim().await.unwrap().is_ours);
    assert_fenced(&first).await;
    assert!(!first.claim().await.unwrap().is_ours);
    second.close().await;
    assert!(first.claim().await.unwrap().is_ours);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_wrong_with_the_database_is_told() {
    let mut server = PostgresServer::start();
    let refused = async |store: SqlRecordStore, kind, words| {
        for error in [store.check().await, edit(&store, []).await].map(Result::unwrap_err) {
            assert!(
                error.kind() == kind && error.message().contains(words),
                "{error:?}"
            );
        }
    };
    refused(
        store(&server, "reader", "reader"),
        Kind::PermissionDenied,
        "cannot create or write",
    )
    .await;
    refused(
        store(&server, "nobody", "reader"),
        Kind::PermissionDenied,
        "password",
    )
    .await;
    server.psql(
        "boss",
        "alter role nexus set default_transaction_read_only = on",
    );
    refused(
        store(&server, "nexus", "reader"),
        Kind::PermissionDenied,
        "read-only",
    )
    .await;
    server.psql("boss", "alter role nexus reset all");

    let good = store(&server, "nexus", "reader");
    edit(&good, [tagged(&["/a"])]).await.unwrap();
    for mighty in ["nexus", "boss"] {
        let asked = store(&server, "nexus", mighty)
            .query("select 1", LIMITS)
            .await;
        assert_eq!(asked.unwrap_err().kind(), Kind::PermissionDenied);
    }
    server.psql("boss", "update nexus_progress set schema_version = 99");
    refused(
        store(&server, "nexus", "reader"),
        Kind::Unsupported,
        "newer",
    )
    .await;
    server.kill();
    assert_eq!(good.claim().await.unwrap_err().kind(), Kind::Unavailable);
}

/// A question that nobody waits for any more ends on the server.
#[tokio::test]
async fn a_dropped_question_ends_on_the_server() {
    let server = PostgresServer::start();
    let store = store(&server, "nexus", "reader");
    let until_running = async |count| {
        let sql = "select count(*) from pg_stat_activity where wait_event = 'PgSleep'";
        let seen = async { while cells(&store, sql).await != [Cell::Integer(count)] {} };
        tokio::time::timeout(LIMITS.time, seen).await.unwrap();
    };
    let patient = QueryLimits {
        time: LIMITS.time * 60,
        ..LIMITS
    };
    // More than the pool has connections.
    for _ in 0..12 {
        tokio::select! {
            answer = store.query("select pg_sleep(3600)", patient) => panic!("{answer:?}"),
            () = until_running(1) => {}
        }
        until_running(0).await;
    }
}

#[tokio::test]
async fn what_is_no_select_is_not_called_wrong_syntax() {
    let server = PostgresServer::start();
    let store = store(&server, "nexus", "reader");
    for sql in ["explain select 1", "show timezone"] {
        let refused = store.query(sql, LIMITS).await.unwrap_err().to_string();
        assert!(
            refused.contains("psql") && !refused.contains("syntax"),
            "{refused}"
        );
    }
}

#[test]
fn a_search_path_in_the_url_is_refused_instead_of_ignored() {
    let open = |query: &str| {
        let url = format!("postgresql://nexus@localhost/nexus?{query}");
        SqlRecordStore::postgres(&PostgresConfig::new(url, None)).map(drop)
    };
    for query in ["search_path=team", "sslmode=disable&search_path=team"] {
        let refused = open(query).unwrap_err();
        assert_eq!(refused.kind(), Kind::InvalidArgument);
        assert!(refused.message().contains("ALTER ROLE"), "{refused}");
    }
}
