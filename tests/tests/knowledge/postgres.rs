//! Tests for search with its texts and vectors in PostgreSQL.

use nexus_testkit::postgres_server::PostgresServer;
use nexus_tests::{Cli, Cluster, Home, Polling};

use super::models::serve;
use super::{answer, each, found, write};
use crate::sharing::ok;

fn settings<'a>(endpoint: &'a str, records: &'a str) -> Vec<(&'a str, &'a str)> {
    vec![
        ("NEXUS_SEARCH_EMBEDDER", endpoint),
        ("NEXUS_SEARCH_MODEL", "m"),
        ("NEXUS_SEARCH_KEY", "env:KEY"),
        ("KEY", "sesame"),
        ("NEXUS_RECORD_STORE", records),
    ]
}

fn write_pets(cli: &Cli) {
    write(cli, "/a", "a cat");
    write(cli, "/b", "a dog");
    assert_eq!(found(cli, "bobcat"), ["/a"]);
}

#[test]
fn a_zone_that_moves_is_searched_without_embedding_it_again() {
    let ((url, endpoint), server) = (serve(), PostgresServer::start_with_pgvector());
    server.psql(
        "boss",
        "CREATE EXTENSION vector; ALTER ROLE nexus CREATEROLE",
    );
    let database = server.uri("nexus");
    let mut settings = settings(&url, &database);
    settings.push(("NEXUS_RECORD_ZONES", "all"));
    let cluster = Cluster::on_database_with(&database, 2, &settings);
    let key = ok(&cluster.cli(0), "zone create team");
    let cli = Cli::new(&format!("http://{}", cluster.doors(0)), &key);
    cluster.move_zone("team", &[0]);
    write_pets(&cli);

    endpoint.lock().unwrap().asked.clear();
    cluster.move_zone("team", &[1]);
    let said = answer(&cli, "search bobcat --wait");
    assert_eq!(each(&said["hits"], "path"), ["/a"]);
    assert!(said["missing"][0].is_null(), "{said}");
    assert_eq!(found(&cli, "dog --by words"), ["/b"]);
    assert_eq!(endpoint.lock().unwrap().asked, ["dimension", "bobcat"]);
    let left = cluster.home(0).data().join("zones");
    Polling::by_request().until("the former leader removes its index", || {
        left.read_dir().unwrap().next().is_none()
    });
}

#[test]
fn vectors_move_from_sqlite_into_a_database_without_pgvector_and_are_erased_there() {
    let ((url, endpoint), server, home) = (serve(), PostgresServer::start(), Home::new());
    let node = home.start_with(&settings(&url, "sqlite:"));
    write_pets(&node.cli());
    node.stop();

    endpoint.lock().unwrap().asked.clear();
    let node = home.start_with(&settings(&url, &server.uri("nexus")));
    let (cli, file) = (node.cli(), home.data().join("search.sqlite"));
    Polling::by_request().until("the file is deleted", || !file.exists());
    assert_eq!(found(&cli, "bobcat"), ["/a"]);
    assert_eq!(endpoint.lock().unwrap().asked, ["dimension", "bobcat"]);
    let status = answer(&cli, "search status").to_string();
    assert!(status.contains("CREATE EXTENSION vector"), "{status}");

    assert!(ok(&cli, "erase /a --yes").contains("vectors of search"));
    let table = server.psql(
        "nexus",
        "SELECT tablename FROM pg_tables WHERE tablename LIKE '%passages'",
    );
    assert_eq!(
        server.psql("nexus", &format!("SELECT count(*) FROM {table}")),
        "1"
    );
}
