//! Tests for a database that is restored to an earlier time, while its bucket is not.

use nexus_testkit::postgres_server::PostgresServer;
use nexus_tests::{Cli, Home, Polling, new_host};
use serde_json::Value;

use super::{S3, assert_refused, on_database, patiently, text};

/// Returns a new fencing token of a zone.
fn token(cli: &Cli, zone: &str) -> u64 {
    let lease = patiently(cli, &format!("--json --zone {zone} locks acquire name:job"));
    serde_json::from_str::<Value>(&lease).unwrap()["token"]
        .as_u64()
        .unwrap()
}

fn tokens(cli: &Cli) -> [u64; 2] {
    ["root", "late"].map(|zone| token(cli, zone))
}

/// Returns whether the SQL tables and the search index know the file `/future`.
fn derived(cli: &Cli) -> [bool; 2] {
    let rows = cli.ok(["sql", "SELECT path FROM files"]);
    // A search without results fails.
    let hits = String::from_utf8(cli.run(["search", "zeppelin"]).stdout).unwrap();
    [rows, hits].map(|text| text.contains("/future"))
}

#[test]
fn a_restored_database_has_its_contents_and_repeats_no_revision() {
    let (s3, server, home) = (S3::start(), PostgresServer::start(), Home::new());
    let (database, store) = (server.uri("nexus"), s3.url("p"));
    let node = home.start_with(&on_database(&database, &store));
    let cli = node.cli();
    for line in [
        "zones create team",
        "zones create late",
        "retention set /** --max-versions 1",
    ] {
        patiently(&cli, line);
    }
    for path in ["/a", "/zone:team/a"] {
        cli.ok(["write", path, &text("old")]);
    }
    assert!(node.stop().success());
    for copy in ["alone", "member"] {
        server.psql(
            "boss",
            &format!("CREATE DATABASE postgres{copy} TEMPLATE postgres"),
        );
    }

    let node = home.start_with(&on_database(&database, &store));
    let cli = node.cli();
    for path in ["/a", "/zone:late/a"] {
        cli.ok(["write", path, &text("new")]);
    }
    for line in [
        "write /future zeppelin",
        "gc",
        "zones destroy team --confirm team",
    ] {
        patiently(&cli, line);
    }
    Polling::by_process().until("the file is indexed", || derived(&cli) == [true; 2]);
    let mut lost = tokens(&cli);
    assert!(lost[0] < 1_000_000, "a restart skips nothing");
    assert!(node.stop().success());

    for (copy, address) in [
        ("alone", None),
        ("member", Some(format!("{}:12027", new_host()))),
    ] {
        let database = format!("{database}{copy}");
        let mut settings = on_database(&database, &store);
        settings.push(("NEXUS_OBJECT_ADOPT", "true"));
        settings.extend(address.as_deref().map(|it| ("NEXUS_CLUSTER_ADDRESS", it)));
        assert_refused(&home, &settings, "lacks commits");
        std::fs::remove_file(home.data().join("database-position")).unwrap();
        let node = home.start_with(&settings);
        let cli = node.cli();
        let new = tokens(&cli);
        assert!(
            new[0] > lost[0] && new[1] > lost[1],
            "{new:?} after {lost:?}"
        );
        let resumed = node
            .http()
            .get(&format!("/api/v2/events?after={}", lost[0]));
        assert!(
            resumed.text().contains("was restored"),
            "{}",
            resumed.text()
        );
        lost = new;
        assert_eq!(derived(&cli), [false; 2]);
        // The erasure reads the note that `team` was destroyed, which is no longer true.
        for line in ["write /secret x", "erase --yes /secret"] {
            patiently(&cli, line);
        }
        for path in ["/a", "/zone:team/a"] {
            assert!(patiently(&cli, &format!("cat {path}")) == text("old"));
        }
        // This zone first used the bucket after the restored time.
        cli.ok(["write", "/zone:late/a", &text("again")]);
        assert!(node.stop().success());
    }
}

#[test]
fn the_recovery_window_ends_with_an_erasure_or_in_time() {
    let (s3, mut server, home) = (S3::start(), PostgresServer::start(), Home::new());
    let (database, store) = (server.uri("nexus"), s3.url("p"));
    let mut settings = on_database(&database, &store);
    settings.push(("NEXUS_BACKUP_EVERY", "off"));
    let node = home.start_with(&settings);
    let cli = node.cli();
    for zone in ["root", "team", "other"] {
        if zone != "root" {
            cli.ok(["zones", "create", zone]);
        }
        patiently(
            &cli,
            &format!("--zone {zone} retention set /** --max-versions 1"),
        );
        for word in ["old", "new"] {
            cli.ok(["--zone", zone, "write", "/a", &text(word)]);
        }
        cli.ok(["--zone", zone, "gc"]);
    }
    for line in [
        "backup ./saved",
        "zones restore team --replace --from ./saved",
        "zones destroy other --confirm other",
    ] {
        patiently(&cli, line);
    }
    let saved = cli.folder().join("saved");
    s3.wait_for_blobs("p/", 7);
    // This reaches the replaced zone, but not the zones of others.
    patiently(&cli, "--zone team erase --yes /a");
    s3.wait_for_blobs("p/", 4);
    let memory = cli.ok(["remember", &text("private ")]);
    s3.wait_for_blobs("p/", 5);
    cli.ok(["forget", memory.trim()]);
    s3.wait_for_blobs("p/", 4);
    assert!(node.stop().success());

    server.kill();
    server.restart();
    settings.push(("NEXUS_OBJECT_RECOVERY_WINDOW", "1s"));
    let node = home.start_with(&settings);
    s3.wait_for_blobs("p/", 1);
    assert!(node.cli().ok(["cat", "/a"]) == text("new"));
    // A node cannot tell that crash from the restore of a snapshot that lacks others' commits.
    let (cli, jumped) = (node.cli(), node.http().revision());
    assert!(jumped > 1_000_000_000);
    // This backup is from before the jump.
    let saved = saved.to_str().unwrap();
    cli.ok(["zones", "restore", "team", "--replace", "--from", saved]);
    assert!(token(&cli, "team") > jumped);
}
