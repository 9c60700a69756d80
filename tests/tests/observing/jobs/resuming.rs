//! Tests that jobs resume from their checkpoints after a kill, a move and a failover.

use nexus_test_s3::{ACCESS_KEY, SECRET};
use nexus_testkit::postgres_server::PostgresServer;
use nexus_tests::{Cli, Cluster, Home, Polling, Process, Random, WAIT_MAX};
use serde_json::Value;

use super::{Bucket, id, lines, listed};
use crate::buckets::{CREDENTIALS, uri};

#[track_caller]
fn job(cli: &Cli, command: &str) -> Value {
    lines(cli, command).remove(0)
}

/// Waits until a job has ended or is paused, even while its zone has no leader.
#[track_caller]
fn reaches(cli: &Cli, id: &str, state: &str) -> Value {
    let polling = Polling::by_process();
    loop {
        let shown = cli.run(["--json", "jobs", "show", id, "--wait"]);
        if let Ok(job) = serde_json::from_slice::<Value>(&shown.stdout)
            && job["id"] == id
        {
            assert_eq!(job["state"], state, "{job}");
            return job;
        }
        assert!(polling.pause(), "{shown:?}");
    }
}

/// Returns a scan of `/data` that is paused between the directories `b` and `c`. Both `a` and `c` have
/// gained a file since, so the scan counts seven names if it resumes, and eight if it starts again.
fn half_scanned(bucket: &Bucket, cli: &Cli) -> String {
    let start = || job(cli, "jobs start sync-store /data");
    let scan = id(&bucket.holding_only("data%2Fb%2F", start));
    cli.ok(["jobs", "pause", &scan]);
    bucket.open();
    reaches(cli, &scan, "paused");
    for key in ["data/a/late", "data/c/late"] {
        bucket
            .runtime
            .block_on(bucket.server.backend.seed(key, "x".into()));
    }
    scan
}

#[track_caller]
fn assert_resumed(cli: &Cli, scan: &str) {
    let ended = reaches(cli, scan, "succeeded");
    assert_eq!(ended["progress"]["names"], 7, "{ended}");
    assert_ne!(ended["resumed"], 0, "{ended}");
}

/// Backs up a new zone `acme` and changes it. Returns the command that restores it, and the name
/// of its only blob.
fn backed_up(bucket: &Bucket, cli: &Cli) -> (String, String) {
    cli.ok(["zone", "create", "acme"]);
    // The small files are in the rows, which an import stores before it reads the large file.
    for (seed, size) in [(1, 3_000), (2, 3_000), (3, 20_000)] {
        let path = format!("/zone:acme/{seed}");
        cli.ok_with_input(["write", &path], &Random::new(seed).content(size));
    }
    let offsite = uri(bucket.address, "offsite");
    cli.ok(["backup", &offsite]);
    let stat = lines(cli, "stat /zone:acme/3").remove(0);
    let blob = stat["etag"]
        .as_str()
        .expect("a file has an etag")
        .to_owned();
    cli.ok(["write", "/zone:acme/3", "changed"]);
    let restore = format!("zone restore acme --replace --background --from {offsite}");
    (restore, blob)
}

#[track_caller]
fn assert_restored(cli: &Cli, import: &str) {
    let ended = reaches(cli, import, "succeeded");
    assert!(
        ended["task"] == "import" && ended["zone"] == "acme",
        "{ended}"
    );
    Polling::by_process().until("the restored zone to be served", || {
        cli.run(["cat", "/zone:acme/3"]).stdout == Random::new(3).content(20_000)
    });
}

/// The staged stores of an import count as a zone.
fn wait_for_zones_on_disk(home: &Home, count: usize) {
    Polling::by_system_call().until("the staged stores to be created or erased", || {
        home.data()
            .join("zones")
            .read_dir()
            .is_ok_and(|all| all.count() == count)
    });
}

#[test]
fn a_killed_scan_resumes_and_its_checkpoints_are_not_in_the_log() {
    let (bucket, home) = (Bucket::start(), Home::new());
    let node = bucket.mounted_in(&home);
    let (cli, log) = (node.cli(), lines(&node.cli(), "log"));
    let scan = half_scanned(&bucket, &cli);
    assert_eq!(lines(&cli, "log"), log);
    bucket.holding(|| cli.ok(["jobs", "resume", &scan]));
    node.kill();
    bucket.open();
    assert_resumed(&home.start_with(&CREDENTIALS).cli(), &scan);
}

#[test]
fn a_job_fails_once_its_key_is_revoked() {
    let (bucket, home) = (Bucket::start(), Home::new());
    let node = bucket.mounted_in(&home);
    let cli = node.cli();
    let key = cli.ok("keys create leaver --rights admin".split(' '));
    let scan = half_scanned(&bucket, &node.cli_with(key.trim()));
    cli.ok(["keys", "revoke", "leaver"]);
    cli.ok(["jobs", "resume", &scan]);
    let failed = reaches(&cli, &scan, "failed");
    assert!(failed.to_string().contains("no longer valid"), "{failed}");
    assert_eq!(failed["progress"]["names"], 5);
}

#[test]
fn an_import_can_be_cancelled_and_resumes_with_its_own_backup_after_a_kill() {
    let (bucket, home) = (Bucket::start(), Home::new());
    let node = home.start_with(&CREDENTIALS);
    let cli = node.cli();
    let (restore, blob) = backed_up(&bucket, &cli);
    let cancelled = id(&bucket.holding_only(&blob, || job(&cli, &restore)));
    assert!(cli.fails(restore.split(' ')).contains(&cancelled));
    cli.ok(["jobs", "cancel", &cancelled]);
    wait_for_zones_on_disk(&home, 1);

    let import = id(&bucket.holding_only(&blob, || job(&cli, &restore)));
    cli.ok(["jobs", "pause", &import]);
    bucket.open();
    reaches(&cli, &import, "paused");
    node.kill();

    let node = home.start_with(&CREDENTIALS);
    let cli = node.cli();
    reaches(&cli, &import, "paused");
    assert_eq!(cli.ok(["cat", "/zone:acme/3"]), "changed");
    cli.ok(["backup", &uri(bucket.address, "offsite")]);
    cli.ok(["jobs", "resume", &import]);
    assert_restored(&cli, &import);
    node.process()
        .wait_for_line("the resumption", WAIT_MAX, |line| {
            line.find("resuming a partial import")
        });
    wait_for_zones_on_disk(&home, 1);
}

#[test]
fn an_upload_that_a_kill_cut_off_is_listed_as_failed() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    cli.ok(["zone", "create", "acme"]);
    nexus_tests::sh(cli.folder(), "mkfifo archive");
    let pipe = cli.folder().join("archive");
    let _silent = std::fs::File::options()
        .read(true)
        .write(true)
        .open(pipe)
        .unwrap();
    let _client =
        Process::start(&mut cli.command("zone restore acme --replace --from archive".split(' ')));
    wait_for_zones_on_disk(&home, 2);
    node.kill();

    let node = home.start();
    let failed = reaches(&node.cli(), &id(&listed(&node.cli())[0]), "failed");
    assert!(failed.to_string().contains("restore` again"), "{failed}");
    wait_for_zones_on_disk(&home, 1);
}

/// Kills the leader while a scan and an import are both waiting for their buckets.
fn fail_over(mut cluster: Cluster, nodes: usize, leader_of: fn(&Cluster) -> usize) {
    let (data, backups, cli) = (Bucket::start(), Bucket::start(), cluster.cli_at_any());
    data.mount(&cli, "");
    let (scan, (restore, blob)) = (half_scanned(&data, &cli), backed_up(&backups, &cli));
    let leader = leader_of(&cluster);
    let other = (leader + 1) % nodes;

    // The zone's node must ask the root zone's node about the key.
    cluster.move_zone("acme", &[other]);
    let verified = job(&cli, "--zone acme jobs start verify --wait");
    assert_eq!(verified["started_by"], "user:admin@root");
    cluster.move_zone("acme", &[leader]);
    assert_eq!(
        job(&cli, &format!("--zone acme jobs show {}", id(&verified))),
        verified
    );

    let import = id(&backups.holding_only(&blob, || job(&cli, &restore)));
    data.holding(|| cli.ok(["jobs", "resume", &scan]));
    cluster.take(leader_of(&cluster)).kill();
    data.open();
    backups.open();
    assert_resumed(&cli, &scan);
    assert_restored(&cli, &import);
}

/// Moves a zone to another member while its scan is waiting for the bucket.
fn move_during_a_scan(cluster: &Cluster, bucket: &Bucket) {
    let key = cluster.cli_at_any().ok(["zone", "create", "team"]);
    cluster.move_zone("team", &[0]);
    let cli = Cli::new(&cluster.url(), key.trim());
    let secret = format!("aws_access_key_id = {ACCESS_KEY}\naws_secret_access_key = {SECRET}\n");
    cli.ok_with_input(["credentials", "set", "ours"], secret.as_bytes());
    bucket.mount(&cli, "&credentials=ours");
    let scan = half_scanned(bucket, &cli);
    bucket.holding_only("data%2Fc%2F", || cli.ok(["jobs", "resume", &scan]));
    cluster.move_zone("team", &[1]);
    bucket.open();
    assert_resumed(&cli, &scan);
}

#[test]
fn the_next_raft_leader_resumes_the_jobs() {
    let (bucket, master) = (Bucket::start(), "k".repeat(32));
    let mountable = format!("s3://,http://{}", bucket.address);
    let own = [
        ("NEXUS_MASTER_KEY", "env:MASTER"),
        ("MASTER", &*master),
        ("NEXUS_MOUNTABLE", &*mountable),
    ];
    let mut cluster = Cluster::of(3);
    for node in 0..3 {
        cluster.take(node).kill();
    }
    for node in 0..3 {
        cluster.start_with(node, &[&CREDENTIALS[..], &own].concat());
    }
    (0..3).for_each(|node| cluster.wait_until_up_to_date(node, node));
    move_during_a_scan(&cluster, &bucket);
    fail_over(cluster, 3, |cluster| cluster.leader(0));
}

#[test]
fn the_next_leader_on_a_database_resumes_the_jobs() {
    let server = PostgresServer::start();
    let cluster = Cluster::on_database_with(&server.uri("nexus"), 2, &CREDENTIALS);
    // The first node keeps the lease of the root zone.
    fail_over(cluster, 2, |_| 0);
}

#[test]
fn a_paused_rebuild_lets_queries_run_and_outlives_a_kill() {
    let (home, mut server) = (Home::new(), PostgresServer::start());
    let (store, reader) = (server.uri("nexus"), server.uri("reader"));
    let settings = [
        ("NEXUS_RECORD_STORE", &*store),
        ("NEXUS_RECORD_READER", &*reader),
    ];
    let node = home.start_with(&settings);
    let cli = node.cli();
    cli.ok(["write", "/lost", "1"]);
    cli.ok(["records", "wait"]);
    server.psql("boss", "delete from nexus_files");
    // The rebuild lasts while the database is away.
    server.kill();
    cli.ok(["records", "rebuild"]);
    cli.ok(["records", "rebuild"]);
    let rebuilds = listed(&cli);
    assert_eq!(rebuilds[1]["state"], "cancelled");
    let rebuild = id(&rebuilds[0]);
    cli.ok(["jobs", "pause", &rebuild]);
    reaches(&cli, &rebuild, "paused");
    node.kill();

    server.restart();
    let node = home.start_with(&settings);
    let cli = node.cli();
    let paths = || {
        cli.ok("records wait --timeout 50s".split(' '));
        cli.ok(["sql", "select path from files"])
    };
    cli.ok(["write", "/new", "2"]);
    let paused = paths();
    assert!(
        paused.contains("/new") && !paused.contains("/lost"),
        "{paused}"
    );
    cli.ok(["jobs", "resume", &rebuild]);
    reaches(&cli, &rebuild, "succeeded");
    assert!(paths().contains("/lost"));
}
