//! Tests that a subzone follows the roles above it, and that other mounts are named when they do not.

use nexus_tests::Home;
use serde_json::json;

use super::lines;
use crate::sharing::{key, ok, refused};

#[test]
fn later_changes_of_roles_reach_nested_subzones() {
    let home = Home::new();
    let node = home.start();
    let secret = key(&node, "ann");
    let (admin, ann) = (node.cli(), node.cli_with(&secret));
    for line in [
        "write -p /co/eng/ml/x/f one",
        "write /co/eng/g two",
        "zones split /co/eng",
        "zones split /co/eng/ml",
        "zones mount ml /twice",
    ] {
        ok(&admin, line);
    }
    assert_eq!(ok(&ann, "cat /twice/x/f"), "one");
    ok(&admin, "restrict /co");
    ann.fails(["cat", "/twice/x/f"]);
    ok(&admin, "zones unmount /twice");

    ok(&admin, "share /co/eng/ml/x --with ann --as editor");
    ok(&ann, "write /co/eng/ml/x/f three");
    assert_eq!(lines(&ann, "ls /co/eng"), ["ml/"]);
    refused(&ann, "cat /co/eng/g", "no such file");
    ok(&admin, "unshare /co/eng/ml/x --with ann");
    assert_eq!(ok(&ann, "ls /"), "");
    ok(&admin, "share /co --with ann");
    for line in ["restrict / --lift", "unshare / --with @root/ann"] {
        refused(&admin, &format!("--zone eng {line}"), "at its mount point");
    }

    node.kill();
    let node = home.start();
    let (admin, ann) = (node.cli(), node.cli_with(&secret));
    assert_eq!(ok(&ann, "cat /co/eng/ml/x/f"), "three");
    refused(&ann, "rm /co/eng/ml/x/f", "your role");
    assert!(ok(&admin, "why ann read /co/eng/ml/x/f").contains("viewer at /co"));
    ok(&admin, "mv /co /firm");
    ok(&admin, "mkdir /team");
    ok(&admin, "restrict /team");
    ok(&admin, "share /team --with ann --as editor");
    ok(&admin, "mv /firm/eng /team/eng");
    ok(&ann, "rm /team/eng/ml/x/f");
}

#[test]
fn a_move_shows_the_past_of_a_subzone_to_nobody_new() {
    let home = Home::new();
    let node = home.start();
    let (admin, ann) = (node.cli(), node.cli_with(&key(&node, "ann")));
    for line in [
        "write -p /closed/d/z/f secret",
        "restrict /closed",
        "zones split /closed/d/z",
        "write /closed/d/z/f public",
        "mkdir /closed/e",
    ] {
        ok(&admin, line);
    }
    for line in ["mv /closed/d/z /z", "mv /closed/d /d"] {
        refused(&admin, line, "earlier versions");
    }
    let rename = |from: &str, to: &str| json!({ "op": "rename", "from": from, "to": to });
    let steps = [
        rename("/closed/d", "/closed/e/d"),
        rename("/closed/e", "/e"),
    ];
    let batch = node
        .http()
        .post("/api/v2/batch", &json!({ "steps": steps }));
    let said = String::from_utf8_lossy(&batch.body);
    assert!(said.contains("earlier versions"), "{said}");
    assert_eq!(ok(&ann, "ls /"), "");

    ok(&admin, "share /closed/d --with everyone");
    ok(&admin, "mv /closed/d /d");
    assert_eq!(ok(&ann, "cat /d/z/f"), "public");
}

#[test]
fn an_undo_moves_a_subzone_back_into_the_open_only_by_force() {
    let home = Home::new();
    let node = home.start();
    let (admin, ann) = (node.cli(), node.cli_with(&key(&node, "ann")));
    for line in [
        "write -p /d/z/f public",
        "mkdir /closed",
        "restrict /closed",
        "zones split /d/z",
        "snapshots create / before",
        "--session hide mv /d /closed/d",
        "write /closed/d/z/f secret",
    ] {
        ok(&admin, line);
    }
    refused(&admin, "undo --session hide", "in its subzone");
    admin.fails(["restore", "/", "--to", "before"]);
    assert_eq!(ok(&ann, "ls /"), "");
    ok(&admin, "undo --session hide --on-conflict force");
    assert_eq!(lines(&ann, "ls /d/z"), ["f"]);
}

#[test]
fn an_independent_zone_is_named_until_it_is_adopted() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    let [ann, bob] = ["ann", "bob"].map(|name| node.cli_with(&key(&node, name)));
    for line in [
        "write -p /co/é,/x/f one",
        "write /co/é,/g two",
        "share /co/é,/x --with bob",
        "zones split /co/é, --name e --independent",
    ] {
        ok(&admin, line);
    }
    let restricted = node
        .http()
        .post("/api/v2/shares/restrict", &json!({"path": "/co"}))
        .ok();
    assert_eq!(restricted.header("x-nexus-left-out"), "/co/%C3%A9%2C");
    let said = admin.run(["share", "/co", "--with", "ann"]).stderr;
    assert!(String::from_utf8(said).unwrap().contains("/co/é,"));
    ok(&ann, "write /co/é,/g three");
    super::all(&admin, "write -p /own/f x; zones split /own --independent");
    let said = String::from_utf8(admin.run(["restrict", "/own"]).stderr).unwrap();
    let advice = "unshare /own --with +everyone";
    assert!(said.contains(advice), "{said}");
    ok(&admin, advice);
    ann.fails(["cat", "/own/f"]);

    ok(&admin, "zones adopt /co/é,");
    refused(&ann, "write /co/é,/g four", "your role");
    assert_eq!(ok(&bob, "cat /co/é,/x/f"), "one");
    refused(&bob, "cat /co/é,/g", "no such file");
}

#[test]
fn adopting_gives_back_no_role_that_was_taken_away() {
    let home = Home::new();
    let node = home.start();
    let (admin, eve) = (node.cli(), node.cli_with(&key(&node, "eve")));
    for line in [
        "write -p /co/eng/f one",
        "restrict /co",
        "share /co --with eve",
        "zones split /co/eng --independent",
        "unshare /co --with eve",
        "zones adopt /co/eng",
    ] {
        ok(&admin, line);
    }
    refused(&eve, "cat /co/eng/f", "no such file");
    ok(&admin, "share /co --with eve");
    ok(&eve, "cat /co/eng/f");
}

#[test]
fn why_checks_both_sides_of_a_mount() {
    let home = Home::new();
    let node = home.start();
    let (admin, eve) = (node.cli(), node.cli_with(&key(&node, "eve")));
    for line in [
        "zones create eng --at /co/eng",
        "write /co/eng/f one",
        "restrict /co",
        "share /co/eng --with eve",
    ] {
        ok(&admin, line);
    }
    eve.fails(["cat", "/co/eng/f"]);
    assert!(
        !admin
            .run(["why", "eve", "read", "/co/eng/f"])
            .status
            .success()
    );
    ok(&admin, "share /co --with eve");
    ok(&eve, "cat /co/eng/f");
    ok(&admin, "why eve read /co/eng/f");
}

#[test]
fn a_role_that_a_denial_cancels_does_not_show_the_mount_point() {
    let home = Home::new();
    let node = home.start();
    let (admin, bob) = (node.cli(), node.cli_with(&key(&node, "bob")));
    for (script, sees) in [
        (
            "write -p /co/deal/d/f x; restrict /co; zones split /co/deal; share /co/deal/d/f --with bob",
            true,
        ),
        ("share /co/deal/d --with bob --as denied", false),
        ("mv /co/deal/d/f /co/deal/f", true),
        ("mv /co/deal/f /co/deal/d/f", false),
        ("unshare /co/deal/d --with bob", true),
    ] {
        super::all(&admin, script);
        assert_eq!(ok(&bob, "ls /").contains("co"), sees, "{script}");
    }
}

#[test]
fn the_subzone_of_zone_format_14_follows_its_parent() {
    let home = crate::crash::sample("zone-format-14");
    let node = home.start();
    let (admin, ann) = (node.cli(), node.cli_with(&key(&node, "ann")));
    assert_eq!(ok(&ann, "cat /co/eng/f.txt"), "new");
    assert_eq!(ok(&admin, "cat /co/eng/f.txt --at before"), "old");
    assert_eq!(ok(&admin, "cat /co/eng/f.txt --version 1"), "old");
    assert_eq!(ok(&admin, "cat /co/eng/moved.txt --version 1"), "one");
    refused(
        &admin,
        &format!("write /co/eng/g {}", "x".repeat(2000)),
        "quota",
    );
    refused(&ann, "rm /co/eng/f.txt", "your role");
    ok(&admin, "restrict /co --lift");
    ok(&ann, "rm /co/eng/f.txt");
}
