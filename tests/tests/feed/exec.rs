//! Tests for `nexus watch --exec`, which runs a command when files change.

use std::fs;

use nexus_tests::{Cli, Home, Process, WAIT_MAX};

/// Starts a watch after a given revision, so that the result does not depend on when the process
/// starts.
fn watch(cli: &Cli, after: &str, arguments: &[&str]) -> Process {
    let begin = ["watch", "/d", "--kind", "file_write", "--after", after];
    Process::start(&mut cli.command([&begin, arguments].concat()))
}

fn read(cli: &Cli, name: &str) -> String {
    fs::read_to_string(cli.folder().join(name)).expect("the command wrote it")
}

/// The command receives the changed paths unmodified, whatever characters they contain.
#[test]
fn a_command_gets_changed_paths_as_they_are() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let after = node.http().revision().to_string();
    let paths = [
        "/d/plain",
        "/d/$(touch owned); 'a' \"b\"",
        "/d/two\nlines",
        "/d/-n *",
    ];
    for path in paths {
        cli.ok(["write", "-p", path, "x"]);
    }
    cli.ok(["write", paths[0], "y"]);
    let command = r#"printf '%s\0' "$@" >paths; cat >events; echo "$NEXUS_REVISION" >revision"#;
    let said = watch(&cli, &after, &["--exec", command, "--wait"]).wait_for_success(WAIT_MAX);
    assert_eq!(said, "");
    assert_eq!(
        read(&cli, "paths")
            .split_terminator('\0')
            .collect::<Vec<_>>(),
        paths
    );
    assert_eq!(read(&cli, "events").lines().count(), 5);
    assert_eq!(
        read(&cli, "revision").trim(),
        node.http().revision().to_string()
    );
    assert!(!cli.folder().join("owned").exists());
}

/// Commands run one at a time, and what changes meanwhile is the next batch.
#[test]
fn what_changes_while_a_command_runs_is_the_next_batch() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let after = node.http().revision().to_string();
    cli.ok(["write", "-p", "/d/1", "x"]);
    let command = "echo run $#: \"$@\"; while [ ! -e go ]; do sleep 0.01; done";
    let watch = watch(&cli, &after, &["--exec", command, "--exit-after", "2"]);
    watch.wait_for_line("the first run", WAIT_MAX, |line| {
        line.contains("run 1: /d/1").then_some(())
    });
    cli.ok(["write", "/d/2", "x"]);
    cli.ok(["write", "/d/3", "x"]);
    fs::write(cli.folder().join("go"), "").expect("the folder is ours");
    let said = watch.wait_for_success(WAIT_MAX);
    assert_eq!(said, "run 1: /d/1\nrun 2: /d/2 /d/3");
}

/// The status of the last run is that of the watch; with a cursor a run that fails ends it, and its
/// changes come again.
#[test]
fn a_run_that_fails_is_told_and_gets_its_changes_again() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let after = node.http().revision().to_string();
    cli.ok(["write", "-p", "/d/1", "x"]);
    let once = [
        "watch", "/d", "--after", &after, "--wait", "--exec", "exit 3",
    ];
    let output = cli.run(once);
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(3), "{error}");
    assert!(error.contains("exit status: 3"), "{error}");

    cli.ok(["cursors", "create", "c", "--after", &after]);
    let run = |command: &str, more: &[&str]| {
        let begin = [
            "--json", "watch", "/d/1", "--cursor", "c", "--exec", command,
        ];
        cli.run([&begin, more].concat())
    };
    for (command, status) in [("exit 4", 4), ("exit 0", 0)] {
        let output = run(command, &["--wait"]);
        assert_eq!(output.status.code(), Some(status), "{output:?}");
        let told = String::from_utf8_lossy(&output.stdout);
        assert!(told.contains(r#""paths":["/d/1"]"#), "{told}");
    }
    let output = run("exit 5", &["--timeout", "300ms"]);
    assert_eq!(output.status.code(), Some(0), "nothing is left: {output:?}");
}

/// A signal ends the watch and the command, with all that it has started.
#[test]
fn a_signal_ends_a_watch_and_its_command() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let after = node.http().revision().to_string();
    cli.ok(["write", "-p", "/d/1", "x"]);
    // A shell that has just forked takes a signal for its own: the other says when it is one.
    let command = "trap 'echo told; exit 0' TERM; sh -c 'echo begun; exec sleep 1000' & wait";
    let watch = watch(&cli, &after, &["--exec", command]);
    watch.wait_for_line("the run", WAIT_MAX, |line| (line == "begun").then_some(()));
    watch.ask_to_end();
    watch.wait_for_line("the signal", WAIT_MAX, |line| {
        (line == "told").then_some(())
    });
    // It is over only when nobody holds its output any more, `sleep` included.
    assert_eq!(watch.wait_for_end(WAIT_MAX).code(), Some(143));
}
