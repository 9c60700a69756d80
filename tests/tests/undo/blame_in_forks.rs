//! Tests `nexus blame` in forks and proposals that contain a subzone.

use nexus_tests::{Cli, Home};

use super::team::{Team, ok};
use crate::proposing::proposing_key;

fn all(cli: &Cli, script: &str) {
    for line in script.split("; ") {
        ok(cli, line);
    }
}

/// Returns the author of each line, after `^` if the line is marked as possibly older.
fn authors(cli: &Cli, path: &str) -> String {
    let json = ok(cli, &format!("blame {path} --json"));
    assert!(!json.contains(".run-"), "{json}");
    let author = |line: &str| {
        let mark = if line.starts_with('^') { "^" } else { "" };
        let mut words = line.split_whitespace();
        let name = words.find_map(|it| it.strip_prefix("user:").or(it.strip_prefix("agent:")));
        format!("{mark}{}", name.unwrap_or_default())
    };
    Vec::from_iter(ok(cli, &format!("blame {path}")).lines().map(author)).join(" ")
}

fn accept(reviewer: &Cli, key: &str) {
    let id = &key[3..15];
    all(
        reviewer,
        &format!("proposals show {id}; proposals accept {id}"),
    );
}

#[test]
fn lines_keep_their_authors_through_updates_and_merges() {
    for split in ["sync", "zones split /p/sub"] {
        let home = Home::new();
        let node = home.start();
        let Team {
            lead, coder, ann, ..
        } = Team::of(&node);
        let key = proposing_key(&node, "bot");
        let bot = node.cli_with(&key);
        all(&lead, &format!("mkdir -p /p/sub; {split}"));
        ok(&lead, "write /p/sub/f 1\n2\n3\n4\n");
        ok(&ann, "write /p/sub/f 1\nA\n3\n4\n");
        all(&lead, "fork /p /try; fork /try /again");
        ok(&coder, "write /try/sub/f C\nA\n3\n4\n");
        ok(&bot, "write /p/sub/f 1\nA\n3\nB\n");
        assert_eq!(authors(&bot, "/p/sub/f"), "admin ann admin bot", "{split}");
        accept(&ann, &key);
        all(&lead, "update /try; merge /try");
        for reader in [&lead, &ann] {
            for (path, expected) in [
                ("/try/sub/f", "coder ann admin bot"),
                ("/p/sub/f", "coder ann admin bot"),
                ("/again/sub/f", "admin ann admin admin"),
            ] {
                assert_eq!(authors(reader, path), expected, "{split}: {path}");
            }
        }
    }
}

#[test]
fn what_was_saved_in_a_restricted_directory_stays_hidden() {
    let home = Home::new();
    let node = home.start();
    let Team {
        lead, coder, ann, ..
    } = Team::of(&node);
    all(&lead, "mkdir -p /p/sub/closed; zones split /p/sub");
    ok(&coder, "write /p/sub/closed/f 1\n");
    all(
        &lead,
        "restrict /p/sub/closed; write /p/sub/closed/f 1\n2\n",
    );
    all(&lead, "mv /p/sub/closed/f /p/sub/f; fork /p /try");
    assert_eq!(authors(&lead, "/try/sub/f"), "coder admin");
    assert_eq!(authors(&ann, "/try/sub/f"), "^admin ^admin");
}

#[test]
fn a_move_between_zones_that_is_not_followed_is_marked() {
    let home = Home::new();
    let node = home.start();
    let Team { lead, ann, .. } = Team::of(&node);
    let key = proposing_key(&node, "bot");
    all(&lead, "mkdir -p /p/sub; zones split /p/sub");
    for name in ["a", "b", "sub/c", "sub/d", "sub/replaced"] {
        ok(&ann, &format!("write /p/{name} {name}"));
    }
    all(
        &lead,
        "fork /p /try; mv /try/b /try/sub/replaced; mv /try/sub/d /try/d",
    );
    assert_eq!(authors(&ann, "/try/d"), "^admin");
    ok(&lead, "merge /try");
    all(&node.cli_with(&key), "mv /p/a /p/sub/a; mv /p/sub/c /p/c");
    accept(&ann, &key);
    for (path, mover) in [
        ("/p/sub/a", "^bot"),
        ("/p/c", "^bot"),
        ("/p/sub/replaced", "^admin"),
        ("/p/d", "^admin"),
    ] {
        assert_eq!(authors(&ann, path), mover, "{path}");
        let json = ok(&ann, &format!("blame {path} --json"));
        assert!(json.contains("from another zone"), "{json}");
    }
}
