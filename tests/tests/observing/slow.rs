//! Tests the warnings that a node logs for slow operations.

use nexus_tests::{Home, Node, WAIT_MAX};
use serde_json::{Value, json};

/// Sends a write that takes more than a millisecond on any machine.
fn write_much(node: &Node<'_>) {
    let request = node.http().request("PUT", "/api/v2/files/large");
    request
        .header("x-request-id", "the-write")
        .body(vec![7; 8 << 20])
        .send()
        .ok();
}

#[test]
fn a_slow_request_is_one_warning_and_one_that_waits_on_purpose_is_none() {
    let home = Home::new();
    let node = home.start_with(&[("NEXUS_LOG_SLOW", "1ms")]);
    let http = node.http();
    let lock = |wait_ms: u64| json!({"resource": "/a", "ttl_ms": 60_000, "wait_ms": wait_ms});
    http.write("/a", "text").ok();
    let other = http.with_key(&super::writer(&node.cli()));
    other.post("/api/v2/locks", &lock(0)).ok();
    let waiting = |method, target| http.request(method, target).header("x-request-id", "waits");
    waiting("GET", "/api/v2/events?wait=20ms").send().ok();
    assert_eq!(
        waiting("POST", "/api/v2/locks")
            .json(&lock(20))
            .send()
            .status,
        409
    );
    write_much(&node);

    let of_write = |line: &str| {
        line.contains("the-write")
            .then(|| line.parse::<Value>().unwrap())
    };
    let line = node
        .process()
        .wait_for_line("what is slow", WAIT_MAX, of_write);
    for (name, value) in [
        ("level", "WARN"),
        ("message", "slow operation"),
        ("door", "rest"),
        ("operation", "PUT /api/v2/files/{*path}"),
        ("actor", "user:admin"),
        ("request_id", "the-write"),
        ("outcome", "ok"),
    ] {
        assert_eq!(line[name], value, "{line}");
    }
    assert!(line["millis"].as_u64() >= Some(1), "{line}");
    let log = node.process().log();
    assert!(!log.contains("\"waits\""), "{log}");
}

#[test]
fn with_0_none_is_slow() {
    let home = Home::new();
    let node = home.start_with(&[("NEXUS_LOG_SLOW", "0")]);
    write_much(&node);
    node.process().ask_to_end();
    let stopped = |line: &str| line.contains("\"stopped\"").then_some(());
    node.process()
        .wait_for_line("that it stopped", WAIT_MAX, stopped);
    assert!(!node.process().log().contains("slow operation"));
}
