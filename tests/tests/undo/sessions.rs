//! Tests `nexus diff --session` across renames and proposals.

use nexus_tests::{Cli, Home};

use super::team::ok;

/// Returns the lines that a command shows as added.
fn added(cli: &Cli, line: &str) -> Vec<String> {
    let shown = ok(cli, line);
    assert!(!shown.contains(".run-"), "{shown}");
    let lines = shown.lines().filter(|it| !it.starts_with("+++"));
    Vec::from_iter(lines.filter_map(|it| Some(it.strip_prefix('+')?.to_owned())))
}

#[test]
fn a_path_selects_the_edits_from_before_a_rename_too() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    ok(&cli, "write -p /old/in/f one\n");
    ok(&cli, "--session a write /old/in/f one\ntwo\n");
    ok(&cli, "--session a write /elsewhere other\n");
    ok(&cli, "--session a mv /old /new");
    ok(&cli, "--session a write /new/in/f one\ntwo\nthree\n");
    for path in ["/new", "/new/in", "/new/in/f"] {
        let line = format!("diff {path} --session a");
        assert_eq!(added(&cli, &line), ["two", "three"], "{path}");
    }
}

#[test]
fn a_session_can_edit_a_file_before_and_after_a_split() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    ok(&cli, "write -p /p/f one\n");
    ok(&cli, "--session a write /p/f one\ntwo\n");
    ok(&cli, "zones split /p");
    ok(&cli, "--session a write /p/f one\ntwo\nthree\n");
    for line in ["diff --session a", "diff /p/f --session a"] {
        assert_eq!(added(&cli, line), ["two", "three"], "{line}");
    }
}

#[test]
fn a_proposing_key_sees_the_diff_of_its_session() {
    for split in ["sync", "zones split /p"] {
        let home = Home::new();
        let node = home.start();
        let admin = node.cli();
        ok(&admin, "write -p /p/f 1\n2\n3\n");
        ok(&admin, split);
        let agent = node.cli_with(&ok(&admin, "keys create coder --agent --rights propose"));
        ok(&agent, "--session task write /p/f a\n1\n2\n3\n");
        ok(&admin, "write /p/f 1\n2\n3\nadmin\n");
        ok(&agent, "--session task write /p/f a\nb\n1\n2\n3\nadmin\n");
        ok(&agent, "--session task write /p/new c\n");
        assert_eq!(added(&agent, "diff --session task"), ["a", "b", "c"]);
    }
}

#[test]
fn an_accepted_session_leads_to_its_merge_and_can_be_undone() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    ok(&admin, "write -p /p/f one");
    let secret = ok(&admin, "keys create coder --agent --rights propose");
    let id = secret.split('-').nth(1).unwrap();
    ok(&node.cli_with(&secret), "--session task write /p/f two");
    let refusal = || admin.fails(["diff", "--session", "task"]);
    assert!(refusal().contains("changed no file that you can see"));

    ok(&admin, &format!("proposals show {id}"));
    ok(&admin, &format!("proposals accept {id}"));
    let log = ok(&admin, "log --actor agent:coder");
    let merge = log.split_whitespace().next().unwrap();
    let said = refusal();
    assert!(
        said.contains(&format!("revision {};", &merge[1..])),
        "{said}"
    );
    ok(&admin, "undo --session task");
    assert_eq!(ok(&admin, "cat /p/f"), "one");
}
