//! Tests that a person who leaves loses all access, and that no restore of a zone gives it back.

use std::process::Command;

use nexus_tests::{Cli, Home, Node, Polling, Process, WAIT_MAX, binary};

use super::{PASSWORD, add_ann};
use crate::sharing::{key, ok, refused};

#[track_caller]
fn assert_says(text: &str, phrases: &[&str]) {
    for phrase in phrases {
        assert!(text.contains(phrase), "no `{phrase}` in:\n{text}");
    }
}

fn new_key(admin: &Cli, zone: &str, user: &str) -> String {
    ok(
        admin,
        &format!("--zone {zone} keys create {user} --rights read-write"),
    )
}

/// Gives Ann something of every kind. Returns four keys that are hers, and that of a namesake.
fn settle_in(admin: &Cli, ann: &Cli) -> [String; 5] {
    for line in [
        "groups add operators ann",
        "mkdir /team",
        "zones split /team --name team",
        "zones create eng",
        "zones create acme",
        "--zone eng users add anna --email ann@example.org",
        "mkdir /jobs",
        "tasks share /jobs --submitters everyone --workers everyone",
        "tasks submit /jobs 1",
    ] {
        ok(admin, line);
    }
    for line in [
        "write -p /deals/a old",
        "restrict /deals",
        "mkdir /team/plans",
        "links create /deals",
        "agents register helper",
        "tasks next /jobs --lease 1h",
        "tasks submit /jobs 2",
    ] {
        ok(ann, line);
    }
    [
        ok(ann, "delegate fixer write /"),
        ok(admin, "keys create helper --agent --rights read-write"),
        new_key(admin, "team", "ann"),
        new_key(admin, "eng", "anna"),
        new_key(admin, "acme", "ann"),
    ]
}

#[test]
fn offboarding_ends_and_hands_over_everything_of_one_person() {
    let homes = [Home::new(), Home::new()];
    let [node, peer] = homes.each_ref().map(Home::start);
    let (admin, outside) = (node.cli(), peer.cli());
    add_ann(&node);
    let [ann, bob] = ["ann", "bob"].map(|name| node.cli_with(&key(&node, name)));
    let keys = settle_in(&admin, &ann);
    let statuses = || {
        keys.each_ref()
            .map(|it| node.http().with_key(it).read("/none").status)
    };
    ok(
        &node.cli_with(&keys[0]),
        "locks acquire /team/plans --ttl 1h",
    );
    let invitation = ok(&ann, "zones share /deals --peer home");
    ok(
        &outside,
        &format!("zones join {invitation} /joined --peer company"),
    );
    let cy = node.cli_with(&ok(&admin, "keys create cy --rights admin"));
    let invitation = ok(&cy, "zones share /team/plans --peer home");
    ok(
        &outside,
        &format!("zones join {invitation} /plans --peer team"),
    );
    for (user, path) in [("ann", "/joined"), ("cy", "/plans")] {
        ok(&admin, &format!("users disable {user}"));
        refused(&outside, &format!("ls {path}"), "disabled");
    }
    ok(&admin, "users enable ann");

    refused(&bob, "users offboard ann", "rights");
    refused(&admin, "users offboard ann --to ann", "successor");
    let preview = ok(&admin, "users offboard ann --to bob --dry-run");
    assert_says(
        &preview,
        &[
            "peer.home of /deals",
            "lock on /plans",
            "took: 2",
            "--zone acme users offboard ann",
        ],
    );
    assert_eq!(statuses(), [404; 5]);
    assert_eq!(ok(&outside, "cat /joined/a"), "old");

    let expected = preview
        .replace("Would end", "Ended")
        .replace("Would hand", "Handed");
    assert_eq!(ok(&admin, "users offboard ann --to bob"), expected);
    ok(&admin, "users enable ann");
    assert_eq!(statuses(), [401, 401, 401, 401, 404]);
    refused(&outside, "cat /joined/a", "ended");
    assert_eq!(ok(&admin, "links list"), "");
    for line in [
        "locks acquire /team/plans",
        "restrict /team/plans",
        "cat /deals/a",
    ] {
        ok(&bob, line);
    }
    assert!(ok(&bob, "tasks next /jobs").ends_with('1'));
    check_keys_for_others(&node);
    assert_says(&ok(&admin, "users offboard cy"), &["(first admin key)"]);
    check_log(&admin);
    check_last_administrator(&admin);
}

/// The valid keys that an administrator created for others are named, and no other keys are.
fn check_keys_for_others(node: &Node<'_>) {
    let admin = &node.cli();
    let dee = &node.cli_with(&ok(admin, "keys create dee --rights admin"));
    ok(dee, "keys create laptop --rights admin");
    ok(dee, "keys create tablet --rights admin");
    ok(admin, "keys revoke tablet");
    for line in ["users offboard dee --dry-run", "users offboard dee"] {
        let report = ok(admin, line);
        assert_says(
            &report,
            &["(laptop) of user:laptop", "--zone root keys revoke"],
        );
        assert_eq!(report.matches("they created the").count(), 1, "{report}");
    }
}

fn check_log(admin: &Cli) {
    assert_says(
        &ok(admin, "log --operation relations"),
        &[
            "/deals is now restricted",
            "user:ann is no longer an owner of /deals",
        ],
    );
    assert_says(
        &ok(admin, "log --operation users"),
        &["user:ann was offboarded"],
    );
}

/// A zone that loses its last administrator is reported, and can still lock others out.
fn check_last_administrator(admin: &Cli) {
    ok(
        admin,
        "--zone acme users add admin --rights admin --email ann@example.org",
    );
    assert_says(
        &ok(admin, "users offboard ann"),
        &["--zone acme keys create", "--zone acme hooks list"],
    );
    ok(admin, "--zone acme users offboard ann");
}

#[test]
fn disabling_a_user_ends_a_peers_watch_of_their_share_in_a_subzone() {
    let homes = [Home::new(), Home::new()];
    let [node, peer] = homes.each_ref().map(Home::start);
    let (admin, outside) = (node.cli(), peer.cli());
    ok(&admin, "mkdir -p /team/plans");
    ok(&admin, "zones split /team --name team");
    let cy = node.cli_with(&ok(&admin, "keys create cy --rights admin"));
    let invitation = ok(&cy, "zones share /team/plans --peer home");
    ok(
        &outside,
        &format!("zones join {invitation} /plans --peer team"),
    );
    let watch = Process::start(&mut outside.command(["--json", "watch", "/plans"]));
    Polling::by_process().until("the watch has begun and seen a write", || {
        node.http().write("/team/plans/early", "").ok();
        watch.log().contains("/plans/early")
    });

    ok(&admin, "users disable cy");
    ok(&admin, "write /team/plans/secret text");
    let said = watch.wait_for_last_words(WAIT_MAX);
    assert!(!said.contains("/plans/secret"), "{said}");
    ok(&admin, "users enable cy");
    assert_eq!(ok(&outside, "cat /plans/secret"), "text");
}

#[test]
fn a_restored_zone_keeps_leavers_out_and_a_restored_node_lists_them() {
    let (home, new) = (Home::new(), Home::new());
    let node = home.start();
    let (admin, backups) = (node.cli(), home.folder().join("backups"));
    add_ann(&node);
    let eng = node.cli_with(&ok(&admin, "zones create eng"));
    ok(&eng, "users add anna --email ann@example.org");
    ok(&eng, "users add cy");
    eng.ok_with_input(["users", "password", "cy"], PASSWORD.as_bytes());
    let keys = ["anna", "bob", "cy", "dee"].map(|user| new_key(&admin, "eng", user));
    let statuses = || {
        keys.each_ref()
            .map(|it| node.http().with_key(it).read("/none").status)
    };
    ok(&admin, &format!("backup {}", backups.display()));
    for change in ["disable bob", "delete cy", "disable dee", "enable dee"] {
        ok(&eng, &format!("users {change}"));
    }
    let restore = format!("zones restore eng --from {}", backups.display());
    ok(&admin, &format!("{restore} --replace"));
    assert_eq!(statuses(), [404, 401, 401, 404]);

    ok(&admin, "zones destroy eng --confirm eng");
    ok(&admin, "users offboard ann");
    let restored = admin.run(restore.split(' '));
    let warnings = String::from_utf8_lossy(&restored.stderr);
    assert!(restored.status.success(), "{warnings}");
    assert_says(&warnings, &["--zone root users offboard ann --to USER"]);
    assert_eq!(statuses(), [401, 401, 401, 404]);
    ok(&eng, "users enable bob");
    assert_says(&ok(&eng, "users enable cy"), &["no password"]);
    assert_eq!(statuses(), [401, 404, 401, 404]);

    let mut command = Command::new(binary("nexus-node"));
    command.env_clear().env("HOME", new.folder());
    let output = command
        .arg("--data")
        .arg(new.data())
        .arg("restore")
        .arg(backups)
        .output()
        .unwrap();
    assert_says(
        &String::from_utf8_lossy(&output.stdout),
        &[
            "zone eng: account user:cy, with its password",
            "(bob) of user:bob",
        ],
    );
}
