//! Tests for clusters and databases that keep their file contents in a bucket.

use nexus_test_s3::Server;
use nexus_testkit::postgres_server::PostgresServer;
use nexus_tests::http::file;
use nexus_tests::{Cluster, Home, Polling, Random, WAIT_MAX, run, sh};
use tokio::runtime::Runtime;

use super::{ask, patiently, read, write};
use crate::buckets::{CREDENTIALS, uri};

mod rollback;

struct S3 {
    server: Server,
    runtime: Runtime,
}

impl S3 {
    fn start() -> Self {
        let runtime = Runtime::new().unwrap();
        let server = runtime.block_on(Server::start());
        Self { server, runtime }
    }

    fn url(&self, prefix: &str) -> String {
        uri(self.server.address, prefix)
    }

    fn keys(&self, prefix: &str) -> Vec<String> {
        let mut keys = self.runtime.block_on(self.server.backend.keys());
        keys.retain(|key| key.starts_with(prefix));
        keys
    }

    #[track_caller]
    fn wait_for_blobs(&self, prefix: &str, count: usize) {
        let (polling, is_blob) = (Polling::by_request(), |key: &String| {
            key.contains("/blobs/")
        });
        while self.keys(prefix).into_iter().filter(is_blob).count() != count {
            assert!(polling.pause(), "{:?}", self.keys(""));
        }
    }
}

fn settings(store: &str) -> Vec<(&str, &str)> {
    [&CREDENTIALS[..], &[("NEXUS_OBJECT_STORE", store)]].concat()
}

fn on_database<'a>(database: &'a str, store: &'a str) -> Vec<(&'a str, &'a str)> {
    [settings(store), vec![("NEXUS_METASTORE", database)]].concat()
}

/// Returns a text that is stored as one blob.
fn text(word: &str) -> String {
    word.repeat(20_000 / word.len())
}

#[track_caller]
fn assert_refused(home: &Home, settings: &[(&str, &str)], reason: &str) {
    let said = home.launch(settings).wait_for_last_words(WAIT_MAX);
    assert!(said.contains(reason), "{said}");
}

#[test]
fn a_cluster_moves_to_a_bucket_one_member_at_a_time() {
    let (s3, mut cluster) = (S3::start(), Cluster::of(1));
    let (old, large) = (text("old"), Random::new(1).content(3 << 20));
    write(&cluster, 0, "/old", old.as_bytes());
    cluster.join(0);
    cluster.join(0);
    let (store, cli) = (s3.url("p"), cluster.cli_at_any());
    let leader = cluster.leader(0);
    patiently(&cli, "zone create team");
    cli.ok(["write", "/zone:team/old", &old]);
    for node in [1, 2, 0].map(|step| (leader + step) % 3) {
        assert!(cluster.take(node).terminate().success());
        cluster.start_with(node, &settings(&store));
        cluster.wait_until_up_to_date(node, node);
        assert!(read(&cluster, node, "/old") == old.as_bytes());
        assert!(cli.ok(["cat", "/zone:team/old"]) == old);
    }
    s3.wait_for_blobs("p/zones/", 1);
    patiently(&cli, "zone destroy team --confirm team");
    s3.wait_for_blobs("p/", 1);
    write(&cluster, 0, "/new", text("OnlyInTheBucket").as_bytes());
    for node in 0..3 {
        let search = "grep -rls OnlyInTheBucket . || true";
        assert_eq!(sh(&cluster.home(node).data(), search), "");
    }
    assert!(!patiently(&cli, "--json erase --yes /new").contains("scheduled backups"));
    s3.wait_for_blobs("p/", 1);

    write(&cluster, 0, "/large", &large);
    let lost = cluster.leader(0);
    cluster.take(lost).kill();
    let (others, polling) = ([1, 2].map(|step| (lost + step) % 3), Polling::by_request());
    for node in others.into_iter().cycle() {
        let answer = ask(&cluster.http(node), "GET", &file("/large"), b"").ok();
        assert!(answer.body == large);
        let metrics = cluster.http(node).get("/metrics").ok().text();
        let is_zero = |name| metrics.contains(&format!("\nnexus_disk_{name}_bytes 0"));
        if answer.header("x-nexus-cluster") == "follower" && !is_zero("cache") {
            assert!(!is_zero("size"), "{metrics}");
            break;
        }
        assert!(polling.pause(), "no follower serves the read");
    }
    // A follower without the setting forwards its reads.
    cluster.start(lost);
    assert!(read(&cluster, lost, "/large") == large);
    patiently(&cli, "verify");
}

/// Restarts the only member with a wrong secret for the bucket, and lets `add` start a second member.
fn assert_hands_over(mut cluster: Cluster, store: &str, add: impl FnOnce(&mut Cluster)) {
    write(&cluster, 0, "/a", text("before").as_bytes());
    patiently(&cluster.cli(0), "zones create team");
    cluster.take(0).kill();
    cluster.start_with(
        0,
        &[settings(store), vec![("AWS_SECRET_ACCESS_KEY", "outdated")]].concat(),
    );
    let (http, words) = (
        cluster.http(0),
        format!("{}: The node cannot read", cluster.address(0)),
    );
    crate::doctor::wait_for_risk(&cluster.cli(0), "bucket", &words);
    Polling::by_request().until("it serves while no other can", || {
        http.get("/ready").status == 200
    });

    add(&mut cluster);
    Polling::by_request().until("it is not ready", || {
        http.get("/ready").text().contains("bucket")
    });
    for path in ["/a", "/zone:team/a"] {
        Polling::by_process().until("the other member leads", || {
            cluster
                .cli(1)
                .run(["write", path, &text("after")])
                .status
                .success()
        });
    }
    crate::doctor::wait_for_risk(&cluster.cli(1), "bucket", &words);
}

#[test]
fn a_member_without_the_bucket_hands_over_its_zones() {
    let (s3, mut cluster) = (S3::start(), Cluster::of(1));
    let store = s3.url("p");
    cluster.take(0).kill();
    cluster.start_with(0, &settings(&store));
    assert_hands_over(cluster, &store, |cluster| {
        join(cluster, &settings(&store));
    });
}

/// Starts a new Raft member with these settings.
fn join(cluster: &mut Cluster, settings: &[(&str, &str)]) {
    let (token, new) = (
        run(&mut cluster.command(0, &["invite"])),
        cluster.add(Home::new()),
    );
    run(&mut cluster.command(new, &["join", "--address", &cluster.address(new), &token]));
    cluster.start_with(new, settings);
}

#[test]
fn a_member_that_cannot_write_stands_aside_only_while_another_can() {
    let (s3, mut cluster) = (S3::start(), Cluster::of(1));
    let store = s3.url("p");
    let [first, second] = ["first", "second"]
        .map(|token| [settings(&store), vec![("AWS_SESSION_TOKEN", token)]].concat());
    cluster.take(0).kill();
    cluster.start_with(0, &first);
    write(&cluster, 0, "/a", text("before").as_bytes());
    join(&mut cluster, &second);
    let (read_only, http) = (&s3.server.backend.read_only_tokens, cluster.http(0));
    let writes = |node: usize| {
        let put = cluster.http(node).request("PUT", &file("/b"));
        put.body(text("after"))
            .try_send()
            .is_ok_and(|it| it.status < 300)
    };

    *read_only.lock() = vec!["first", "second"];
    Polling::by_process().until("both members have tested a write", || {
        assert!(!writes(0));
        let problems = http.request("GET", "/api/v2/problems").try_send();
        problems.is_ok_and(|it| it.text().matches("The node cannot write").count() == 2)
    });
    for node in 0..2 {
        let log = cluster.process(node).log();
        assert!(!log.contains("hands its zones"), "{log}");
    }

    *read_only.lock() = vec!["first"];
    Polling::by_process().until("it is not ready", || {
        http.get("/ready").text().contains("bucket")
    });
    Polling::by_process().until("the other member leads", || writes(1));

    read_only.lock().clear();
    Polling::by_process().until("it is ready again", || http.get("/ready").status == 200);
}

#[test]
fn a_member_without_the_bucket_hands_over_its_zones_on_a_database() {
    let (s3, server) = (S3::start(), PostgresServer::start());
    let store = s3.url("p");
    let cluster = Cluster::on_database_with(&server.uri("nexus"), 1, &settings(&store));
    assert_hands_over(cluster, &store, |cluster| {
        let new = cluster.add(Home::new());
        cluster.start_with(new, &settings(&store));
    });
}

#[test]
fn a_member_rereads_contents_from_its_disk() {
    let (s3, mut cluster) = (S3::start(), Cluster::of(1));
    let (store, content) = (s3.url("p"), Random::new(2).content(4 << 20));
    cluster.take(0).kill();
    let little_memory = vec![("NEXUS_MEMORY_CONTENT", "1MiB")];
    let settings = [settings(&store), little_memory].concat();
    cluster.start_with(0, &settings);
    write(&cluster, 0, "/a", &content);
    // Verification reads every blob, even those that are in memory.
    patiently(&cluster.cli(0), "verify");
    let cache = cluster.home(0).data().join("shared-bucket-cache");
    cluster.take(0).kill();
    let copy = cache.read_dir().unwrap().next().unwrap().unwrap().path();
    cluster.start_with(0, &settings);
    assert!(!copy.exists());

    patiently(&cluster.cli(0), "verify");
    drop(s3);
    assert!(read(&cluster, 0, "/a") == content);
    let metrics = cluster.http(0).get("/metrics").ok().text();
    let (_, hits) = metrics
        .split_once("\nnexus_disk_cache_hits_total ")
        .unwrap();
    assert!(!hits.starts_with('0'), "{metrics}");
}

#[test]
fn zones_in_a_bucket_are_backed_up_restored_and_destroyed() {
    let (s3, mut cluster) = (S3::start(), Cluster::of(1));
    let (store, cli, content) = (s3.url("p"), cluster.cli(0), text("team"));
    cluster.take(0).kill();
    cluster.start_with(0, &settings(&store));
    patiently(&cli, "zone create team");
    cli.ok(["write", "/zone:team/a", &content]);
    assert!(
        !cli.ok(["--json", "backup", "status"])
            .contains("every_seconds")
    );
    cli.ok("backup ./saved --check".split(' '));
    cli.ok(["write", "/zone:team/a", &text("later")]);
    cli.ok("zone restore team --replace --from ./saved".split(' '));
    s3.wait_for_blobs("p/zones/", 1);

    cluster.take(0).kill();
    assert_refused(cluster.home(0), &[], "contents are in a bucket");
    assert_refused(cluster.home(0), &settings(&s3.url("q")), "another bucket");
    assert_refused(&Home::new(), &settings(&store), "contents of a cluster");
    sh(cluster.home(0).data().as_path(), "mv objects ../elsewhere");
    assert_refused(cluster.home(0), &settings(&store), "object_store_from");
    sh(cluster.home(0).data().as_path(), "mv ../elsewhere objects");
    let second = cluster.add(Home::new());
    let mut init = cluster.command(second, &["init", "--address", &cluster.address(second)]);
    run(init.envs(settings(&store)));
    assert_refused(cluster.home(second), &settings(&store), "another cluster");

    cluster.start_with(0, &settings(&store));
    assert!(patiently(&cli, "cat /zone:team/a") == content);
    cli.ok("zone destroy team --confirm team".split(' '));
    assert_eq!(s3.keys("p/zones/"), [""; 0]);
}

#[test]
fn a_lost_cluster_is_restored_from_its_bucket_with_its_modes() {
    let (s3, mut cluster) = (S3::start(), Cluster::of(1));
    let (old, new, content) = (s3.url("p"), s3.url("q"), text("team"));
    cluster.take(0).kill();
    cluster.start_with(0, &settings(&old));
    let cli = cluster.cli(0);
    patiently(&cli, "zone create team");
    cli.ok(["write", "/zone:team/a", &content]);
    patiently(&cli, "zone consistency team async");
    patiently(&cli, "backup");
    cluster.take(0).kill();

    let first = cluster.add(Home::new());
    let restore = |store: &str| {
        let mut command = std::process::Command::new(nexus_tests::binary("nexus-node"));
        command.env_clear().envs(settings(store));
        command.args(["restore", &old, "--set", "cluster.required=true", "--data"]);
        command.arg(cluster.home(first).data());
        command
    };
    let refusal = String::from_utf8(restore(&old).output().unwrap().stderr).unwrap();
    assert!(refusal.contains("unused bucket prefix"), "{refusal}");
    run(&mut restore(&new));
    let mut init = cluster.command(first, &["init", "--address", &cluster.address(first)]);
    run(init.envs(settings(&new)));
    cluster.start_with(first, &settings(&new));
    let cli = cluster.cli(first);
    assert!(patiently(&cli, "cat /zone:team/a") == content);
    let status = patiently(&cli, "--json zone status team");
    assert!(status.contains(r#""mode":"async""#), "{status}");
}

#[test]
fn a_database_moves_to_a_bucket_and_is_restored_into_another() {
    let (s3, server, home) = (S3::start(), PostgresServer::start(), Home::new());
    let (database, store, content) = (server.uri("nexus"), s3.url("p"), text("old"));
    let before = on_database(&database, "postgresql:");
    let node = home.start_with(&before);
    node.cli().ok("zone create team".split(' '));
    for path in ["/a", "/zone:team/a"] {
        node.cli().ok(["write", path, &content]);
    }
    assert!(node.stop().success());

    let node = home.start_with(&on_database(&database, &store));
    let (cli, key, polling) = (node.cli(), node.key().to_owned(), Polling::by_process());
    cli.ok(["write", "/b", &text("new")]);
    cli.ok("backup ./saved".split(' '));
    cli.ok("zone restore team --replace --from ./saved".split(' '));
    while server.psql("boss", "SELECT count(*) FROM nexus_store_blobs") != "0" {
        assert!(polling.pause(), "{}", node.process().log());
    }
    cli.ok(["verify"]);
    let format = "SELECT count(*) FROM nexus_store_rows \
         WHERE key = 'vformat' AND get_byte(value, 1) = 10";
    assert_eq!(server.psql("boss", format), "2");
    assert!(node.stop().success());
    assert_refused(&home, &before, "contents are in a bucket");

    let (server, home) = (PostgresServer::start(), Home::new());
    let (database, other) = (server.uri("nexus"), s3.url("q"));
    assert_refused(
        &Home::new(),
        &on_database(&database, &store),
        "another cluster",
    );
    let (after, saved) = (on_database(&database, &other), cli.folder().join("saved"));
    let mut restore = std::process::Command::new(nexus_tests::binary("nexus-node"));
    restore
        .env_clear()
        .envs(after.clone())
        .current_dir(home.folder());
    run(restore
        .arg("--data")
        .arg(home.data())
        .arg("restore")
        .arg(saved));
    home.knows_admin_key(&key);
    let node = home.start_with(&after);
    assert!(node.cli().ok(["cat", "/zone:team/a"]) == content);
    node.cli().ok(["verify"]);
}

#[test]
fn a_closed_zone_moves_to_a_new_bucket_without_a_request() {
    let (s3, mut cluster) = (S3::start(), Cluster::of(1));
    cluster.take(0).kill();
    cluster.start_with(0, &super::zones::QUICKLY_IDLE);
    patiently(&cluster.cli(0), "zone create team");
    let closings = || {
        cluster
            .process(0)
            .log()
            .matches("closed an idle zone")
            .count()
    };
    ask(
        &cluster.http(0),
        "PUT",
        &format!("/zone:team{}", file("/f")),
        text("old").as_bytes(),
    )
    .ok();
    Polling::by_process().until("the zone is closed", || closings() > 0);
    cluster.take(0).kill();
    cluster.start_with(0, &settings(&s3.url("p")));
    let has_moved = |line: &str| line.find("all contents of the zone are in the bucket");
    cluster
        .process(0)
        .wait_for_line("the move", nexus_tests::WAIT_MAX, has_moved);
}

#[test]
fn an_async_zone_keeps_its_contents_in_a_bucket_across_a_failover() {
    let (s3, mut cluster) = (S3::start(), Cluster::of(3));
    let (store, cli) = (s3.url("p"), cluster.cli_at_any());
    for node in 0..3 {
        assert!(cluster.take(node).terminate().success());
        cluster.start_with(node, &settings(&store));
    }
    let key = patiently(&cli, "zone create team");
    cluster.move_zone("team", &[0, 1, 2]);
    patiently(&cli, "zones consistency team async");
    let [old, new] = [0, 1].map(|node| cluster.http(node).with_key(key.trim()));
    ask(&old, "PUT", &file("/a"), text("kept").as_bytes()).ok();
    patiently(&cli, "zones wait /zone:team");
    cluster.take(1).kill();
    cluster.take(2).kill();
    // This write is lost or, on a busy machine, refused.
    drop(old.request("PUT", &file("/a")).body("lost").try_send());
    cluster.take(0).kill();
    cluster.start_with(1, &settings(&store));
    cluster.start_with(2, &settings(&store));
    ask(&new, "PUT", &file("/b"), text("new").as_bytes()).ok();
    cluster.start_with(0, &settings(&store));
    cluster.move_zone("team", &[0, 1, 2]);
    patiently(&cli, "--zone team gc");
    for (path, word) in [("/a", "kept"), ("/b", "new")] {
        assert!(ask(&old, "GET", &file(path), b"").text() == text(word));
    }
    s3.wait_for_blobs("p/zones/", 2);
    patiently(&cli, "--zone team verify");
}

#[test]
fn a_cluster_backs_up_by_itself_and_collection_spares_the_backup() {
    let (s3, mut cluster) = (S3::start(), Cluster::of(1));
    let (store, cli) = (s3.url("p"), cluster.cli_at_any());
    patiently(&cli, "zones create team");
    cli.ok(["write", "/zone:team/a", &text("kept")]);
    cluster.take(0).kill();
    let schedule = vec![("NEXUS_BACKUP_EVERY", "1s"), ("NEXUS_BACKUP_KEEP", "1000")];
    cluster.start_with(0, &[settings(&store), schedule].concat());
    let mut last = serde_json::Value::Null;
    Polling::by_process().until("there is a complete backup", || {
        let status = cli.run(["--json", "backup", "status"]).stdout;
        last = serde_json::from_slice::<serde_json::Value>(&status).unwrap_or_default()["last"]
            .clone();
        last["problems"].as_array().is_some_and(Vec::is_empty)
    });
    cluster.take(0).kill();
    cluster.start_with(0, &settings(&store));
    patiently(&cli, "zones destroy team --confirm team");
    patiently(
        &cli,
        &format!("zones restore team --replace --backup {}", last["id"]),
    );
    assert!(cli.ok(["cat", "/zone:team/a"]) == text("kept"));
    assert!(patiently(&cli, "--json --zone team erase --yes /a").contains("scheduled backups"));
}
