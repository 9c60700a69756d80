//! Tests for `nexus erase`, and for the other ways in which a document's text is removed from a
//! node.

use std::fs;
use std::path::{Path, PathBuf};

use nexus_tests::{Cli, Cluster, Home};
use serde_json::Value;

use crate::automation::{enable, until};
use crate::sharing::{key, ok, refused};

pub(crate) const MARKER: &str = "rosebud-4711";

/// Returns the files below a folder that contain `text`.
fn files_with(folder: &Path, text: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        found.extend(files_with(&entry.path(), text));
        let bytes = fs::read(entry.path()).unwrap_or_default();
        if String::from_utf8_lossy(&bytes).contains(text) {
            found.push(entry.path());
        }
    }
    found
}

#[track_caller]
pub(crate) fn assert_nowhere(home: &Home, text: &str) {
    assert_eq!(files_with(&home.data(), text), [] as [PathBuf; 0], "{text}");
}

/// Writes three versions of a file: one stored inline, one as a single blob and one in chunks.
/// Each starts with the marker, which compression therefore leaves readable.
pub(crate) fn write_versions(cli: &Cli, path: &str) {
    for times in [1, 2_000, 150_000] {
        cli.ok_with_input(["write", "-p", path], MARKER.repeat(times).as_bytes());
    }
}

fn erase(cli: &Cli, path: &str) -> Value {
    let said = cli.ok(["erase", "--yes", "--json", path]);
    said.parse().expect("it is JSON")
}

fn succeeded(cli: &Cli, runs: usize) {
    until(cli, "workflow runs", |said| {
        said.matches("succeeded").count() == runs
    });
}

#[test]
fn after_an_erasure_no_file_of_the_data_folder_has_the_text() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let reading = "on: {files: 'hr/*.pdf'}\nsteps: [{parse: {}}]";
    enable(&cli, "/.nexus/workflows/read.yaml", reading);
    let asking = "on: {manual: true}\nsteps: [{parse: {path: hr/note.txt}}]";
    enable(&cli, "/.nexus/workflows/ask.yaml", asking);
    write_versions(&cli, "/hr/old.txt");
    ok(&cli, "rm /hr/old.txt");
    ok(&cli, &format!("write /hr/note.txt {MARKER}"));
    ok(&cli, &format!("meta set /hr/note.txt summary={MARKER}"));
    ok(&cli, &format!("tag add /hr/note.txt {MARKER}"));
    let pdf = include_bytes!("../samples/documents/contract.pdf");
    cli.ok_with_input(["write", "/hr/contract.pdf"], pdf);
    ok(&cli, "workflow run ask");
    succeeded(&cli, 2);
    let parsed = ok(&cli, "cat --text /hr/contract.pdf");
    let word = parsed.split_whitespace().max_by_key(|word| word.len());
    let word = word.expect("it has text");
    let kept = "kept ".repeat(5_000);
    cli.ok_with_input(["write", "/kept.txt"], kept.as_bytes());
    ok(&cli, "snapshot create /");
    let stat: Value = ok(&cli, "stat --json /hr/note.txt")
        .parse()
        .expect("it is JSON");
    let etag = stat["etag"].as_str().expect("a file has one");
    assert!(
        cli.ok(["sql", "select value from metadata"])
            .contains(MARKER)
    );
    until(&cli, "search rosebud", |said| said.contains("note.txt"));
    for text in [MARKER, word, etag] {
        assert!(!files_with(&home.data(), text).is_empty(), "{text}");
    }

    let report = erase(&cli, "/hr");
    assert_eq!(
        (&report["files"], &report["versions"]),
        (&3.into(), &5.into())
    );
    assert!(report["out_of_reach"].to_string().contains("backups"));
    for text in [MARKER, word, etag] {
        assert_nowhere(&home, text);
    }
    assert_eq!(ok(&cli, "workflow runs"), "");
    assert!(!String::from_utf8_lossy(&cli.run(["search", "rosebud"]).stdout).contains("/hr"));
    ok(&cli, "write /later.txt x");
    node.kill();
    let node = home.start();
    assert_eq!(node.cli().ok(["cat", "/kept.txt"]), kept);
    assert_eq!(ok(&node.cli(), "cat /later.txt"), "x");
    ok(&node.cli(), "verify");
    assert_nowhere(&home, MARKER);
}

#[test]
fn it_takes_an_administrator_who_confirms() {
    let home = Home::new();
    let node = home.start();
    let (cli, ann) = (node.cli(), node.cli_with(&key(&node, "ann")));
    ok(&ann, "write /a mine");
    ok(&ann, "write /copy mine");
    refused(&ann, "erase --yes /a", "admin");
    refused(&ann, "erase --dry-run /a", "admin");
    let plan = ok(&cli, "erase --dry-run /a");
    assert!(
        plan.contains("would erase 1 file") && plan.contains("/copy"),
        "{plan}"
    );
    for answer in ["", "no\n"] {
        let asked = cli.run_with_input(["erase", "/a"], answer.as_bytes());
        assert!(String::from_utf8_lossy(&asked.stderr).contains("nothing was erased"));
    }
    let http = node.http();
    let request = http.request("POST", "/api/v2/erase");
    let request = request.header("content-type", "application/json");
    assert_eq!(request.body(r#"{"path": "/a"}"#).send().status, 400);
    assert_eq!(ok(&cli, "cat /a"), "mine");

    assert!(
        cli.ok_with_input(["erase", "/a"], b"yes\n")
            .contains("erased 1 file")
    );
    cli.fails(["cat", "/a"]);
    assert_eq!(ok(&cli, "cat /copy"), "mine");
}

#[test]
fn a_cluster_erases_on_every_member_and_says_that_its_log_keeps_the_data() {
    let cluster = Cluster::of(3);
    let cli = cluster.cli((cluster.leader(0) + 1) % 3);
    write_versions(&cli, "/a");
    let then = ok(&cli, "sync");
    let then = then.rsplit(' ').next().expect("it names a revision");
    let report = erase(&cli, "/a");
    assert!(
        report["out_of_reach"]
            .to_string()
            .contains("cluster's Raft log")
    );
    for member in 0..3 {
        assert_eq!(cluster.cli(member).ok(["cat", "/a", "--at", then]), "");
    }
    ok(&cli, "write /b x");
}

#[test]
fn a_run_goes_on_request_and_with_the_history_that_it_read() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    enable(
        &cli,
        "/.nexus/workflows/w.yaml",
        "on: {files: 'in/*'}\nsteps: [{parse: {}}]",
    );
    for name in ["a", "b", "c"] {
        ok(&cli, &format!("write -p /in/{name} {MARKER}"));
    }
    succeeded(&cli, 3);
    ok(&cli, "workflow delete 1");
    refused(&cli, "workflow logs 1", "execution 1 does not exist");
    ok(&cli, "rm /in/b");
    ok(&cli, "gc");
    assert!(ok(&cli, "workflow logs 2").contains(MARKER));
    ok(&cli, "retention set /in/** --max-age 1s");
    until(&cli, "gc", |_| {
        !cli.run(["workflow", "logs", "2"]).status.success()
    });
    assert!(ok(&cli, "workflow logs 3").contains(MARKER));
}

#[test]
fn a_workflow_parses_and_searches_through_no_link_of_another() {
    let home = Home::new();
    let node = home.start();
    let (cli, eve) = (node.cli(), node.cli_with(&key(&node, "eve")));
    ok(&cli, &format!("write -p /hr/pay.txt {MARKER}"));
    ok(&cli, "restrict /hr");
    ok(&eve, "write /plain.txt x");
    ok(&eve, "ln -s /hr/pay.txt /file.txt");
    ok(&eve, "ln -s /hr /directory");
    ok(&cli, "ln -s /hr /memories");
    for step in [
        "parse: {path: file.txt, to: out.txt}",
        "parse: {path: directory/pay.txt}",
        "parse: {path: plain.txt, to: file.txt}",
        "search: {query: rosebud, path: directory}",
        "remember: {text: planted, scope: zone}",
    ] {
        let text = format!("on: {{manual: true}}\nsteps: [{{{step}}}]");
        enable(&cli, "/.nexus/workflows/w.yaml", &text);
        let run = cli.run(["workflow", "run", "w"]);
        assert!(!run.status.success(), "{step}: {run:?}");
    }
    assert_eq!(ok(&cli, "ls /hr"), "pay.txt");
    assert_eq!(ok(&cli, "cat /hr/pay.txt"), MARKER);
}
