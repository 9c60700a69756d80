//! Tests for zones in async mode.

use nexus_tests::http::{Answer, file};
use nexus_tests::{Cli, Cluster, Polling, Process, WAIT_MAX};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::placement::appending_during;
use super::{ask, patiently, read, signal, write};
use crate::buckets::{CREDENTIALS, S3};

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
    let put = |path| http.write(path, "penguin ".repeat(3000)).json()["revision"].as_u64();
    let revisions = [put("/lost.txt")?, put("/kept.txt")?];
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
    let hits = own.ok(["search", "penguin walrus"]);
    assert!(
        hits.contains("kept.txt") && !hits.contains("penguin penguin"),
        "{hits}"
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

#[test]
fn a_stored_loss_fails_only_the_waits_that_it_may_concern() {
    let home = crate::crash::sample("async-zone-with-loss");
    let node = home.start();
    let cli = node.cli();
    assert_eq!(patiently(&cli, "cat /zone:team/kept.txt"), "kept");
    assert_eq!(patiently(&cli, "cat /zone:team/later.txt"), "later");
    let status = patiently(&cli, "zones status team");
    assert!(
        status.contains("is async") && status.contains("revisions 9 to 10"),
        "{status}"
    );
    for (line, reason) in [
        ("cat /zone:team/kept.txt --at 9", "was lost"),
        ("zones wait /zone:team --since 8", "may have lost"),
        ("zones wait /zone:team --since 10", "was lost"),
        ("zones wait /zone:team --since 999999", "not reached"),
    ] {
        let refusal = cli.fails(line.split(' '));
        assert!(refusal.contains(reason), "{line}: {refusal}");
    }
    // This is an error or a warning, depending on the age of the sample.
    let said = cli.run(["zones", "wait", "/zone:team"]).stderr;
    assert!(String::from_utf8_lossy(&said).contains("may have lost"));
    for line in [
        "zones wait /zone:team --revision 8",
        "zones wait /zone:team --since 4113",
        "zones mount team /team",
        "write /new.txt new",
        "mv /new.txt /team/",
        "verify --zone team",
    ] {
        patiently(&cli, line);
    }
}

/// Returns a cluster in which the zone at `/team` needs member 1 for a quorum, and the root zone does not.
fn with_two_copies(environment: &[(&str, &str)]) -> Cluster {
    let environment = [environment, &[("NEXUS_CLUSTER_REPLICAS", "2")]].concat();
    let cluster = Cluster::of_with(3, &environment);
    patiently(&cluster.cli(0), "zones create team --at /team");
    cluster.move_zone("team", &[0, 1]);
    let mut transfer = cluster.command(0, &["transfer", &cluster.address(0)]);
    Polling::by_process().until("the transfer", || {
        transfer.output().unwrap().status.success()
    });
    cluster
}

#[test]
fn a_move_into_an_async_zone_keeps_its_source_until_a_quorum_has_the_copy() {
    let s3 = S3::start();
    s3.store("m/theirs", "text");
    let cluster = with_two_copies(&[
        (
            "NEXUS_MOUNTABLE",
            &format!("s3://,http://{}", s3.server.address),
        ),
        ("NEXUS_MASTER_KEY", "env:MASTER"),
        ("MASTER", &"k".repeat(32)),
    ]);
    let secret = CREDENTIALS
        .map(|(name, value)| format!("{name}={value}\n"))
        .concat();
    let store = format!("{}&credentials=ours", s3.uri("m"));
    let (cli, http) = (cluster.cli(0), cluster.http(0));
    patiently(&cli, "zones consistency team async");
    cli.ok_with_input(
        "--zone team credentials set ours".split(' '),
        secret.as_bytes(),
    );
    patiently(&cli, &format!("--zone team stores attach {store} /store"));
    patiently(&cli, "write -p /tree/file text");
    // The first move between zones asks every member for its version.
    write(&cluster, 0, "/early", b"");
    patiently(&cli, "mv /early /team/");
    write(&cluster, 0, "/file", b"text");
    let is_there = |path| ask(&http, "GET", &file(path), b"").status == 200;
    let cases: [(&str, &str, &dyn Fn() -> bool); 3] = [
        ("mv /file /team/file", "/team/file", &|| is_there("/file")),
        ("mv /tree /team/tree", "/team/tree/file", &|| {
            is_there("/tree/file")
        }),
        ("mv /team/store/theirs /team/ours", "/team/ours", &|| {
            s3.keys().iter().any(|key| key == "m/theirs")
        }),
    ];
    for (number, (line, copy, has_source)) in cases.into_iter().enumerate() {
        cluster.move_zone("team", &[0, 1]);
        Polling::by_process().until("two copies", || {
            status(&cluster, 0)["copies"].as_array().unwrap().len() == 2
        });
        // A leader's first new file takes a quorum.
        write(&cluster, 0, &format!("/team/first-{number}"), b"");
        signal(cluster.process(1), Signal::STOP);
        let moving = Process::start(&mut cli.command(line.split(' ')));
        // A copy from another zone appears without a quorum, unless the leader's lease ends first.
        Polling::by_process().until("the copy", || {
            line.contains("/store/") || http.get(&file(copy)).status != 404
        });
        let polling = Polling::by_process();
        let is_kept = (0..6).all(|_| polling.pause() && has_source());
        signal(cluster.process(1), Signal::CONT);
        assert!(is_kept, "{line}");
        if !moving.wait_for_end(WAIT_MAX).success() && has_source() {
            cluster.move_zone("team", &[0, 1]);
            patiently(&cli, line);
        }
        assert!(
            read(&cluster, 0, copy) == b"text" && !has_source(),
            "{line}"
        );
    }
}

#[test]
fn a_zone_stays_unchanged_while_a_member_may_lack_async_mode() {
    let mut cluster = Cluster::of(3);
    let cli = cluster.cli(0);
    patiently(&cli, "zones create team");
    cluster.move_zone("team", &[0, 1, 2]);
    cluster.take(2).kill();
    let revision = || {
        let answer = patiently(&cli, "zones wait /zone:team --level local --json");
        serde_json::from_str::<Value>(&answer).unwrap()["revision"]
            .as_u64()
            .unwrap()
    };
    // Raising the format would take a revision at each attempt.
    Polling::by_process().until("a refusal that changes nothing", || {
        let before = revision();
        let refusal = cli.fails("zones consistency team async".split(' '));
        refusal.contains("has not confirmed") && revision() == before
    });
}
