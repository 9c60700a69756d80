//! Tests the SQL tables of many zones in one PostgreSQL database.

use futures::future::join_all;
use nexus_kernel::{Kind, Timestamp};
use nexus_testkit::postgres_server::PostgresServer;

use super::{LIMITS, cells, contract, edit, tagged, update};
use crate::{PostgresConfig, RecordDatabase, SqlRecordStore};

/// Starts a server on which the zones' roles need their passwords and a grant to connect.
fn start() -> PostgresServer {
    let server = PostgresServer::start();
    let rules =
        "host all boss,nexus,reader 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n";
    std::fs::write(server.psql("boss", "SHOW hba_file"), rules).unwrap();
    server.psql("boss", "ALTER SYSTEM SET fsync = off");
    server.psql("boss", "ALTER ROLE nexus CREATEROLE; REVOKE CONNECT ON DATABASE postgres FROM PUBLIC; SELECT pg_reload_conf()");
    server
}

/// Starts a server that asks for no passwords, which are slow to check without optimisation.
fn start_trusting() -> PostgresServer {
    let server = PostgresServer::start();
    server.psql("boss", "ALTER SYSTEM SET fsync = off");
    server.psql(
        "boss",
        "ALTER ROLE nexus CREATEROLE; SELECT pg_reload_conf()",
    );
    server
}

fn database(server: &PostgresServer) -> RecordDatabase {
    RecordDatabase::new(&server.uri("nexus")).unwrap()
}

async fn fill_root(server: &PostgresServer) {
    let root = SqlRecordStore::postgres(&PostgresConfig::new(server.uri("nexus"), None)).unwrap();
    edit(&root, [tagged(&["/secret"])]).await.unwrap();
}

#[tokio::test]
async fn a_zone_keeps_the_contract_and_sees_no_rows_or_names_of_others() {
    let server = start_trusting();
    fill_root(&server).await;
    server.psql("nexus", "ALTER DEFAULT PRIVILEGES GRANT USAGE ON SCHEMAS TO PUBLIC; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC");
    let database = database(&server);
    let [own, other] = ["own-1", "secret-1"].map(|id| database.zone(id));
    edit(&*other, [tagged(&["/secret", "/secret"])])
        .await
        .unwrap();
    contract(&*own).await;
    let name = server.psql(
        "boss",
        "ANALYZE; SELECT name FROM nexus_zones.zones WHERE id = 'secret-1'",
    );
    for sql in [
        &format!("select * from {name}.tags"),
        &format!("select query_to_xml('table {name}.nexus_tags', true, true, '')"),
        &format!("select set_config('role', '{name}', true)"),
        &format!("select set_config('session_authorization', '{name}', true)"),
        "select * from public.tags",
        "select * from nexus_zones.zones",
        "select stavalues1::text from pg_statistic",
    ] {
        let refused = own.query(sql, LIMITS).await.expect_err(sql).to_string();
        assert!(refused.contains("permission denied"), "{sql}: {refused}");
    }
    let look = async {
        let running = format!(
            "select 1 from pg_locks l, pg_class c where l.relation = c.oid and relnamespace = '{name}'::regnamespace"
        );
        while cells(&*own, &running).await.is_empty() {}
        for source in [
            "pg_stats",
            "pg_stat_activity",
            "pg_namespace",
            "pg_roles",
            "pg_class",
            "database_to_xml(true, true, '')",
        ] {
            let sql = format!("select t::text from {source} t where t::text like '%sec' || 'ret%'");
            assert_eq!(cells(&*own, &sql).await, [], "{source}");
        }
        database.erase("secret-1").await.unwrap();
    };
    let long = other.query("select pg_sleep(50), 'secret' from tags", LIMITS);
    assert_eq!(
        tokio::join!(look, long).1.unwrap_err().kind(),
        Kind::Unavailable
    );
}

#[tokio::test]
async fn a_new_leader_resumes_and_a_deposed_one_changes_nothing() {
    let server = start();
    let [old, new] = [0; 2].map(|_| database(&server).zone("z"));
    edit(&*old, [tagged(&["/a"])]).await.unwrap();
    let name = server.psql("boss", "SELECT name FROM nexus_zones.zones");
    let mark = old.claim().await.unwrap().mark;
    assert!(!new.claim().await.unwrap().is_ours);
    server.psql(
        "boss",
        &format!("UPDATE {name}.nexus_progress SET leased_until_ms = 1"),
    );
    let claim = new.claim().await.unwrap();
    assert!(claim.is_ours && claim.mark == mark && mark.is_some());
    let late = old
        .apply(mark, update(2, vec![Ok(tagged(&["/late"]))]))
        .await;
    assert_eq!(late.unwrap_err().kind(), Kind::Conflict);
    assert!(!old.claim().await.unwrap().is_ours);
    assert_eq!(cells(&*new, "select path from tags").await, ["/a".into()]);
    new.close().await;
    assert!(old.claim().await.unwrap().is_ours);

    server.psql("boss", &format!("DROP SCHEMA {name} CASCADE"));
    assert_eq!(old.claim().await.unwrap().mark, None);
    for _ in 0..2 {
        database(&server).erase("z").await.unwrap();
    }
    assert_eq!(old.claim().await.unwrap_err().kind(), Kind::NotFound);
    let left = format!(
        "SELECT to_regrole('{name}'), to_regnamespace('{name}'), count(*) FROM nexus_zones.zones"
    );
    assert_eq!(server.psql("boss", &left), "||0");
}

#[tokio::test]
async fn nodes_project_different_zones_at_once_and_exchange_them() {
    let server = start_trusting();
    let nodes = [0; 3].map(|_| database(&server));
    for node in &nodes {
        node.identify(update(1, vec![]).mark.zone);
    }
    let zones = join_all((0..6).map(async |number| {
        for moves in 0..3 {
            let zone = nodes[(number + moves) % 3].zone(&number.to_string());
            let path = format!("/{number}/{moves}");
            edit(&*zone, [tagged(&[&path])]).await.unwrap();
            assert_eq!(
                cells(&*zone, "select path from tags").await.len(),
                moves + 1
            );
            zone.close().await;
        }
        nodes[number % 3].erase(&number.to_string()).await.unwrap();
    }));
    tokio::join!(zones, Box::pin(fill_root(&server)));
}

#[tokio::test]
async fn many_zones_share_few_connections() {
    let server = start_trusting();
    server.psql("boss", "ALTER ROLE nexus CONNECTION LIMIT 14");
    let database = database(&server);
    let zones = join_all((0..20).map(async |number| {
        let (zone, path) = (database.zone(&number.to_string()), format!("/{number}"));
        edit(&*zone, [tagged(&[&path])]).await.unwrap();
        assert_eq!(cells(&*zone, "select path from tags").await, [path.into()]);
        zone
    }));
    let _open = zones.await;
    let few = "SELECT count(*) <= 12 FROM pg_stat_activity WHERE application_name = 'nexus'";
    assert_eq!(server.psql("boss", few), "t");
}

#[tokio::test]
async fn another_cluster_and_a_role_without_privileges_are_refused() {
    let server = PostgresServer::start();
    let refused = async |database: &RecordDatabase, words| {
        let zone = database.zone("z");
        for error in [
            zone.check().await.unwrap_err(),
            zone.claim().await.unwrap_err(),
        ] {
            assert!(error.message().contains(words), "{error}");
        }
    };
    let database = database(&server);
    refused(&database, "CREATEROLE").await;
    database.erase("z").await.unwrap();
    server.psql("boss", "ALTER ROLE nexus CREATEROLE");
    fill_root(&server).await;
    database.identify(Timestamp(1));
    refused(&database, "another cluster").await;
    database.identify(update(1, vec![]).mark.zone);
    server.psql("nexus", "GRANT SELECT ON files TO PUBLIC");
    refused(&database, "FROM PUBLIC").await;
    server.psql("nexus", "REVOKE SELECT ON files FROM PUBLIC");
    let holder = database.zone("z");
    holder.claim().await.unwrap();
    refused(
        &RecordDatabase::new(&server.uri("reader")).unwrap(),
        "another cluster",
    )
    .await;
    server.psql("boss", "UPDATE nexus_zones.format SET format = 2");
    refused(&database, "newer version").await;
    // Renewing a lease does not read the registry.
    assert!(holder.claim().await.unwrap().is_ours);
}

#[tokio::test]
async fn a_registry_of_format_1_is_used() {
    const NAME: &str = "nexus_zone_0123456789abcdef0123456789abcdef";
    let server = start();
    server.psql("nexus", include_str!("../migrations/registry-1.sql"));
    server.psql(
        "nexus",
        &format!("INSERT INTO nexus_zones.zones VALUES ('team-1', '{NAME}', 'sample')"),
    );
    let zone = database(&server).zone("team-1");
    edit(&*zone, [tagged(&["/a"])]).await.unwrap();
    assert_eq!(
        cells(&*zone, "select current_user::text from tags").await,
        [NAME.into()]
    );
}
