//! Checks that the command line escapes control characters on a terminal, and writes content
//! unchanged to a pipe.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::process::{Command, Stdio};

use nexus_tests::{Cli, Home, binary};

/// Text that contains a colour code that the command line also uses, a sequence that sets the
/// window title, the one-character CSI, and a right-to-left override.
const HOSTILE: &str = "marker\x1b[31m\x1b]0;x\x07\u{9b}2J\u{202e}txt";
const ON_A_TERMINAL: &str = "import pty, sys; pty.spawn(sys.argv[1:])";

/// Runs a command on a pseudo-terminal, and returns its standard output and standard error.
fn on_a_terminal(cli: &Cli, arguments: &[&str]) -> String {
    let nexus = cli.command(arguments);
    let given = nexus.get_envs().filter_map(|(name, it)| Some((name, it?)));
    let output = Command::new("python3")
        .args(["-c", ON_A_TERMINAL])
        .arg(binary("nexus"))
        .args(arguments)
        .env_remove("NO_COLOR")
        .envs(given)
        .current_dir(cli.folder())
        .stdin(Stdio::null())
        .output()
        .unwrap();
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn text_from_users_reaches_a_terminal_escaped_and_a_pipe_unchanged() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let path = format!("/d/{HOSTILE}");
    cli.ok(["write", "-p", &path, HOSTILE]);
    cli.ok(["meta", "set", &path, &format!("note={HOSTILE}")]);
    cli.ok(["remember", HOSTILE]);
    cli.ok(["trajectories", "start", HOSTILE]);
    cli.ok(["playbooks", "add", "book", HOSTILE]);
    std::fs::write(cli.folder().join("context.yaml"), "sources: [{glob: /d/*}]").unwrap();
    let csv = [
        "sql",
        "--csv",
        "select path from files where path like '/d/%'",
    ];
    let exact: [&[&str]; 5] = [
        &csv,
        &["context", "build", "context.yaml"],
        &["cat", &path],
        &["cp", &format!("nx:{path}"), "-"],
        &["meta", "get", &path, "note"],
    ];
    let others: [&[&str]; 15] = [
        &["ls", "-l", "/d"],
        &["--json", "ls", "/d"],
        &["tree", "/d"],
        &["stat", &path],
        &["du", &path],
        &["write", &path, HOSTILE],
        &["log"],
        &["grep", "marker", "/d"],
        &["sql", csv[2]],
        &["recall", "--wait", "marker"],
        &["trajectories", "list"],
        &["playbooks", "show", "book"],
        &["mkdir", &path],
        &["--json", "mkdir", &path],
        &[HOSTILE],
    ];
    for arguments in exact.into_iter().chain(others) {
        let shown = on_a_terminal(&cli, arguments);
        assert!(shown.contains("marker"), "{arguments:?}: {shown:?}");
        for raw in [
            "\x1b[31m", "\x1b]", "\x07", "\u{9b}", "\u{202e}", "\u{e000}",
        ] {
            assert!(!shown.contains(raw), "{arguments:?}: {shown:?}");
        }
    }
    for arguments in exact {
        assert!(cli.ok(arguments).contains(HOSTILE), "{arguments:?}");
    }
    assert!(on_a_terminal(&cli, &["ls", "/"]).contains("\x1b[1;34md\x1b[0m"));
    assert!(on_a_terminal(&cli, &["export", "/d", "-"]).contains("redirect the output"));
    let formula = ["sql", "--csv", "select '=1+1' as f"];
    assert_eq!(cli.ok(formula), "f\n'=1+1\n");
    assert_eq!(on_a_terminal(&cli, &formula), "f\r\n'=1+1\r\n");
}
