//! Tests that a retried request is applied exactly once in a cluster, even if the first response
//! was lost.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use nexus_client::{Client, WriteOptions};
use nexus_tests::{Cluster, Polling, run, widened};
use serde_json::json;

use super::{Stop, ask, read, strike};

/// Appends consecutive numbers to a file until `stop` is set, and returns how many were appended.
/// Each append is a single client call that must succeed.
fn keep_appending(
    url: &str,
    key: &str,
    path: &str,
    count: &AtomicUsize,
    stop: &AtomicBool,
) -> usize {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let (client, mut number) = (Client::connect(url, key).await.unwrap(), 0);
        while !stop.load(Ordering::Relaxed) {
            let line = format!("{number}\n").into();
            client
                .append(path, line, WriteOptions::default())
                .await
                .unwrap();
            number += 1;
            count.fetch_add(1, Ordering::Relaxed);
        }
        number
    })
}

#[test]
fn no_append_is_lost_or_made_twice_while_nodes_come_and_go() {
    let mut cluster = Cluster::of(3);
    let (url, key, http) = (cluster.url(), cluster.key().to_owned(), cluster.http(0));
    let (count, stop, paths) = (
        AtomicUsize::new(0),
        AtomicBool::new(false),
        ["/a", "/b", "/c", "/d"],
    );
    let goes_on = || {
        let (before, polling) = (count.load(Ordering::Relaxed), Polling::by_request());
        while count.load(Ordering::Relaxed) < before + 20 {
            assert!(polling.pause(), "no appends are acknowledged");
            ask(&http, "GET", "/health", b"");
        }
    };
    let appended = std::thread::scope(|scope| {
        let (url, key, count, stop) = (&url, &key, &count, Stop(&stop));
        let flag = stop.0;
        let writers =
            paths.map(|path| scope.spawn(move || keep_appending(url, key, path, count, flag)));
        // Not all at once: on a busy machine they may be away for longer than a client waits.
        for round in (0..widened(5)).filter(|round| round % 5 != 2) {
            goes_on();
            strike(&mut cluster, round);
        }
        goes_on();
        drop(stop);
        writers.map(|writer| writer.join().unwrap())
    });
    for (path, count) in paths.into_iter().zip(appended) {
        let all: String = (0..count).map(|number| format!("{number}\n")).collect();
        assert_eq!(String::from_utf8(read(&cluster, 0, path)).unwrap(), all);
    }
}

#[test]
fn an_idempotency_key_is_known_to_the_next_leader() {
    let cluster = Cluster::of(2);
    let send = |line: &str, key, body: &str| loop {
        let (method, target) = line.split_once(' ').unwrap();
        let request = cluster.http(0).request(method, target);
        match request.header("Idempotency-Key", key).body(body).try_send() {
            Ok(answer) if answer.status != 503 => break answer,
            _ => drop(ask(&cluster.http(0), "GET", "/health", b"")),
        }
    };
    let append = |line| send("POST /api/v2/files/log", "run-7/1", line);
    let first = append("line\n").ok().json();
    run(&mut cluster.command(0, &["transfer", &cluster.address(1 - cluster.leader(0))]));
    assert_eq!(append("line\n").ok().json(), first);
    assert!(
        append("other\n")
            .text()
            .contains("used for another request")
    );
    assert_eq!(read(&cluster, 0, "/log"), b"line\n");
    let mkdir = |path| {
        send(
            "POST /api/v2/mkdir",
            "run-7/2",
            &json!({"path": path}).to_string(),
        )
        .status
    };
    assert_eq!(["/d", "/d", "/e"].map(mkdir), [200, 200, 400]);
}
