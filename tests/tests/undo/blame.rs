//! Tests `nexus blame`, `nexus diff --session` and the preview of an undo, in a tree with a subzone.

use nexus_tests::{Cli, Home};

use super::team::{Team, ok};

fn write(cli: &Cli, session: &str, path: &str, content: &str) {
    cli.ok(["--session", session, "write", "-p", path, content]);
}

/// Returns the actor and the session of each line.
fn authors(cli: &Cli, path: &str) -> Vec<String> {
    let author = |line: &str| {
        let words = line.split_whitespace().skip_while(|it| !is_actor(it));
        Vec::from_iter(words.take(2)).join(" ")
    };
    cli.ok(["blame", path]).lines().map(author).collect()
}

fn is_actor(word: &str) -> bool {
    word.starts_with("user:") || word.starts_with("agent:")
}

#[test]
fn the_lines_of_a_session_are_told_apart_below_a_mount() {
    let home = Home::new();
    let node = home.start();
    let Team {
        lead, coder, ann, ..
    } = Team::of(&node);
    write(&ann, "draft", "/sub/f", "one\ntwo\n");
    ok(&lead, "zones split /sub");
    write(&coder, "task", "/sub/f", "ONE\ntwo\n");
    write(&ann, "review", "/sub/f", "ONE\ntwo\nann\n");
    write(&coder, "task", "/sub/f", "ONE\nbot\ntwo\nann\n");

    let changes = |line: &str| {
        let shown = ok(&lead, line);
        assert!(shown.contains("+++ /sub/f"), "{shown}");
        let lines = shown
            .lines()
            .filter(|it| it.len() == 4 && it.starts_with(['+', '-']));
        Vec::from_iter(lines).join(" ")
    };
    assert_eq!(changes("diff --session task"), "-one +ONE +bot");
    assert_eq!(changes("diff /sub/f --session review"), "+ann");
    assert_eq!(ok(&lead, "diff --session task --name-status"), "M\t/sub/f");
    assert_eq!(changes("undo --session task --dry-run"), "-ONE -bot +one");

    let expected = [
        "agent:coder task",
        "agent:coder task",
        "user:ann draft",
        "user:ann review",
    ];
    assert_eq!(authors(&ann, "/sub/f"), expected);
    ok(&lead, "mv /sub/f /g");
    assert_eq!(authors(&lead, "/g"), expected);
}
