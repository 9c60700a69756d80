//! Tests for zones in async mode.

use nexus_tests::http::{Answer, file};
use nexus_tests::{Cli, Cluster, Polling};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::placement::appending_during;
use super::{ask, patiently, signal};

fn status(cluster: &Cluster, node: usize) -> Value {
    ask(&cluster.http(node), "GET", "/api/v2/sites?zone=team", b"")
        .ok()
        .json()
}

/// Makes member 0 acknowledge two writes while the others are dead, and returns their revisions. On a
/// busy machine its lease may end first.
fn write_alone(cluster: &mut Cluster, key: &str, own: &Cli) -> Option<[u64; 2]> {
    cluster.move_zone("team", &[0, 1, 2]);
    let http = cluster.http(0).with_key(key);
    // A leader's first new file reserves inode numbers, which takes a quorum.
    ask(
        &http,
        "PUT",
        &file(&format!("/first-{}", cluster.process(1).id())),
        b"",
    )
    .ok();
    patiently(own, "write /kept.txt walrus");
    patiently(own, "search walrus");
    patiently(own, "zones wait / --level all");
    cluster.take(1).kill();
    cluster.take(2).kill();
    let write = |path| http.write(path, "penguin ".repeat(3000)).json()["revision"].as_u64();
    let revisions = [write("/lost.txt")?, write("/kept.txt")?];
    // These bring the SQL tables and the search index up to the lost writes, if the lease lasts.
    drop(own.run(["sql", "select count(*) from operations"]));
    drop(own.run(["search", "penguin"]));
    Some(revisions)
}

#[test]
fn a_failover_of_an_async_zone_reports_what_it_lost() {
    let mut cluster = Cluster::of(3);
    let admin = cluster.cli_at_any();
    let key = patiently(&admin, "zone create team").trim().to_owned();
    let own = Cli::new(&format!("http://{}", cluster.doors(0)), &key);
    cluster.move_zone("team", &[1, 0, 2]);
    appending_during(&cluster, 2, &key, || {
        for mode in ["async", "strong", "async"] {
            patiently(&admin, &format!("zones consistency team {mode}"));
            assert_eq!(status(&cluster, 0)["mode"], mode);
        }
        cluster.move_zone("team", &[0, 1, 2]);
    });
    assert_eq!(status(&cluster, 0)["lost"], json!([]));

    let polling = Polling::by_process();
    let [first, last] = loop {
        let written = write_alone(&mut cluster, &key, &own);
        if written.is_some() {
            signal(cluster.process(0), Signal::STOP);
        }
        cluster.start(1);
        cluster.start(2);
        match written {
            Some(revisions) => break revisions,
            None => drop(ask(
                &cluster.http(0).with_key(&key),
                "DELETE",
                &file("/lost.txt"),
                b"",
            )),
        }
        assert!(polling.pause(), "{}", cluster.process(0).log());
    };
    let lost = status(&cluster, 1)["lost"][0].clone();
    assert_eq!(
        (&lost["first"], &lost["last"]),
        (&json!(first), &Value::Null),
        "{lost}"
    );
    let get = |node, target: &str| ask(&cluster.http(node).with_key(&key), "GET", target, b"");
    assert_refused(get, last);

    signal(cluster.process(0), Signal::CONT);
    assert_eq!(get(0, &file("/kept.txt")).text(), "walrus");
    Polling::by_process().until("the former leader's report", || {
        status(&cluster, 1)["lost"][0]["last"].is_u64()
    });
    assert_eq!(status(&cluster, 1)["lost"][0]["last"], last);
    cluster.move_zone("team", &[0, 1, 2]);
    assert_eq!(get(0, &file("/lost.txt")).status, 404);
    assert!(
        !own.ok(["sql", "select path from files"])
            .contains("lost.txt")
    );
    Polling::by_process().until("the search index", || {
        patiently(&own, "search walrus").contains("kept.txt")
    });
    assert!(
        !String::from_utf8_lossy(&own.run(["search", "penguin"]).stdout)
            .contains("penguin penguin")
    );
    patiently(&own, "verify");
    Polling::by_process().until("equal replicas", || {
        cluster
            .command(0, &["check"])
            .output()
            .unwrap()
            .status
            .success()
    });
}

/// Checks that the new leader and its follower refuse every use of the lost revision `last`.
fn assert_refused(get: impl Fn(usize, &str) -> Answer, last: u64) {
    for target in [
        "events?after=",
        "files/kept.txt?at=",
        "files/kept.txt?at=%3E%3D",
        "sites/wait?path=/&revision=",
    ] {
        for node in [1, 2] {
            let refusal = get(node, &format!("/api/v2/{target}{last}")).text();
            assert!(refusal.contains("was lost"), "{target}: {refusal}");
        }
    }
}
