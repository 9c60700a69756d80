//! Checks compatibility with earlier releases. `tests/released` has a folder for each release, with
//! data that the release stored and with programs and scripts that were written for it.

use std::path::{Path, PathBuf};
use std::process::Command;

use nexus_tests::{Home, binary, client_tool, run, sh};
use serde_json::Value;

/// The commits of the releases whose folders contain stored data and shell scripts.
const RELEASES: [&str; 1] = ["f97f19b"];

/// The commands whose output was recorded with each release. `{start}` is replaced by the revision
/// in the release's `start` file.
const QUESTIONS: &[&[&str]] = &[
    &["tree", "/"],
    &["ls", "-l", "/p/src", "--json"],
    &["cat", "/p/src/f1.txt"],
    &["cat", "/p/src/f1.txt", "--at", "{start}"],
    &["versions", "/p/src/f1.txt", "--json"],
    &["cat", "/p/src/f2.txt"],
    &["cat", "/p/docs/with space/café.md", "--at", "{start}"],
    &["stat", "/p/src/link", "--json"],
    &["meta", "get", "/p/src/f3.txt"],
    &["find", "--tag", "keep"],
    &["snapshot", "list", "/p", "--json"],
    &["diff", "/p", "{start}", "latest", "--json"],
    &["log", "--session", "run-1", "--json"],
    &["log", "--json"],
    &["tree", "/q"],
    &["cat", "/q/src/f7.txt"],
    &["cat", "/q/src/f9.txt"],
    &["workspace", "list", "--json"],
    &["retention", "list", "--json"],
    &["grep", "-l", "line 12 ", "/q"],
    &["glob", "**/*.rs"],
    &["lineage", "/q/src/f7.txt", "--json"],
    &["verify"],
];

/// A data folder written by any release opens completely, and the recorded commands produce the
/// same output.
#[test]
fn what_a_release_stored_opens_whole() {
    for release in RELEASES {
        let home = Home::new();
        unpack(&folder(release).join("data.tar.xz"), home.folder());
        check_answers(release, &home, &text(release, "key"));
    }
}

/// An archive that any release exported is imported whole.
#[test]
fn an_archive_of_a_release_comes_back_whole() {
    for release in RELEASES {
        let home = Home::new();
        let archive = home.folder().join("zone.archive");
        unpack(&folder(release).join("zone.archive.xz"), &archive);
        let node = binary("nexus-node");
        let on_data = |arguments: &[&str]| {
            let mut command = Command::new(&node);
            command.arg("--data").arg(home.data()).args(arguments);
            run(&mut command)
        };
        on_data(&["import-zone", archive.to_str().expect("it is UTF-8")]);
        let said = on_data(&["admin-key"]);
        let key = said.split_whitespace().find(|word| word.starts_with("sk-"));
        check_answers(release, &home, key.expect("it prints the key"));
    }
}

/// A program that embeds a release works on.
#[test]
fn a_program_that_embeds_the_crates_works_unchanged() {
    run(&mut Command::new(binary("released-embedder")));
}

/// A program that builds its own server from the crates of `faa5470` still works.
#[test]
fn a_program_that_hosts_zones_works_unchanged() {
    run(&mut Command::new(binary("released-host")));
}

/// A program that calls a node works on.
#[test]
fn a_program_that_calls_a_node_works_unchanged() {
    let home = Home::new();
    let node = home.start();
    let mut caller = Command::new(binary("released-caller"));
    caller.env("NEXUS_URL", node.url());
    caller.env("NEXUS_API_KEY", node.key());
    run(&mut caller);
}

/// Every route, method, command and flag of a release is there and answers as it did.
#[test]
fn routes_methods_commands_and_flags_stay() {
    for release in RELEASES {
        let mut shell = Command::new("bash");
        shell.arg(folder(release).join("shell/shell.sh"));
        shell.env("NODE", binary("nexus-node"));
        shell.env("NEXUS", binary("nexus"));
        run(&mut shell);
    }
}

/// A program that was written against the crates of `cbff67d5` still works.
#[test]
fn a_program_for_a_team_works_unchanged() {
    run(&mut Command::new(binary("released-team")));
}

/// A program that was written against the Python package of `cbff67d5` still works.
#[test]
fn a_python_program_works_unchanged() {
    let home = Home::new();
    let node = home.start();
    let package = concat!(env!("CARGO_MANIFEST_DIR"), "/../clients/python/src");
    run(client_tool("python")
        .arg(folder("cbff67d5").join("python/program.py"))
        .current_dir(home.folder())
        .env("PYTHONPATH", package)
        .env("NEXUS_URL", node.url())
        .env("NEXUS_API_KEY", node.key()));
}

#[test]
fn both_programs_print_their_version_and_commit() {
    let checkout = Path::new(env!("CARGO_MANIFEST_DIR"));
    let commit = sh(checkout, "git rev-parse --short=8 HEAD");
    for name in ["nexus", "nexus-node"] {
        let expected = format!("{name} {} ({commit})", env!("CARGO_PKG_VERSION"));
        assert_eq!(run(Command::new(binary(name)).arg("--version")), expected);
    }
}

fn folder(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("released")
        .join(release)
}

fn text(release: &str, name: &str) -> String {
    let text = std::fs::read_to_string(folder(release).join(name));
    text.expect("it is part of the checkout").trim().to_owned()
}

/// Unpacks a folder, or a single file.
fn unpack(packed: &Path, to: &Path) {
    const UNPACK: &str = "\
import lzma, shutil, sys, tarfile
packed, to = sys.argv[1:]
if packed.endswith('.tar.xz'):
    tarfile.open(packed).extractall(to)
else:
    shutil.copyfileobj(lzma.open(packed), open(to, 'wb'))";
    let mut python = Command::new("python3");
    run(python.args(["-c", UNPACK]).arg(packed).arg(to));
}

#[track_caller]
fn check_answers(release: &str, home: &Home, key: &str) {
    home.knows_admin_key(key);
    let node = home.start();
    let start = text(release, "start");
    let mut said = String::new();
    for question in QUESTIONS {
        let words = question.iter().map(|word| word.replace("{start}", &start));
        let words: Vec<String> = words.collect();
        let output = node.cli().run(&words);
        said += &format!("$ nexus {}\n", words.join(" "));
        said += &String::from_utf8_lossy(&output.stdout);
        said += &String::from_utf8_lossy(&output.stderr);
        said += &format!("= {}\n", output.status.code().expect("it ends by itself"));
    }
    let noted = text(release, "answers.txt");
    let noted = noted
        .lines()
        .take_while(|line| !line.starts_with("/p/src/large.txt "));
    let mut lines = said.lines();
    for (number, noted) in (1..).zip(noted) {
        let now = lines.next().unwrap_or_default();
        assert!(
            says(&value(noted), &value(now)),
            "{release}, line {number} of its answers: was\n{noted}\nand is\n{now}"
        );
    }
    assert_eq!(lines.next(), None, "there is more than there was");
}

fn value(line: &str) -> Value {
    serde_json::from_str(line).unwrap_or_else(|_| Value::String(line.to_owned()))
}

/// Whether a new answer still says all that the old one said: fields may be added.
fn says(old: &Value, new: &Value) -> bool {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => old
            .iter()
            .all(|(key, old)| new.get(key).is_some_and(|new| says(old, new))),
        (Value::Array(old), Value::Array(new)) => {
            old.len() == new.len() && old.iter().zip(new).all(|(old, new)| says(old, new))
        }
        (old, new) => old == new,
    }
}
