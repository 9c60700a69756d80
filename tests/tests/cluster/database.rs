//! Tests for failover between nodes that share their zones in a PostgreSQL database.

use nexus_testkit::postgres_server::PostgresServer;
use nexus_tests::{Cli, Home, Http, Process, Random, WAIT_MAX};
use rustix::process::Signal;

use super::signal;

fn url_of(node: &Process) -> String {
    node.wait_for_line("where it listens", WAIT_MAX, |line| {
        Some(
            line.split_once("listening on ")?
                .1
                .split(' ')
                .next()?
                .to_owned(),
        )
    })
}

#[test]
fn a_node_that_stands_by_takes_over_all_zones() {
    let (mut server, content) = (PostgresServer::start(), Random::new(5).content(3 << 20));
    let (address, homes) = (server.uri("nexus"), [0; 4].map(|_| Home::new()));
    let settings = [
        ("NEXUS_METASTORE", &*address),
        ("NEXUS_OBJECT_STORE", "postgresql:"),
    ];
    let standby = |home: &Home| {
        let node = home.launch(&settings);
        node.wait_for_line("that it waits", WAIT_MAX, |line| line.find("standing by"));
        node
    };
    let half = homes[0]
        .launch(&settings[..1])
        .wait_for_last_words(WAIT_MAX);
    assert!(half.contains("object_store"), "{half}");

    let first = homes[0].start_with(&settings);
    let key = first.key().to_owned();
    let http = |node: &Process| Http::new(url_of(node).trim_start_matches("http://"), &key);
    first.http().write("/large", content.clone()).ok();
    first.cli().ok("zone create other".split(' '));
    first.cli().ok("write /zone:other/f text".split(' '));
    assert!(standby(&homes[1]).terminate().success());
    let second = standby(&homes[1]);
    first.kill();
    assert!(http(&second).read("/large").ok().body == content);
    let without_settings = homes[0].launch(&[]).wait_for_last_words(WAIT_MAX);
    assert!(
        without_settings.contains("PostgreSQL"),
        "{without_settings}"
    );

    // One that stands still loses its turn, and wakes up to answer nothing from before.
    let third = standby(&homes[2]);
    signal(&second, Signal::STOP);
    http(&third).write("/large", "new").ok();
    signal(&second, Signal::CONT);
    let late = http(&second)
        .request("GET", "/api/v2/files/large")
        .try_send();
    assert!(late.ok().is_none_or(|answer| answer.status == 503));
    assert!(!second.wait_for_end(WAIT_MAX).success());

    server.kill();
    assert!(!third.wait_for_end(WAIT_MAX).success());
    let fourth = standby(&homes[3]);
    server.restart();
    let cli = Cli::new(&url_of(&fourth), &key);
    assert_eq!(cli.ok(["cat", "/large"]), "new");
    assert_eq!(cli.ok(["cat", "/zone:other/f"]), "text");
    cli.ok(["verify"]);
    cli.ok("zone destroy other --confirm other".split(' '));
    assert_eq!(
        server.psql("boss", "SELECT count(*) FROM nexus_store_zones"),
        "1"
    );
}

#[test]
fn a_database_of_format_1_is_served() {
    let (server, home) = (PostgresServer::start(), Home::new());
    server.psql("nexus", include_str!("../../samples/database-format-1.sql"));
    let address = server.uri("nexus");
    let settings = [
        ("NEXUS_METASTORE", &*address),
        ("NEXUS_OBJECT_STORE", "postgresql:"),
    ];
    let node = home.launch(&settings);
    let cli = Cli::new(
        &url_of(&node),
        "sk-d82d2ff5cab3-33b0b24e3637f5262e643bd3eb6536ab0aeb973b3e1a66a82fc70f30995c6e1e",
    );
    assert_eq!(cli.ok(["cat", "/small.txt"]), "small");
    assert_eq!(cli.ok(["cat", "/zone:team/blob.txt"]), "this is a blob");
    cli.ok("write /new.txt text".split(' '));
}
