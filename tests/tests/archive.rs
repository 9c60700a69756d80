//! Tests for zone archives: exporting a zone with the command or over REST, verifying the archive,
//! and importing it into another node.

use std::fs::{self, OpenOptions};
use std::io::{Read, Write};
use std::path::Path;
use std::process::{Command, Output, Stdio};

use bytes::Bytes;
use nexus_tests::{Cli, Home, Http, Node, Polling, Process, Random, WAIT_MAX, binary, sh};
use serde_json::Value;

/// Returns incompressible bytes that depend on the seed.
fn noise(seed: u64, len: usize) -> Bytes {
    Random::new(seed).content(len)
}

fn fill(node: &Node<'_>, files: u64) {
    for n in 0..files {
        node.http()
            .write(&format!("/large/{n}"), noise(n, 500_000))
            .ok();
    }
}

/// Runs `nexus-node import-zone` and waits for it to exit.
fn import(home: &Home, archive: &Path, more: &[&str]) -> Output {
    import_command(home, archive, more)
        .output()
        .expect("the node's binary starts")
}

fn import_command(home: &Home, archive: &Path, more: &[&str]) -> Command {
    let mut command = Command::new(binary("nexus-node"));
    command
        .arg("import-zone")
        .arg(archive)
        .arg("--data")
        .arg(home.data())
        .args(more)
        .env_clear()
        .stdin(Stdio::null());
    command
}

#[track_caller]
fn imported(output: &Output) -> Value {
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{said}");
    serde_json::from_slice(&output.stdout).expect("it says JSON")
}

#[track_caller]
fn refused(output: &Output) -> String {
    assert!(!output.status.success(), "it succeeded");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).expect("it says JSON")
}

fn in_folder(cli: &Cli, name: &str) -> std::path::PathBuf {
    cli.folder().join(name)
}

/// What a zone answers about its past, as text.
fn answers(cli: &Cli, revisions: u64) -> Vec<String> {
    let mut answers = vec![
        cli.ok(["log", "--json", "--limit", "1000"]),
        cli.ok(["versions", "/notes.txt", "--json"]),
        cli.ok(["meta", "get", "/notes.txt", "--json"]),
        cli.ok(["find", "--tag", "kept", "--json"]),
    ];
    for revision in 1..=revisions {
        let at = revision.to_string();
        answers.push(cli.ok(["ls", "-R", "-l", "/", "--at", &at, "--json"]));
        let output = cli.run(["cat", "/notes.txt", "--at", &at]);
        answers.push(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    answers
}

#[test]
fn a_zone_moves_to_another_node_with_all_that_it_was() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    cli.ok(["write", "/notes.txt", "one"]);
    cli.ok(["write", "/notes.txt", "two"]);
    cli.ok(["edit", "/notes.txt", "--old", "two", "--new", "three"]);
    cli.ok(["meta", "set", "/notes.txt", "colour=green"]);
    cli.ok(["tag", "add", "/notes.txt", "kept"]);
    cli.ok(["mkdir", "/d"]);
    cli.ok(["write", "/d/gone.txt", "soon"]);
    cli.ok(["mv", "/d", "/e"]);
    cli.ok(["rm", "/e/gone.txt"]);
    fill(&node, 3);
    let revisions = node.http().revision();
    let before = answers(&cli, revisions);

    let exported = json(&cli.ok(["zone", "export", "zone.nxz", "--json"]));
    assert_eq!(exported["revision"], revisions);
    let checked = json(&cli.ok(["zone", "verify", "zone.nxz", "--json"]));
    assert_eq!(checked["hash"], exported["hash"]);
    let download = node.http().get("/api/v2/zone/archive").ok();
    fs::write(in_folder(&cli, "download.nxz"), &download.body).unwrap();
    let downloaded = json(&cli.ok(["zone", "verify", "download.nxz", "--json"]));
    for same in ["revision", "rows", "blobs", "blob_bytes"] {
        assert_eq!(downloaded[same], exported[same]);
    }

    for archive in ["zone.nxz", "download.nxz"] {
        let other = Home::new();
        let result = import(&other, &in_folder(&cli, archive), &["--json"]);
        assert_eq!(imported(&result)["revision"], revisions);
        let moved = other.start();
        assert_eq!(answers(&moved.cli(), revisions), before);
        moved.cli().ok(["verify"]);
        moved.cli().ok(["write", "/notes.txt", "four"]);
        assert!(moved.http().revision() > revisions);
    }
}

#[test]
fn an_export_goes_on_after_the_node_was_killed() {
    let home = Home::new();
    let node = home.start();
    fill(&node, 30);
    let revision = node.http().revision();
    let reply = node.http().request("GET", "/api/v2/zone/archive").open();
    let mut begun = vec![0; 8_000_000];
    reply.into_body().read_exact(&mut begun).unwrap();
    node.kill();
    let node = home.start();
    node.cli().ok(["write", "/later.txt", "not in the archive"]);
    let cli = node.cli();
    fs::write(in_folder(&cli, "zone.nxz.part"), &begun).unwrap();

    let complaint = cli.fails(["zone", "export", "zone.nxz"]);
    assert!(complaint.contains("--resume"), "{complaint}");
    let exported = json(&cli.ok(["zone", "export", "zone.nxz", "--resume", "--json"]));
    assert!(exported["resumed_after_bytes"].as_u64().unwrap() > 7_000_000);
    assert_eq!(exported["revision"], revision);
    assert!(!in_folder(&cli, "zone.nxz.part").exists());
    let other = Home::new();
    imported(&import(&other, &in_folder(&cli, "zone.nxz"), &["--json"]));
    let moved = other.start();
    moved.cli().ok(["verify"]);
    assert!(moved.http().read("/large/29").ok().body == noise(29, 500_000));
    assert_eq!(moved.http().read("/later.txt").status, 404);
}

#[test]
fn an_import_goes_on_after_it_was_killed() {
    let home = Home::new();
    let node = home.start();
    fill(&node, 20);
    let cli = node.cli();
    cli.ok(["zone", "export", "zone.nxz"]);
    let archive = in_folder(&cli, "zone.nxz");
    let bytes = fs::read(&archive).unwrap();
    // Whoever reads a pipe waits for more, and is killed there.
    let pipe = in_folder(&cli, "pipe");
    assert!(
        Command::new("mkfifo")
            .arg(&pipe)
            .status()
            .unwrap()
            .success()
    );
    let other = Home::new();
    let half = Process::start(&mut import_command(&other, &pipe, &[]));
    let mut into = OpenOptions::new().write(true).open(&pipe).unwrap();
    into.write_all(&bytes[..bytes.len() * 2 / 3]).unwrap();
    half.kill();

    let node = other.launch(&[]);
    assert!(!node.wait_for_end(WAIT_MAX).success());
    let result = import(&other, &archive, &["--json"]);
    assert!(imported(&result)["resumed_after_bytes"].as_u64().unwrap() > 0);
    let moved = other.start();
    moved.cli().ok(["verify"]);
    assert!(moved.http().read("/large/19").ok().body == noise(19, 500_000));
}

#[test]
fn half_a_zone_is_not_served_and_says_why() {
    let home = Home::new();
    let node = home.start();
    fill(&node, 3);
    let cli = node.cli();
    cli.ok(["zone", "export", "zone.nxz"]);
    let bytes = fs::read(in_folder(&cli, "zone.nxz")).unwrap();
    let cut = in_folder(&cli, "cut.nxz");
    fs::write(&cut, &bytes[..bytes.len() - 10]).unwrap();
    let output = cli.run(["zone", "verify", "cut.nxz"]);
    assert_eq!(output.status.code(), Some(8));

    let other = Home::new();
    let of_a_database = Home::new();
    of_a_database.start().stop();
    fs::write(of_a_database.data().join("zones-are-in-a-database"), "").unwrap();
    assert!(refused(&import(&of_a_database, &cut, &[])).contains("PostgreSQL"));
    let complaint = refused(&import(&other, &cut, &[]));
    assert!(
        complaint.contains("the archive is truncated"),
        "{complaint}"
    );
    let half = other.launch(&[]);
    half.wait_for_line("why it does not start", WAIT_MAX, |line| {
        line.contains("a restore into this store is unfinished")
            .then_some(())
    });
    assert!(!half.wait_for_end(WAIT_MAX).success());

    // Another archive needs to be asked for.
    cli.ok(["write", "/later.txt", "more"]);
    cli.ok(["zone", "export", "later.nxz"]);
    let later = in_folder(&cli, "later.nxz");
    let complaint = refused(&import(&other, &later, &[]));
    assert!(complaint.contains("another archive"), "{complaint}");
    imported(&import(&other, &later, &["--anew", "--json"]));
    let moved = other.start();
    assert_eq!(moved.cli().ok(["cat", "/later.txt"]), "more");
}

#[test]
fn an_archive_is_imported_only_where_nothing_is() {
    let home = Home::new();
    let node = home.start();
    node.cli().ok(["write", "/mine.txt", "kept"]);
    let cli = node.cli();
    cli.ok(["zone", "export", "zone.nxz"]);
    let archive = in_folder(&cli, "zone.nxz");
    let in_use = refused(&import(&home, &archive, &[]));
    assert!(in_use.contains("in use"), "{in_use}");
    node.stop();
    let used = refused(&import(&home, &archive, &["--anew"]));
    assert!(used.contains("needs an empty store"), "{used}");
    let other = Home::new();
    let text = in_folder(&cli, "text");
    fs::write(&text, "this is no archive").unwrap();
    let complaint = refused(&import(&other, &text, &[]));
    assert!(complaint.contains("not a zone archive"), "{complaint}");
    let complaint = refused(&import(&other, &in_folder(&cli, "missing"), &[]));
    assert!(
        complaint.contains("the archive cannot be opened"),
        "{complaint}"
    );
    let node = home.start();
    assert_eq!(node.cli().ok(["cat", "/mine.txt"]), "kept");
}

#[test]
fn a_watcher_that_resumes_after_a_restore_misses_no_new_change() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    cli.ok(["zone", "export", "zone.nxz"]);
    cli.ok(["write", "/lost", "x"]);
    let mut seen = node.http().revision();
    // The same archive twice: the second restore must not repeat the revisions of the first.
    for _ in 0..2 {
        let other = Home::new();
        imported(&import(&other, &in_folder(&cli, "zone.nxz"), &["--json"]));
        let restored = other.start();
        assert!(restored.http().revision() > seen.max(1_000_000_000));
        let cli = restored.cli();
        cli.ok(["write", "/new", "x"]);
        let watch = Process::start(&mut cli.command(["watch", "/", "--after", &seen.to_string()]));
        watch.wait_for_line("the new file", WAIT_MAX, |line| {
            line.contains("/new").then_some(())
        });
        seen = restored.http().revision();
    }
}

#[test]
fn an_export_leaves_out_a_damaged_content_and_names_its_file() {
    let home = Home::new();
    let node = home.start();
    fill(&node, 3);
    let cli = node.cli();
    cli.ok(["zone", "export", "zone.nxz"]);
    let sound = fs::read(in_folder(&cli, "zone.nxz")).unwrap();
    let stat = json(&cli.ok(["stat", "/large/1", "--json"]));
    assert!(node.stop().success());
    let etag = stat["etag"].as_str().unwrap();
    let damage = "-print -exec dd status=none if=/dev/zero of={} seek=9 count=1 conv=notrunc ';'";
    sh(
        &home.data(),
        &format!("find objects -name '{etag}*' {damage} | grep ."),
    );

    let node = home.start();
    let cli = node.cli();
    fs::write(in_folder(&cli, "zone.nxz"), &sound).unwrap();
    let named = |line: &str| {
        let output = cli.run(line.split(' '));
        let said = [&output.stdout[..], &output.stderr].concat();
        assert_eq!(output.status.code(), Some(8), "{line}");
        assert!(
            String::from_utf8_lossy(&said).contains("/large/1, version 1"),
            "{line}"
        );
        output.stdout
    };
    named("verify");
    named("zone export zone.nxz --force");
    assert!(fs::read(in_folder(&cli, "zone.nxz.previous")).unwrap() == sound);
    let checked: Value = serde_json::from_slice(&named("zone verify zone.nxz --json")).unwrap();
    assert_eq!(checked["damaged_files"][0]["path"], "/large/1");
    assert_eq!(
        (&checked["blobs"], &checked["missing_blobs"]),
        (&2.into(), &1.into())
    );
    let printed = named("zone export -");
    fs::write(
        in_folder(&cli, "resumed.nxz.part"),
        &printed[..printed.len() - 80],
    )
    .unwrap();
    named("zone export resumed.nxz --resume");

    let other = Home::new();
    let result = import(&other, &in_folder(&cli, "resumed.nxz"), &["--json"]);
    assert_eq!(imported(&result)["missing_blobs"], 1);
    let moved = other.start();
    assert!(moved.http().read("/large/2").ok().body == noise(2, 500_000));
    assert_eq!(moved.cli().run(["cat", "/large/1"]).status.code(), Some(8));
    moved.http().write("/again", noise(1, 500_000)).ok();
    moved.cli().ok(["verify"]);
}

/// Also under a umask that takes nothing away, and where a part of an archive was open to others before.
#[test]
fn files_with_secrets_are_for_their_owner_only() {
    let home = Home::new();
    let open = ["sh", "-c", "umask 0; exec \"$0\" \"$@\""];
    let node = home.start_through(&open);
    fill(&node, 1);
    let cli = node.cli();
    cli.ok(["zone", "create", "acme"]);
    let (nexus, url, key) = (binary("nexus"), node.url(), node.key());
    let script = format!(
        "umask 0; export HOME=$PWD XDG_CONFIG_HOME=$PWD/config NEXUS_URL={url} NEXUS_API_KEY={key}
        {0} zone export --secrets new.nxz
        touch old.nxz.part; {0} zone export --secrets --force old.nxz
        {0} export / tree.tar",
        nexus.display()
    );
    sh(home.folder(), &script);
    assert!(node.stop().success());
    assert_eq!(sh(home.folder(), "find . -mindepth 1 -perm /077"), "");
}

/// Only an admin key may export.
#[test]
fn only_an_administrator_may_export() {
    let home = Home::new();
    let node = home.start();
    node.cli().ok(["mkdir", "/team"]);
    let made = |arguments: &[&str]| {
        let create = ["keys", "create", "k", "--json", "--rights"];
        let made = node.cli().ok(create.iter().chain(arguments).copied());
        json(&made)["secret"].as_str().unwrap().to_owned()
    };
    let keys = [
        made(&["read-only"]),
        made(&["read-write"]),
        made(&["read-write", "--prefix", "/team"]),
    ];
    for key in keys {
        let output = node.cli_with(&key).run(["zone", "export", "zone.nxz"]);
        assert_eq!(output.status.code(), Some(5));
        let answer = node.http().with_key(&key).get("/api/v2/zone/archive");
        assert_eq!(answer.status, 403, "{}", answer.text());
    }
    assert_eq!(
        node.http().without_key().get("/api/v2/zone/archive").status,
        401
    );
    assert_eq!(
        node.http().get("/api/v2/zone/archive?secret=true").status,
        400
    );
}

#[test]
fn keys_come_along_only_when_that_is_asked_for() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    cli.ok(["zone", "export", "without.nxz"]);
    cli.ok(["zone", "export", "with.nxz", "--secrets"]);
    let other = Home::new();
    imported(&import(
        &other,
        &in_folder(&cli, "without.nxz"),
        &["--json"],
    ));
    let moved = other.start();
    assert_ne!(moved.key(), node.key());
    assert_eq!(
        moved
            .http()
            .with_key(node.key())
            .get("/api/v2/whoami")
            .status,
        401
    );

    let other = Home::new();
    imported(&import(&other, &in_folder(&cli, "with.nxz"), &["--json"]));
    let moved = other.launch(&[]);
    let address = moved.wait_for_line("where it listens", WAIT_MAX, |line| {
        line.strip_prefix("listening on http://").map(str::to_owned)
    });
    let answer = Http::new(&address, node.key()).get("/api/v2/whoami");
    assert_eq!(answer.status, 200);
    moved.kill();
}

/// A zone that had a mounted folder opens without it: all names are there, and the contents that were
/// the folder's alone are told to be.
#[test]
fn a_zone_of_format_5_opens() {
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/samples/zone-format-5.archive");
    let home = Home::new();
    imported(&import(&home, Path::new(archive), &["--json"]));
    let node = home.start();
    let cli = node.cli();
    assert_eq!(cli.ok(["cat", "/own.txt"]), "mine");
    assert_eq!(cli.ok(["ls", "/shared"]).trim(), "theirs.txt");
    let refused = cli.fails(["cat", "/shared/theirs.txt"]);
    assert!(refused.contains("attached"), "{refused}");
}

#[test]
fn a_stored_archive_with_a_missing_blob_opens() {
    let archive = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/samples/archive-with-missing-blob.archive"
    );
    let home = Home::new();
    let result = import(&home, Path::new(archive), &["--json"]);
    assert_eq!(imported(&result)["missing_blobs"], 1);
    let node = home.start();
    let cli = node.cli();
    assert_eq!(cli.ok(["cat", "/sound.txt"]).lines().count(), 3_000);
    assert!(cli.fails(["cat", "/damaged.txt"]).contains("missing"));
}

fn make_admin_key(home: &Home) {
    let mut command = std::process::Command::new(nexus_tests::binary("nexus-node"));
    let said = nexus_tests::run(command.args(["admin-key", "--data"]).arg(home.data()));
    let key = said.split_whitespace().find(|word| word.starts_with("sk-"));
    home.knows_admin_key(key.expect("it prints a key"));
}

#[test]
fn a_sealed_webhook_secret_opens_with_its_master_key_only() {
    let archive =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("samples/sealed-webhook-secret.archive");
    let home = Home::new();
    imported(&import(&home, &archive, &["--json"]));
    make_admin_key(&home);
    for (master_key, opens) in [("08", false), ("07", true)] {
        let master_key = master_key.repeat(32);
        let node = home.start_with(&[("NEXUS_MASTER_KEY", "env:M"), ("M", &master_key)]);
        let list = || node.cli().ok(["webhooks", "list"]);
        // The task that delivers reports the missing key, and it starts in the background.
        let (polling, mut listed) = (Polling::by_process(), list());
        while !opens && !listed.contains("lacks the master key") && polling.pause() {
            listed = list();
        }
        assert!(listed.contains("sealed"), "{listed}");
        assert_eq!(!listed.contains("lacks the master key"), opens, "{listed}");
        assert!(node.stop().success());
    }
}

#[test]
fn a_zone_of_format_6_opens() {
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/samples/zone-format-6.archive");
    let home = Home::new();
    imported(&import(&home, Path::new(archive), &["--json"]));
    make_admin_key(&home);
    let node = home.start();
    let keys = node.http().get("/api/v2/keys").ok().json();
    let ann = keys["keys"]
        .as_array()
        .unwrap()
        .iter()
        .find(|key| key["id"] == "ann");
    assert!(ann.unwrap()["revoked"].is_string());
    assert_eq!(
        node.cli()
            .ok(["log", "--operation", "keys"])
            .matches("written")
            .count(),
        4
    );
}

#[test]
fn a_zone_of_format_7_opens_with_its_mount() {
    let samples = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/samples"));
    let (home, mounted) = (Home::new(), samples.join("zone-format-7-mounted.archive"));
    imported(&import(
        &home,
        &samples.join("zone-format-7.archive"),
        &["--json"],
    ));
    imported(&import(&home, &mounted, &["--json", "--zone", "team"]));
    make_admin_key(&home);
    let node = home.start();
    assert_eq!(
        node.http().read("/team/theirs.txt").ok().text(),
        "of the team"
    );
    assert!(node.cli().ok(["verify"]).contains("all is well"));
}

#[test]
fn a_zone_of_format_8_opens_with_its_deltas() {
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/samples/zone-format-8.archive");
    let home = Home::new();
    imported(&import(&home, Path::new(archive), &["--json"]));
    let node = home.start();
    let log: String = (0..220).map(|line| format!("line {line:04}\n")).collect();
    assert_eq!(node.http().read("/log.txt").ok().text(), log);
    let data = ["a".repeat(300_000), "b".repeat(1_000), "a".repeat(249_000)];
    assert!(node.http().read("/data.bin").ok().text() == data.concat());
    assert!(node.cli().ok(["verify"]).contains("all is well"));
}
