//! Tests that commands find what the user means or explain why they cannot: searches, patterns,
//! times, and `-` for standard input and output.

use std::process::Output;

use nexus_tests::http::encode;
use nexus_tests::{Cli, Home, Node};
use serde_json::json;

fn said(output: &Output) -> (String, String) {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("it is text");
    (text(&output.stdout), text(&output.stderr))
}

/// A log file that contains a zero byte, as if a crash had interrupted a write.
const TORN: &[u8] = b"ERROR first\nINFO\ntorn\0line\nERROR last\n";

/// For a file that contains a zero byte, every protocol returns the matches before that byte and
/// reports that there are more.
#[test]
fn every_protocol_tells_of_matches_in_binary_files() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    http.write("/a.log", TORN).ok();
    let lines = cli.ok(["grep", "ERROR", "/"]);
    let expected = [
        "/a.log:1:ERROR first",
        "/a.log: binary file matches (a zero byte is in line 3; -a shows all)",
    ];
    assert_eq!(lines.lines().collect::<Vec<_>>(), expected);
    let as_text = cli.ok(["grep", "-a", "last$", "/"]);
    assert_eq!(as_text, "/a.log:4:ERROR last\n");

    let rest = http.get("/api/v2/grep?pattern=ERROR").ok().lines();
    assert_eq!(rest[0].get("binary"), None);
    let told = [&rest[1]["binary"], &rest[1]["line"], &rest[1]["content"]];
    assert_eq!(
        told,
        [&json!(true), &json!(3), &json!("binary file matches")]
    );
    let rest = http.get("/api/v2/grep?pattern=last&text=true").ok().lines();
    assert_eq!(rest[0]["line"], 4);
    let rpc = http.rpc("grep", &json!({"pattern": "ERROR"}));
    let results = rpc["result"]["results"].as_array().expect("it found some");
    assert_eq!((results.len(), &results[1]["binary"]), (2, &json!(true)));
}

/// A path with brackets is found wherever a pattern is taken, and a directory stands for all below it.
#[test]
fn a_path_is_found_where_a_pattern_is_taken() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let page = "/app/[id]/page.tsx";
    let after = node.http().revision().to_string();
    cli.ok(["write", "-p", page, "TODO"]);
    cli.ok(["write", "/other", "TODO"]);
    for pattern in [page, &page[1..], "nx:/app/[id]/*", "app/*/page.tsx"] {
        assert_eq!(cli.ok(["glob", pattern]).trim_end(), page, "{pattern}");
    }
    for pattern in [page, &page[1..], "/app", "app/[id]", "nx:/app/", "page.tsx"] {
        let found = cli.ok(["grep", "TODO", "/", "--include", pattern]);
        assert_eq!(found, format!("{page}:1:TODO\n"), "{pattern}");
    }
    for pattern in [page, "/app", "nx:/app/[id]", "app/**"] {
        let watch = ["--json", "watch", pattern, "--after", &after, "--wait"];
        let event = cli.ok(watch);
        assert!(event.contains(page), "{pattern}: {event}");
    }
    let policy = cli.ok(["retention", "set", "/app/[id]", "--max-age", "30d"]);
    assert_eq!(policy, "/app/[id]/**  keeps 30d\n");
}

/// Where nothing can match, it is said why, on standard error.
#[test]
fn what_cannot_match_is_said() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    cli.ok(["write", "-p", "/src/a.rs", "x"]);
    let cases: [(&[&str], i32, &str); 6] = [
        (&["glob", "/nowhere/*.rs"], 0, "/nowhere does not exist"),
        (&["glob", "*.py", "/src"], 0, "nothing matches *.py"),
        (
            &["grep", "x", "/", "--include", "*.py"],
            1,
            "no file matches *.py",
        ),
        (&["grep", "y", "/"], 1, ""),
        (&["find", "--tag", "none"], 0, "nothing matches"),
        (
            &["watch", "/repo", "--timeout", "100ms"],
            0,
            "nothing matches /repo yet: /repo does not exist",
        ),
    ];
    for (arguments, status, words) in cases {
        let output = cli.run(arguments);
        let (out, error) = said(&output);
        assert_eq!(output.status.code(), Some(status), "{arguments:?}: {error}");
        assert!(
            out.is_empty() && error.contains(words),
            "{arguments:?}: {error}"
        );
        assert_eq!(error.is_empty(), words.is_empty(), "{arguments:?}: {error}");
    }
    let rpc = node.http().rpc("glob", &json!({"pattern": "/nowhere/*"}));
    let note = "nothing can match: there is no directory /nowhere";
    assert_eq!(rpc["result"], json!({"matches": [], "note": note}));
}

/// The time of a version as `nexus versions` prints it.
fn printed_time(cli: &Cli, path: &str, version: usize) -> String {
    let versions = cli.ok(["versions", path]);
    let line = versions.lines().rev().nth(version - 1);
    let line = line.unwrap_or_else(|| panic!("{versions}"));
    let mut words = line
        .split_whitespace()
        .skip_while(|word| !word.starts_with("20"));
    let (day, hour) = (words.next(), words.next());
    format!("{} {}", day.expect("a day"), hour.expect("an hour"))
}

/// A time that the command line has printed can be typed back, with or without its zone.
#[test]
fn a_time_that_was_printed_can_be_typed_back() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    cli.ok(["write", "/a", "first"]);
    let time = printed_time(&cli, "/a", 1);
    assert!(time.ends_with('Z'), "{time}");
    let as_of = |at: &str, zone: &str| {
        let mut command = cli.command(["cat", "/a", "--at", at]);
        let output = command.env("TZ", zone).output().expect("it starts");
        said(&output)
    };
    let exact = as_of(&time, "IST-5:30");
    assert_eq!(exact, ("first".to_owned(), String::new()));
    let time = time.trim_end_matches('Z');
    let note = format!("note: {time} is interpreted as {time}+00:00\n");
    assert_eq!(as_of(time, "UTC0"), ("first".to_owned(), note));
    let since = cli.ok(["log", "--since", &format!("{time}Z"), "--path", "/a"]);
    assert!(since.contains("file_write"), "{since}");
}

/// `-` is standard input or output for every command that takes a file, and `./-` the file.
#[test]
fn a_dash_is_standard_input_and_output() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    cli.ok_with_input(["cp", "-", "nx:/copied"], b"in");
    cli.ok_with_input(["write", "/written", "-"], b"in");
    for path in ["nx:/copied", "nx:/written"] {
        assert_eq!(cli.ok(["cp", path, "-"]), "in");
    }
    let both = cli.ok_with_input(["cat", "/copied", "-", "/written"], b" and ");
    assert_eq!(both, "in and in");
    assert!(cli.fails(["cp", "-", "nx:/"]).contains("has no file name"));

    std::fs::write(cli.folder().join("-"), "dash").expect("the folder is ours");
    cli.ok(["cp", "./-", "nx:/-"]);
    assert_eq!(cli.ok(["cat", "./-"]), "dash");

    let archive = cli.run(["zone", "export", "-"]);
    assert!(archive.status.success(), "{archive:?}");
    let checked = cli.ok_with_input(["zone", "verify", "-"], &archive.stdout);
    assert!(checked.contains("zone root at r"), "{checked}");
    let tree = cli.run(["export", "/", "-"]);
    cli.ok_with_input(["import", "-", "/again"], &tree.stdout);
    assert_eq!(cli.ok(["cat", "/again/copied"]), "in");
    let names = std::fs::read_dir(cli.folder()).expect("it is there");
    assert_eq!(names.count(), 1, "only ./- was made on the disk");
}

/// A file that cannot be searched is told at the end, with its reason, and the others are searched.
#[test]
fn a_damaged_file_does_not_keep_others_from_a_search() {
    let home = Home::new();
    let node = home.start();
    for path in ["/a", "/b", "/c"] {
        let content = format!("needle {path}\n").repeat(10_000);
        node.http().write(path, content).ok();
    }
    damage(&home, node, "/b");
    let node = home.start();
    let output = node.cli().run(["grep", "-l", "needle"]);
    let (found, error) = said(&output);
    assert_eq!(found, "/a\n/c\n");
    assert_eq!(output.status.code(), Some(8), "{error}");
    assert!(
        error.contains("path: /b") && error.contains("not_searched: 1"),
        "{error}"
    );
    let query = format!("/api/v2/grep?pattern={}", encode("needle /c"));
    let lines = node.http().get(&query).ok().lines();
    assert_eq!(lines.last().expect("an error")["error"]["kind"], "corrupt");
    let rpc = node.http().rpc("grep", &json!({"pattern": "needle /c"}));
    assert_eq!(rpc["result"]["results"][0]["file"], "/c");
    let why = rpc["result"]["not_searched"].as_str().expect("it is told");
    assert!(why.contains("/b"), "{why}");
}

/// Stops the node and changes a byte in the middle of what it has stored for a file.
fn damage(home: &Home, node: Node<'_>, path: &str) {
    let etag = node.http().read(path).ok().header("etag").replace('"', "");
    assert!(node.stop().success());
    let mut folders = vec![home.data().join("objects/blobs")];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).expect("it is there") {
            let path = entry.expect("it can be read").path();
            if path.is_dir() {
                folders.push(path);
            } else if path.to_string_lossy().contains(&etag) {
                let mut bytes = std::fs::read(&path).expect("it was just found");
                let middle = bytes.len() / 2;
                bytes[middle] ^= 1;
                return std::fs::write(&path, bytes).expect("the folder is ours");
            }
        }
    }
    panic!("there is no blob {etag}");
}
