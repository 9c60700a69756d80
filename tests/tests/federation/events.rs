//! Tests webhooks and workflows below and above mounts.

use std::collections::HashSet;

use nexus_tests::{Cli, Home};
use serde_json::Value;

use crate::automation::{Receiver, enable, until};
use crate::sharing::{key, ok};

fn all(cli: &Cli, lines: &[&str]) {
    for line in lines {
        ok(cli, line);
    }
}

#[test]
fn a_webhook_gets_each_visible_change_of_its_subzones_once() {
    let (home, receiver) = (Home::new(), Receiver::start());
    let start = || home.start_with(&[("NEXUS_OUTBOUND_HOSTS", "127.0.0.1")]);
    let node = start();
    let (admin, ann) = (node.cli(), node.cli_with(&key(&node, "ann")));
    all(
        &admin,
        &[
            "write -p /co/eng/ml/old x",
            "mkdir /co/eng/secret",
            "restrict /co/eng/secret",
            "mkdir /co/other",
            "zones split /co/other --independent",
        ],
    );
    let added = ann.run(["webhooks", "add", "all", &receiver.url, "--path", "/co"]);
    assert!(String::from_utf8_lossy(&added.stderr).contains("/co/other"));
    all(
        &admin,
        &[
            "zones split /co/eng",
            "zones split /co/eng/ml",
            "write /co/other/f x",
            "write /co/eng/secret/f x",
        ],
    );
    let mut ids = HashSet::new();
    let next = || serde_json::from_str::<Value>(&receiver.next().1).unwrap();
    let paths = ["/co/eng/ml/a", "/co/eng/b", "/co/c"];
    for path in paths {
        admin.ok(["write", path, "x"]);
        let event = next();
        assert_eq!(event["subject"], path, "{event}");
        assert_eq!(event["data"]["actor"], "user:admin");
        assert!(ids.insert(event["id"].to_string()));
    }
    until(&ann, "webhooks deliveries all", |it| {
        paths.iter().all(|path| it.contains(path))
    });
    assert!(node.stop().success());

    let node = start();
    // A node that stops slowly may not have stored its last deliveries.
    let mut subjects = std::iter::repeat_with(next)
        .filter(|it| !ids.contains(&it["id"].to_string()))
        .map(|it| it["subject"].clone());
    for (script, subject) in [
        ("write /co/eng/ml/d x", "/co/eng/ml/d"),
        (
            "mkdir -p /out/z; zones split /out/z; write /out/z/early x; mv /out /co/in",
            "/co/in",
        ),
        ("write /co/in/z/late x", "/co/in/z/late"),
    ] {
        super::all(&node.cli(), script);
        assert_eq!(subjects.next().unwrap(), subject);
    }

    // This node may not call the receiver.
    node.kill();
    let node = home.start();
    super::all(&node.cli(), "write /co/eng/ml/last x; rm -r /co/eng");
    node.kill();
    let node = start();
    super::all(
        &node.cli(),
        "mv /co/in /co/ops; write /co/ops/z/renamed x; rm -r /co/ops; \
         mkdir /co/new; zones split /co/new; write /co/new/brief x; mv /co/new /away",
    );
    let mut missing = vec!["/co/eng/ml/last", "/co/ops/z/renamed", "/co/new/brief"];
    while !missing.is_empty() {
        let subject = subjects.next().unwrap();
        missing.retain(|it| subject != *it);
    }
}

#[test]
fn a_directory_that_arrives_triggers_for_the_files_of_its_subzones() {
    let home = Home::new();
    let node = home.start();
    let (admin, ann) = (node.cli(), node.cli_with(&key(&node, "ann")));
    let text = "on: { files: { paths: '/in/**' } }\nsteps:\n\
        - write: { path: /seen, append: true, content: '{{ event.path }} ' }";
    enable(&ann, "/.nexus/workflows/note.yaml", text);
    super::all(
        &admin,
        "write -p /out/a/b/1 x; write -p /out/a/hr/pay x; restrict /out/a/hr; zones split /out/a; \
         zones split /out/a/b; zones create other --at /out/other; write /out/other/f x",
    );
    let mut expected = Vec::new();
    for (script, paths) in [
        (
            "write /out/a/2 x; mv /out /in; write /in/a/3 x",
            "/in/a/b/1 /in/a/2 /in/a/3",
        ),
        ("mv /in/a/b /in/a/c", "/in/a/c/1"),
        ("mv /in/a /in/d", "/in/d/c/1 /in/d/2 /in/d/3"),
        (
            "--session s rm -r /in/d; undo --session s",
            "/in/d/c/1 /in/d/2 /in/d/3",
        ),
        ("write /in/d/c/4 x; write /in/d/5 x", "/in/d/c/4 /in/d/5"),
        ("write /in/d/c/6 x; rm -r /in/d/c", "/in/d/c/6"),
        (
            "write /in/d/7 x; mv /in/d /away; write /away/8 x",
            "/in/d/7",
        ),
        (
            "mkdir -p /in/e/f /in/g; zones split /in/e; zones split /in/e/f; write /in/e/f/1 x; rm -r /in/e; \
             zones split /in/g; write /in/g/2 x",
            "/in/e/f/1 /in/g/2",
        ),
    ] {
        super::all(&admin, script);
        expected.extend(paths.split(' '));
        let seen = until(&admin, "cat /seen", |it| {
            it.split_whitespace().count() >= expected.len()
        });
        let mut seen = Vec::from_iter(seen.split_whitespace());
        seen.sort_unstable();
        expected.sort_unstable();
        assert_eq!(seen, expected, "{script}");
    }
}

#[test]
fn a_workflow_keeps_working_when_its_directory_is_split() {
    let home = Home::new();
    let node = home.start();
    let (admin, ann) = (node.cli(), node.cli_with(&key(&node, "ann")));
    all(
        &admin,
        &["write -p /co/in/old.md x", "write -p /co/in/.new/b.md x"],
    );
    let text = "on: { files: { paths: '**/*.md' } }\nsteps:\n\
        - copy: { to: /copies/ }\n\
        - write: { path: index.md, append: true, content: '{{ event.name }};' }";
    enable(&ann, "/co/.nexus/workflows/index.yaml", text);
    all(
        &admin,
        &[
            "zones split /co",
            "zones split /co/in",
            "write /co/in/a.md one",
        ],
    );
    node.kill();

    let node = home.start();
    let admin = node.cli();
    until(&admin, "cat /co/index.md", |it| it == "a.md;");
    ok(&admin, "mv /co/in/.new /co/in/new");
    until(&admin, "cat /co/index.md", |it| it == "a.md;b.md;");
    assert_eq!(ok(&admin, "cat /copies/a.md"), "one");
    assert!(ok(&admin, "workflows list").contains("enabled"));

    ok(&admin, "ln -s ../old.md /co/in/new/link");
    ok(&admin, "mv /co/in/new/link /co/in/new/link.md");
    until(&admin, "workflows executions --json", |it| {
        it.contains("automation follows a symbolic link only")
    });
    assert_eq!(ok(&admin, "cat /co/index.md"), "a.md;b.md;");
}

#[test]
fn automation_does_not_start_to_cross_a_border() {
    let (home, receiver) = (Home::new(), Receiver::start());
    let node = home.start_with(&[("NEXUS_OUTBOUND_HOSTS", "127.0.0.1")]);
    let admin = node.cli();
    let own = "/team/.nexus/workflows/own.yaml";
    let on = "on: { tool: true }\ndescription: A test\nsteps:\n";
    enable(
        &admin,
        own,
        &format!("{on}- write: {{ path: out, content: x }}"),
    );
    let search = "- { name: s, search: { query: x } }\n\
        - write: { path: found, content: '{{ steps.s.missing }}' }";
    enable(
        &admin,
        "/.nexus/workflows/find.yaml",
        &format!("{on}{search}"),
    );
    admin.ok(["webhooks", "add", "old", &receiver.url, "--path", "/team"]);
    ok(&admin, "zones split /team --independent");

    admin.run(["workflows", "run", own]);
    until(&admin, "workflows executions --json", |it| {
        it.contains("did not cross this mount")
    });
    admin.ok(["workflows", "enable", own]);
    admin.ok(["workflows", "run", own]);
    until(&admin, "cat /team/out", |it| it == "x");
    ok(&admin, "workflows run find");
    until(&admin, "cat /found", |it| {
        it.contains("/team was not searched")
    });
    until(&admin, "webhooks list --json", |it| {
        it.contains("/team is left out")
    });
    assert!(!ok(&admin, "webhooks deliveries old").contains("/team/out"));
}
