//! Tests the commands that work with one zone's revisions or roles, in a tree that has several.

use std::fs;

use nexus_tests::{Cli, Home, Http, Polling, Process, WAIT_MAX, sh};

use super::{lines, mount_both};
use crate::sharing::{key, ok, refused};

fn notes(cli: &Cli, line: &str) -> String {
    String::from_utf8(cli.run(line.split(' ')).stderr).unwrap()
}

#[test]
fn downloads_exports_and_watches_do_not_use_another_zones_revision() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), other.start());
    let (cli, http) = (node.cli(), node.http());
    mount_both(&node, &peer);
    // One mounted zone is far ahead of the root zone, and the other is behind it.
    for (path, count) in [("/local/d/f", 1), ("/own", 20), ("/remote/d/f", 50)] {
        (1..=count).for_each(|number| _ = http.write(path, number.to_string()).ok());
    }
    for (number, (top, file, content)) in [
        ("/", "remote/d/f", "50"),
        ("/", "local/d/f", "1"),
        ("/local", "d/f", "1"),
        ("/remote/d", "f", "50"),
    ]
    .into_iter()
    .enumerate()
    {
        ok(&cli, &format!("cp -r nx:{top} ./copy{number}"));
        let copy = cli.folder().join(format!("copy{number}/{file}"));
        assert_eq!(fs::read_to_string(copy).unwrap(), content, "{top}");
    }
    ok(&cli, "export / all.tar");
    assert_eq!(
        sh(
            cli.folder(),
            "tar --warning=no-unknown-keyword -xOf all.tar --wildcards '*remote/d/f'"
        ),
        "50"
    );

    for top in ["/local", "/remote"] {
        let watch = Process::start(&mut cli.command(["watch", top, "--wait"]));
        let seen = std::thread::scope(|scope| {
            let seen = scope.spawn(|| watch.wait_for_success(WAIT_MAX));
            Polling::by_process().until("the watch has begun and seen a write", || {
                http.write(&format!("{top}/new"), "").ok();
                seen.is_finished()
            });
            seen.join().unwrap()
        });
        assert!(seen.contains("/new"), "{top}");
    }
}

#[test]
fn undo_last_finds_the_newest_operation_in_any_zone() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), other.start());
    let cli = node.cli();
    mount_both(&node, &peer);
    let paths = ["/local/a", "/b", "/remote/c", "/local/d"];
    paths
        .iter()
        .for_each(|path| _ = ok(&cli, &format!("write {path} x")));
    for left in (0..paths.len()).rev() {
        ok(&cli, "undo --last");
        let exists = paths.map(|path| node.http().read(path).status == 200);
        assert_eq!(exists, [0, 1, 2, 3].map(|number| number < left));
    }
}

#[test]
fn a_command_that_stays_in_one_zone_says_what_it_leaves_out() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    ok(&cli, "write -p /co/sales/f secret");
    ok(&cli, "zone split /co/sales");
    ok(&cli, "zone create eng --at /co/eng");
    ok(&cli, "write /co/eng/f secret");
    let now = node.http().revision();
    let (diff, restore) = (format!("diff /co {now}"), format!("restore /co --to {now}"));
    for line in ["log", "sessions /co", &diff, &restore] {
        assert!(
            notes(&cli, line).contains("not included (/co/eng"),
            "{line}"
        );
    }
    let eve = node.cli_with(&key(&node, "eve"));
    assert!(ok(&eve, "tree /co").contains("sales"));
    assert!(notes(&eve, "tree /co").contains("/co/eng is left out"));

    assert!(ok(&cli, "erase /zone:sales/f --yes").contains("in the zone root"));
}

#[test]
fn a_move_between_zones_never_loses_a_file_or_a_restriction() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    ok(&cli, "zone create eng --at /eng");
    ok(&cli, "write -p /eng/d/f kept");
    ok(&cli, "zone mount eng:/d /alias");
    refused(&cli, "mv /eng/d/f /alias/f", "the source itself");
    refused(&cli, "mv /eng/d /alias/inside", "the source itself");
    assert_eq!(ok(&cli, "ls /eng/d"), "f");
    ok(&cli, "write /own other");
    ok(&cli, "ln -s f /eng/d/link");
    ok(&cli, "write /alias/g other");
    refused(&cli, "mv /alias/g /eng/d/link", "symbolic link");
    ok(&cli, "mv /own /eng/d/link");
    assert_eq!(ok(&cli, "cat /eng/d/link"), "other");
    assert_eq!(ok(&cli, "cat /eng/d/f"), "kept");
    for line in [
        "ln -s a /one",
        "ln -s b /two",
        "mv -p /one /eng/d/new/link",
        "mv /two /eng/d/new/link",
    ] {
        ok(&cli, line);
    }
    assert!(ok(&cli, "ls -l /eng/d/new").ends_with("link -> b"));
    assert_eq!(ok(&cli, "ls /eng/d/new").lines().count(), 1);

    ok(&cli, "write -p /tree/private/f secret");
    ok(&cli, "restrict /tree/private");
    refused(&cli, "mv /tree /eng", "roles cannot move");
    assert_eq!(ok(&cli, "ls /eng"), "d/");
    ok(&cli, "share /eng --with everyone");
    assert!(notes(&cli, "cp -r nx:/tree nx:/eng/tree").contains("private can now be read"));
}

#[test]
fn a_diff_shows_the_callers_paths() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), other.start());
    let cli = node.cli();
    mount_both(&node, &peer);
    for contents in [[&b"one"[..], b"two"], [b"\xff1", b"\xff2"]] {
        contents
            .iter()
            .for_each(|it| _ = node.http().write("/remote/f", *it).ok());
        let diff = ok(&cli, "diff /remote/f");
        assert!(
            diff.contains("/remote/f") && !diff.contains("specs"),
            "{diff}"
        );
    }
    ok(&cli, "write /remote/f two");
    assert!(!ok(&cli, "edit /remote/f --old two --new three").contains("specs"));
}

#[test]
fn locks_are_listed_and_access_is_explained_across_mounts() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), other.start());
    let cli = node.cli();
    mount_both(&node, &peer);
    let paths = ["/own", "/local/a", "/local/b", "/remote/a"];
    for path in paths {
        node.http().write(path, "").ok();
        let lock = serde_json::json!({"resource": path, "ttl_ms": 600_000});
        node.http().post("/api/v2/locks", &lock).ok();
    }
    let listed = ok(&cli, "locks list");
    assert!(
        paths.iter().all(|path| listed.matches(path).count() == 1),
        "{listed}"
    );

    ok(&cli, "zone create eng --at /eng");
    key(&node, "eve");
    ok(&cli, "groups add engineers eve");
    assert!(!cli.run(["why", "eve", "read", "/eng"]).status.success());
    ok(&cli, "share /eng --with group:engineers");
    assert!(ok(&cli, "why eve read /eng").contains("engineers"));
}

#[test]
fn tags_are_found_in_the_mounted_directories_that_the_caller_may_enter() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), other.start());
    let (cli, http) = (node.cli(), node.http());
    mount_both(&node, &peer);
    let tag = |http: &Http, path: &str| {
        let tags = serde_json::json!({"path": path, "add": ["t"]});
        http.post("/api/v2/tags", &tags).ok();
    };
    let paths = ["/own", "/local/a", "/local/d/b", "/remote/a"];
    for path in paths {
        http.write(path, "").ok();
        tag(&http, path);
    }
    peer.http().write("/team/not-shared", "").ok();
    tag(&peer.http(), "/team/not-shared");
    tag(&peer.http(), "/team");
    assert_eq!(lines(&cli, "find --tag t"), paths);
    assert_eq!(lines(&cli, "find /local/d --tag t"), ["/local/d/b"]);

    let (mut found, mut cursor) = (Vec::new(), Some(String::new()));
    while let Some(more) = cursor {
        let page = http
            .get(&format!("/api/v2/find?tag=t&limit=1{more}"))
            .ok()
            .json();
        found.extend(page["entries"][0]["path"].as_str().map(str::to_owned));
        cursor = page["next"].as_str().map(|next| format!("&cursor={next}"));
    }
    assert_eq!(found, paths);

    let eve = node.cli_with(&key(&node, "eve"));
    assert!(!ok(&eve, "find --tag t").contains("/local"));
    ok(&cli, "zone mount local:/d /mine --for user:eve");
    assert_eq!(lines(&eve, "find --tag t"), ["/mine/b"]);
    ok(&cli, "mkdir /local/d/private");
    ok(&cli, "restrict /local/d/private");
    eve.fails(["find", "/mine/private", "--tag", "t"]);
    crate::automation::until(&cli, "refusals", |all| all.contains("/mine/private"));

    ok(&cli, "zone mount local:/d /later");
    peer.kill();
    assert!(cli.fails(["find", "--tag", "t"]).contains("/remote"));
    let partial = cli.run(["find", "--tag", "t"]);
    assert!(String::from_utf8_lossy(&partial.stdout).contains("/later/b"));
    assert_eq!(lines(&cli, "find /local --tag t"), paths[1..3]);
}
