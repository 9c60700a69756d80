//! Tests the rate limits of API keys, and the cache store in which nodes share their request
//! counts.

use std::time::Instant;

use nexus_testkit::redis_server::RedisServer;
use nexus_tests::{Home, Node, Polling};
use serde_json::json;

/// Returns the value of a metric from `/metrics`.
fn figure(node: &Node<'_>, name: &str) -> f64 {
    let text = node.http().get("/metrics").ok().text();
    let value = text
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    let value = value.unwrap_or_else(|| panic!("there is no {name} in {text}"));
    value.parse().expect("a number")
}

/// If the shared cache store stops and restarts during requests, the responses do not change, and
/// the metrics report the outage.
#[test]
fn no_answer_changes_when_the_cache_store_dies() {
    let server = RedisServer::start(&[]);
    let (port, address) = (server.port(), server.uri());
    let settings = [
        ("NEXUS_CACHE_STORE", &*address),
        ("NEXUS_REQUESTS_PER_SECOND", "1000000"),
        ("NEXUS_REQUESTS_BURST", "1000000"),
    ];
    let home = Home::new();
    let node = home.start_with(&settings);
    let work = |from: u32| {
        for i in from..from + 20 {
            node.http().write(&format!("/{i}"), i.to_string()).ok();
            assert_eq!(
                node.http().read(&format!("/{i}")).ok().text(),
                i.to_string()
            );
        }
    };
    let connected = || figure(&node, "nexus_cache_store_connected");
    work(0);
    Polling::by_request().until("it counts there", || {
        work(0);
        // Health checks account for a few answers.
        figure(&node, "nexus_cache_store_answered_total") > 10.0
    });
    drop(server);
    work(20);
    Polling::by_request().until("its death is noticed", || connected() < 1.0);
    crate::doctor::wait_for_risk(&node.cli(), "cache", "does not answer");
    let away = || figure(&node, "nexus_cache_store_away_total");
    let (began, before) = (Instant::now(), away());
    Polling::by_request().until("what was not counted there is told", || {
        work(40);
        // A health check makes five calls, at most every ten seconds.
        away() - before > 5.0 * (1.0 + (began.elapsed().as_secs_f64() / 10.0).ceil())
    });
    let _server = RedisServer::start_at(port, &[]).expect("the port is free");
    Polling::by_request().until("it is found again", || connected() > 0.0);
    work(60);
    let listed = node.http().get("/api/v2/list?path=/").ok().json();
    assert_eq!(listed["entries"].as_array().expect("a list").len(), 80);
}

/// An administrator limits one key, and others ask as they like; the limit outlives the node.
#[test]
fn one_key_is_limited_and_others_are_not() {
    let home = Home::new();
    let node = home.start();
    let made = node
        .cli()
        .ok(["keys", "create", "eager", "--rights", "read-only"]);
    let eager = made.trim().to_owned();
    let limited = node
        .cli()
        .ok(["keys", "limit", &eager, "--per-second", "1", "--burst", "2"]);
    assert!(limited.contains("1/s, 2 at once"), "{limited}");
    node.kill();

    let node = home.start();
    let ask = || node.http().with_key(&eager).get("/api/v2/whoami");
    let refused = (0..100).map(|_| ask()).find(|answer| answer.status == 429);
    let refused = refused.expect("a burst is 2 requests");
    assert_eq!(refused.header("retry-after"), "1");
    assert_eq!(refused.json()["error"]["kind"], json!("limit_exceeded"));
    let message = node.cli_with(&eager).fails(["ls", "/"]);
    assert!(message.contains("exceeded its rate limit"), "{message}");

    node.cli().ok(["keys", "limit", &eager, "--usual"]);
    for _ in 0..100 {
        ask().ok();
    }
}

/// A command of many requests waits for the rate of its key.
#[test]
fn a_limited_key_copies_a_tree() {
    let home = Home::new();
    let node = home.start_with(&[
        ("NEXUS_REQUESTS_PER_SECOND", "20"),
        ("NEXUS_REQUESTS_BURST", "1"),
    ]);
    let cli = node.cli();
    std::fs::create_dir(cli.folder().join("in")).unwrap();
    for i in 0..10 {
        std::fs::write(cli.folder().join(format!("in/{i}")), "text").unwrap();
    }
    cli.ok(["cp", "-r", "in", "nx:/tree"]);
    cli.ok(["cp", "-r", "nx:/tree", "out"]);
    assert_eq!(cli.folder().join("out").read_dir().unwrap().count(), 10);
}

#[test]
fn requests_are_counted_in_a_sqlite_cache_store() {
    let home = Home::new();
    let store = format!("sqlite:{}/cache", home.folder().display());
    let node = home.start_with(&[
        ("NEXUS_CACHE_STORE", &store),
        ("NEXUS_REQUESTS_PER_SECOND", "1000000"),
        ("NEXUS_REQUESTS_BURST", "1000000"),
    ]);
    Polling::by_request().until("it counts there", || {
        node.http().write("/a", "text").ok();
        // Health checks account for a few answers.
        figure(&node, "nexus_cache_store_answered_total") > 10.0
    });
}
