//! Tests erasing, moving and reviewing files in a tree of several zones.

use nexus_tests::{Cli, Home, Http};
use serde_json::Value;

use crate::sharing::{key, ok, refused};

fn run(cli: &Cli, lines: &[&str]) {
    for line in lines {
        ok(cli, line);
    }
}

fn said(cli: &Cli, line: &str) -> String {
    let output = cli.run(line.split(' '));
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// Writes a file, and returns the command that reads this version.
fn written(cli: &Cli, path: &str, content: &str) -> String {
    let line = ok(cli, &format!("write -p {path} {content}"));
    format!("cat {path} --at r{}", line.rsplit(' ').next().unwrap())
}

/// Returns the items of all pages, which are asked for one by one.
fn paged(http: &Http, route: &str, items: &str) -> Vec<Value> {
    let (mut all, mut cursor) = (Vec::new(), String::new());
    loop {
        let page = http
            .get(&format!("/api/v2/{route}&limit=1{cursor}"))
            .ok()
            .json();
        all.extend(page[items].as_array().unwrap().iter().cloned());
        match page["next"].as_str() {
            Some(next) => cursor = format!("&cursor={next}"),
            None => return all,
        }
    }
}

fn paths(items: &[Value]) -> Vec<&str> {
    items
        .iter()
        .map(|it| it["path"].as_str().unwrap())
        .collect()
}

#[test]
fn an_erasure_follows_splits_and_moves_and_stops_at_borders() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let [split, moved, twin, in_folder, theirs] = [
        ("/co/a/b/old", "split"),
        ("/note", "draft"),
        ("/twin", "final"),
        ("/folder/f", "filed"),
        ("/co/own/f", "theirs"),
    ]
    .map(|(path, content)| written(&cli, path, content));
    run(
        &cli,
        &[
            "zones split /co/a",
            "zones split /co/a/b",
            "zones split /co/own --independent",
            "mv /co/a/b/old /co/a/b/new",
            "write /note final",
            "mv /note /co/a/b/",
            "rm /twin",
            "mv /folder /co/a/",
        ],
    );
    node.kill();
    let node = home.start();
    let cli = node.cli();
    let eve = node.cli_with(&key(&node, "eve"));
    refused(&eve, "erase /co/a/b/new --yes", "admin");

    assert!(ok(&cli, "erase /co/a/b/new -n").starts_with("would erase 1 file with 1 version"));
    for (former, now) in [("/co/a/b/old", "/co/a/b/new"), ("/note", "/co/a/b/note")] {
        let report = said(&cli, &format!("erase {former} --yes"));
        assert!(report.contains(now), "{report}");
    }
    assert_eq!([ok(&eve, &split), ok(&eve, &moved)], ["split", "draft"]);
    ok(&cli, "erase /co/a/b/new --yes");
    assert_eq!(ok(&eve, &split), "");

    assert!(said(&cli, "erase /co/own/f --yes").contains("--cross-mounts"));
    let report = said(&cli, "erase /co --yes");
    assert!(
        report.contains("the files in /co/own") && report.contains("/twin"),
        "{report}"
    );
    let versions = [moved, in_folder, theirs, twin].map(|line| ok(&cli, &line));
    assert_eq!(versions, ["", "", "", "final"]);
    assert_eq!(
        [ok(&cli, "ls /co/a/b"), ok(&cli, "cat /co/own/f")],
        ["", "theirs"]
    );
    ok(&cli, "erase /co --yes --cross-mounts");
    assert_eq!(ok(&cli, "ls /co/own"), "");
    assert!(said(&cli, "rm -r /co").contains("own:/ was unmounted"));
}

#[test]
fn reviews_and_warnings_include_subzones() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    let eve = node.cli_with(&key(&node, "eve"));
    let files = ["/co/a/b/f", "/co/a/f", "/co/f"];
    for path in files.into_iter().chain(["/hr/d/pay", "/co/a/early"]) {
        written(&cli, path, "old");
    }
    run(
        &cli,
        &[
            "restrict /hr",
            "rm /co/a/early",
            "zones split /co/a",
            "zones split /co/a/b",
            "zones create x --at /co/x",
        ],
    );
    let start = http.write("/clock", "x").ok().json()["stat"]["modified"].clone();
    let start = start.as_str().unwrap();
    for path in files {
        ok(&eve, &format!("--session s rm {path}"));
    }

    let review = http.get("/api/v2/activity/changes?session=s").ok().json();
    assert_eq!(paths(review["files"].as_array().unwrap()), files);
    assert_eq!(review["summary"]["removed"], 3);
    assert_eq!(
        paged(&http, "activity?path_prefix=/co", "sessions")[0],
        review["summary"]
    );
    let deleted = paged(&http, "deleted?path=/co/a", "deletions");
    assert_eq!(paths(&deleted), ["/co/a/f", "/co/a/b/f", "/co/a/early"]);
    let changes = paged(
        &http,
        &format!("diff/tree?path=/co&from={start}"),
        "changes",
    );
    assert_eq!(paths(&changes), files);
    assert_eq!(ok(&eve, "deleted /co").lines().count(), 4);
    for line in ["deleted /co", "undo --last"] {
        assert!(!said(&eve, line).contains("not included"), "{line}");
    }

    cli.ok(["write", "/co/f", "1\n2\n"]);
    assert_eq!(said(&eve, "--session m mv /co/f /co/a/b/"), "");
    cli.ok(["write", "/co/a/b/f", "1\n2\n3\n"]);
    ok(&cli, "undo --session m");
    assert_eq!(ok(&cli, "cat /co/f"), "1\n2\n3");
    assert_eq!(ok(&cli, "ls /co/a/b"), "");
    run(&cli, &["write -p /hr/e/f x", "share /hr/e/f --with eve"]);
    refused(&eve, "cp -r nx:/hr/e nx:/co/a/e", "only part");
    for line in ["cp nx:/hr/d/pay nx:/co/a/pay", "mv /hr/d /co/a/b/"] {
        assert!(
            said(&cli, line).contains("can now be read by everyone"),
            "{line}"
        );
    }
}

#[test]
fn a_move_within_one_tree_is_a_rename() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let [ann, bob] = ["ann", "bob"].map(|name| node.cli_with(&key(&node, name)));
    run(
        &cli,
        &[
            "mkdir /a /b /d",
            "zones split /a",
            "zones split /b",
            "restrict /b",
        ],
    );
    let first = written(&ann, "/d/f", "one");
    ok(&ann, "write /d/f two");
    ok(&bob, "mv /d/f /a/f");
    refused(&bob, "share /a/f --with ann", "only owners");
    run(&ann, &["write /a/f three", "share /a/f --with bob"]);
    ok(&cli, "--session m mv /a/f /b/f");
    assert_eq!(ok(&bob, "cat /b/f --version 1"), "one");
    assert!(said(&bob, "diff /b/f v1").contains("-one"));
    assert_eq!(ok(&cli, "history /b/f").matches("user:ann").count(), 3);
    ok(&cli, "--zone b unshare /f --with user:@root/bob");
    ok(&cli, "undo --session m");
    assert!(!ok(&cli, "who /a/f").contains("bob"));
    assert_eq!(ok(&cli, "deleted /"), "");

    run(
        &cli,
        &[
            "snapshots create /d s",
            "mv /a/f /d/g",
            "rollback /d/g v2",
            "write /a/f other",
        ],
    );
    refused(&cli, "restore /d --to s", "moved here from another zone");
    run(&cli, &["rm /a/f", "restore /d --to s"]);
    assert_eq!([ok(&cli, "cat /a/f"), ok(&cli, "ls /d")], ["three", ""]);
    ok(&cli, "erase /d/f --yes");
    assert_eq!(ok(&cli, &first), "one");
    ok(&cli, "erase /a/f --yes");
    assert_eq!(ok(&cli, &first), "");

    run(
        &ann,
        &[
            "write -p /d/own/x/f 1",
            "ln -s x/f /d/own/l",
            "restrict /d/own",
            "ln /d/own/x/f /d/own/h",
        ],
    );
    refused(&ann, "mv /d/own /a/", "hard links");
    ok(&ann, "rm /d/own/h");
    assert_eq!(said(&ann, "mv /d/own /a/"), "");
    assert!(!bob.run(["cat", "/a/own/x/f"]).status.success());
    ok(&cli, "write /a/own/l 2");
    ok(&ann, "undo --last");
    assert_eq!([ok(&ann, "cat /d/own/l"), ok(&ann, "ls /a")], ["2", ""]);
    undo_after_later_work(&cli);
}

/// Needs the subzones `/a` and `/b`.
fn undo_after_later_work(cli: &Cli) {
    run(
        cli,
        &[
            "write -p /o/f 1",
            "--session add mv /o /a/o",
            "write /a/o/g 2",
        ],
    );
    refused(cli, "undo --session add --path /a", "both places");
    ok(cli, "undo --session add");
    assert_eq!([ok(cli, "ls /o"), ok(cli, "ls /a")], ["f\ng", ""]);

    run(cli, &["--session rm rm /o/f", "mv /o /b/o"]);
    assert!(said(cli, "undo --session rm").contains("move it back"));
    run(cli, &["mv /b/o /o", "undo --session rm"]);
    assert_eq!(ok(cli, "ls /o"), "f\ng");

    run(
        cli,
        &[
            "snapshots create /o before",
            "mv /o/f /f",
            "--session on mv /f /a/f",
            "mv /a/f /b/f",
        ],
    );
    refused(cli, "undo --session on", "moved it on");
    ok(cli, "restore /o --to before");
    assert_eq!([ok(cli, "cat /o/f"), ok(cli, "ls /b")], ["1", ""]);

    run(cli, &["share /o/g --with bob", "--session go mv /o/g /b/g"]);
    let undone = ok(cli, "undo --session go");
    ok(cli, "unshare /o/g --with bob");
    for redo in undone.split('`').filter_map(|it| it.strip_prefix("nexus ")) {
        said(cli, redo);
    }
    assert!(!ok(cli, "who /b/g").contains("bob"));
}
