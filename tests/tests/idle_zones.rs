//! Tests that an open zone costs no threads while it is idle.

use nexus_tests::{Home, Polling, Random};
use serde_json::json;

#[test]
fn the_stores_of_idle_zones_have_no_threads_and_work_again() {
    let home = Home::new();
    let node = home.start();
    let key = node
        .http()
        .post("/api/v2/zones", &json!({ "name": "other" }))
        .ok()
        .json();
    let other = node
        .http()
        .with_key(key["secret"].as_str().expect("a zone has a first key"));
    let write = |path, seed| {
        for zone in [&node.http(), &other] {
            zone.write(path, Random::new(seed).content(100_000)).ok();
        }
    };
    write("/before", 1);
    Polling::by_process().until("the threads of the stores have ended", || {
        let threads = std::fs::read_dir(format!("/proc/{}/task", node.process().id()));
        threads.expect("the node runs").flatten().all(|thread| {
            let name = std::fs::read_to_string(thread.path().join("comm")).unwrap_or_default();
            !["redb", "sqlx", "journal", "checkpoin"]
                .iter()
                .any(|store| name.contains(store))
        })
    });
    write("/after", 2);
    let paths = node.cli().ok(["sql", "select path from files"]);
    assert!(
        paths.contains("/before") && paths.contains("/after"),
        "{paths}"
    );
}
