//! Tests roles, groups, delegation and relationships on a real node.

use nexus_tests::{Cli, Home, Node};

mod history;
mod leaks;
mod links;
mod new_readers;
mod overriding;
mod reports;
mod revoked;
mod run_forks;

pub(crate) fn key(node: &Node<'_>, name: &str) -> String {
    node.cli()
        .ok(["keys", "create", name, "--rights", "read-write"])
        .trim()
        .to_owned()
}

#[track_caller]
pub(crate) fn ok(cli: &Cli, line: &str) -> String {
    cli.ok(line.split(' ')).trim().to_owned()
}

#[track_caller]
pub(crate) fn refused(cli: &Cli, line: &str, words: &str) {
    let said = cli.fails(line.split(' '));
    assert!(said.contains(words), "{line}: {said}");
}

/// A role applies from the next request, follows a rename and survives a crash. Its removal also
/// applies from the next request.
#[test]
fn a_directory_is_restricted_shared_and_taken_back() {
    let home = Home::new();
    let node = home.start();
    let keys = ["ann", "bob"].map(|name| key(&node, name));
    let [ann, bob] = keys.each_ref().map(|key| node.cli_with(key));
    ok(&ann, "write -p /reports/2026/q1 profit");
    ok(&ann, "write /reports/salaries high");
    refused(&bob, "restrict /reports", "only owners and administrators");
    ok(&ann, "restrict /reports");
    assert_eq!(ok(&bob, "ls /"), "");
    refused(&bob, "cat /reports/salaries", "no such file");
    refused(&bob, "mkdir /reports", "taken");

    ok(&node.cli(), "group add interns bob");
    ok(&node.cli(), "group add auditors interns");
    ok(&ann, "share /reports/2026 --with auditors --until friday");
    ok(&ann, "mv /reports /books");
    node.kill();

    let node = home.start();
    let [ann, bob] = keys.each_ref().map(|key| node.cli_with(key));
    assert_eq!(ok(&bob, "ls /books").trim_end_matches('/'), "2026");
    assert_eq!(ok(&bob, "cat /books/2026/q1"), "profit");
    refused(&bob, "write /books/2026/q1 loss", "your role");
    assert_eq!(
        ok(&bob, "why bob read /books/2026/q1"),
        "yes\n  group:auditors is viewer at /books/2026\n  group:interns is in group:auditors\n  user:bob is in group:interns"
    );
    assert!(ok(&bob, "who /books/2026").contains("owner   user:ann  from /books"));
    refused(
        &ann,
        "unshare /books/2026 --with bob",
        "no role directly on this path",
    );
    ok(&node.cli(), "group remove interns bob");
    refused(&bob, "cat /books/2026/q1", "no such file");

    ok(&ann, "share /books/2026 --with bob --as editor");
    ok(&bob, "mkdir /books/2026/mine");
    refused(
        &bob,
        "restrict /books/2026/mine",
        "only owners and administrators",
    );
    refused(&bob, "mv /books/2026 /taken", "your role");
    ok(&ann, "unshare /books/2026 --with bob");
    assert_eq!(ok(&bob, "log"), "");
}

#[test]
fn what_is_done_to_a_whole_tree_takes_a_role_on_all_of_it() {
    let home = Home::new();
    let node = home.start();
    let (admin, bob) = (node.cli(), node.cli_with(&key(&node, "b*:b")));
    ok(&bob, "mkdir /project");
    let made = node.http().revision();
    ok(&admin, "write -p /project/secrets/token t");
    ok(&admin, "share /project/secrets --with b*:b --as denied");
    let restore = format!("restore /project --to {made}");
    for line in [
        "cp -r nx:/project nx:/copy",
        "fork /project /fork",
        "rm -r /project",
        "mv /project /moved",
        &restore,
    ] {
        refused(&bob, line, "part of it is restricted");
    }
    let undone = bob.run(["undo", &made.to_string(), "--on-conflict", "force"]);
    assert!(!format!("{undone:?}").contains("secrets"), "{undone:?}");
    assert_eq!(ok(&admin, "cat /project/secrets/token"), "t");
    for (line, words) in [
        ("share /project --with nobody", "has this name"),
        ("share /project --with b*:b", "your own role"),
        ("share /gone --with admin", "no such file"),
        (
            "share /project --with everyone --as editor",
            "only be given the viewer role",
        ),
        (
            "share /project --with admin --until 2020-01-01",
            "in the future",
        ),
        ("group add mine admin", "rights"),
    ] {
        refused(&bob, line, words);
    }
    refused(
        &admin,
        "restrict /project/secrets/token",
        "only a directory",
    );
}

#[test]
fn no_restriction_is_lost_in_a_mounted_store_or_told_by_a_policy() {
    let (home, folder) = (Home::new(), tempfile::tempdir().expect("there is room"));
    let node = home.start_with(&[("NEXUS_MOUNTABLE", "file:")]);
    let (admin, bob) = (node.cli(), node.cli_with(&key(&node, "bob")));
    admin.ok([
        "mount-store",
        &format!("file:{}", folder.path().display()),
        "/store",
    ]);
    ok(&admin, "mkdir -p /store/folder /project/secrets");
    refused(&admin, "restrict /store/folder", "restrict the whole store");
    ok(&admin, "restrict /project/secrets");
    refused(
        &admin,
        "mv /project /store/project",
        "attached store cannot keep",
    );
    ok(&admin, "retention set /project/secrets/* --max-versions 9");
    assert!(!ok(&bob, "log").contains("secrets"));
    ok(&admin, "restrict /store");
    ok(&admin, "restrict /");
    ok(&bob, "lock acquire name:deploy");
}

/// An agent may do what who delegated may at that moment, passes on less, and ends with any link.
#[test]
fn a_delegation_is_never_more_than_each_of_its_links() {
    let home = Home::new();
    let node = home.start();
    let own = key(&node, "ann");
    let (admin, ann) = (node.cli(), node.cli_with(&own));
    ok(&admin, "write -p /project/src/a old");
    ok(&admin, "restrict /");
    ok(&admin, "share / --with ann --as owner");
    let first = ok(&ann, "delegate agent:fixer write /project --for 2h");
    let fixer = node.cli_with(&first);
    ok(&fixer, "write /project/src/a new");
    refused(&fixer, "write /outside x", "prefix");
    refused(
        &fixer,
        "share /project --with everyone",
        "only owners and administrators",
    );
    refused(&fixer, "delegate helper read /", "cannot exceed your own");
    let helper = node.cli_with(&ok(&fixer, "delegate helper read /project/src --for 30d"));
    refused(
        &helper,
        "delegate third write /project/src",
        "cannot exceed your own",
    );
    refused(&helper, &format!("keys revoke {first}"), "rights");
    assert_eq!(ok(&ann, "delegate --list").lines().count(), 2);
    assert!(ok(&ann, "log --path /project/src/a").contains("for user:ann"));
    ok(&ann, &format!("undo --delegation {first}"));
    assert_eq!(ok(&helper, "cat /project/src/a"), "old");

    ok(&ann, "share /project/src --with agent:fixer --as denied");
    refused(&helper, "cat /project/src/a", "no such file");
    ok(&admin, "share / --with ann --as viewer");
    refused(&fixer, "write /project/b x", "your role");
    ok(&ann, &format!("keys revoke {first}"));
    refused(&helper, "whoami", "invalid, expired or revoked");

    let second = node.cli_with(&ok(&ann, "delegate fixer write /"));
    ok(&admin, &format!("keys update {own} --rights read-only"));
    refused(&second, "mkdir /c", "read-only");
    ok(&admin, &format!("keys revoke {own}"));
    refused(&second, "whoami", "invalid, expired or revoked");
}

#[test]
fn a_program_keeps_the_permissions_of_its_own_things() {
    let home = Home::new();
    let node = home.start();
    let schema = "\u{feff}caveat on(day string, today string) { day == today }\r\n\
        definition report { relation reader: user with on | group#member\r\n permission read = reader }";
    let utf16: Vec<u8> = schema.encode_utf16().flat_map(u16::to_le_bytes).collect();
    node.cli()
        .ok_with_input(["relations", "schema", "-"], &utf16);
    ok(
        &node.cli(),
        r#"relations write report:plan#reader@group:eng#member group:eng#member@user:ann report:plan#reader@user:bob[on:{"day":"mon"}]"#,
    );
    refused(
        &node.cli(),
        "relations write report:plan#writer@user:ann",
        "writer",
    );
    node.kill();

    let node = home.start();
    let cli = node.cli();
    assert!(ok(&cli, "relations check report:plan#read@user:ann").starts_with("yes"));
    assert_eq!(
        cli.run(["relations", "check", "report:plan#read@user:bob"])
            .status
            .code(),
        Some(1)
    );
    assert_eq!(
        ok(
            &cli,
            r#"relations lookup report#read@user:bob --facts {"today":"mon"}"#
        ),
        "report:plan"
    );
    assert_eq!(
        ok(&cli, "relations lookup report:plan#read@user"),
        "user:ann\nby facts: user:bob"
    );
    ok(&cli, "relations delete report:plan#reader@user:bob");
    assert_eq!(
        ok(&cli, "relations list report"),
        "report:plan#reader@group:eng#member"
    );
}
