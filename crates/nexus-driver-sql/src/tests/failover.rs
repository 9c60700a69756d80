//! Tests failover to a database that lacks commits. An earlier copy of the database stands in for a
//! replica that is behind.

use std::path::Path;

use futures::future::join_all;
use nexus_kernel::{Kind, Result};
use nexus_testkit::metastore::support::{put, write};
use nexus_testkit::postgres_server::PostgresServer;

use crate::ZoneDatabase;

/// Acquires the database, and makes `commits` concurrent commits.
async fn serve(address: &str, file: &Path, commits: usize) -> Result<ZoneDatabase> {
    let database = loop {
        // The server may not have noticed yet that the previous node has gone.
        if let Some(database) = ZoneDatabase::take_checked(address, file).await? {
            break database;
        }
    };
    let (rows, _) = database.zone("z").await?;
    join_all((0..commits).map(|_| write(&rows, [put("a", "1")]))).await;
    Ok(database)
}

async fn assert_refused(address: &str, file: &Path) {
    let error = ZoneDatabase::take_checked(address, file)
        .await
        .err()
        .unwrap();
    assert_eq!(error.kind(), Kind::Conflict, "{error}");
    assert_eq!(error.fact("file"), file.to_str());
}

async fn stop(database: ZoneDatabase) {
    let lost = database.lost();
    drop(database);
    lost.cancelled().await;
}

#[tokio::test]
async fn a_database_that_lacks_acknowledged_commits_is_refused() {
    let (server, folder) = (PostgresServer::start(), tempfile::tempdir().unwrap());
    let [active, standby, new] = ["a", "b", "c"].map(|name| folder.path().join(name));
    let (primary, replica) = (server.uri("nexus"), server.uri("nexus") + "2");
    stop(serve(&primary, &active, 1).await.unwrap()).await;
    server.psql("boss", "CREATE DATABASE postgres2 TEMPLATE postgres");
    let database = serve(&primary, &active, 1).await.unwrap();
    for file in [&standby, &active] {
        assert!(
            ZoneDatabase::take_checked(&primary, file)
                .await
                .unwrap()
                .is_none()
        );
    }
    stop(database).await;
    assert_refused(&replica, &active).await;
    assert_refused(&replica, &standby).await;

    // The commits of a node that saw nothing do not hide the loss.
    let database = serve(&replica, &new, 5).await.unwrap();
    assert_refused(&replica, &active).await;
    stop(database).await;

    // The operator returns to the complete database, or accepts the loss.
    stop(serve(&primary, &standby, 5).await.unwrap()).await;
    std::fs::remove_file(&active).unwrap();
    serve(&replica, &active, 1).await.unwrap();

    // Only the last group of commits is missing.
    server.psql("boss", "UPDATE nexus_store_terms SET writes = writes - 1");
    assert_refused(&primary, &standby).await;
}

#[tokio::test]
async fn a_position_of_format_1_is_read_and_a_damaged_one_is_reported() {
    const SAMPLE: &str = "nexus database position, format 1\n\
        5f0c1c0e-6f0b-4a57-9d53-0d6c7a1b2e34 00000000000000000007\n";
    let (server, folder) = (PostgresServer::start(), tempfile::tempdir().unwrap());
    let (address, file) = (server.uri("nexus"), folder.path().join("position"));
    std::fs::write(&file, SAMPLE).unwrap();
    assert_refused(&address, &file).await;
    assert_eq!(server.psql("boss", "SELECT to_regclass('nexus_store')"), "");
    std::fs::write(&file, &SAMPLE[..80]).unwrap();
    let error = serve(&address, &file, 0).await.err().unwrap();
    assert_eq!(error.kind(), Kind::Corrupt);
}
