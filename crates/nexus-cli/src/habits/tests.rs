//! Tests the rewriting of shorthand command lines before they are parsed.

use super::*;
use crate::invocation::command;

fn translated(line: &str) -> String {
    let mut words = vec![OsString::from("nexus")];
    words.extend(line.split(' ').map(OsString::from));
    translate(&mut command(), &mut words);
    let words: Vec<_> = words.iter().map(|word| word.to_string_lossy()).collect();
    words[1..].join(" ")
}

#[test]
fn habitual_forms_are_rewritten() {
    for (typed, meant) in [
        ("du -sh /a", "du -ss /a"),
        ("du -h /a", "du -s /a"),
        ("--session ls log -5", "--session ls log -n5"),
        ("version", "--version"),
        ("snapshots", "snapshots list"),
        ("snapshot --json", "snapshot list --json"),
        ("snapshots --tag old", "snapshots list --tag old"),
        ("tags /a", "tags list /a"),
        ("stores --json", "stores list --json"),
        ("search status code", "search --words status code"),
        ("search status -n 3 a /b", "search --words status -n 3 a /b"),
    ] {
        assert_eq!(translated(typed), meant);
    }
}

#[test]
fn other_forms_are_left_alone() {
    for typed in [
        "du -h",
        "version /a",
        "backup",
        "snapshot /a",
        "snapshots --help",
        "snapshots craete",
        "snapshots --json craete",
        "snapshots show --tag old",
        "search status",
        "search status --wait /a",
        "run du -sh",
        "run -- snapshots",
        "locks run name:a -- log -5",
    ] {
        assert_eq!(translated(typed), typed);
    }
}
