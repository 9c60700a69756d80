//! Tests for the commands that are not built in: programs on the `PATH`, and commands of plugins.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::ffi::OsStr;
use std::net::TcpListener;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Output};

use nexus_tests::{Cli, Home, sh};

use crate::sharing::{ok, refused};

/// Creates the shell script `bin/NAME`. Another process writes it, because a file cannot be
/// executed while a child of this process has inherited a descriptor that writes to it.
fn program(cli: &Cli, name: &str, script: &str) {
    std::fs::write(cli.folder().join("text"), format!("#!/bin/sh\n{script}\n")).unwrap();
    let install = format!("mkdir -p bin && cp text bin/{name} && chmod 755 bin/{name}");
    sh(cli.folder(), &install);
}

fn with_programs(cli: &Cli, line: &str) -> Command {
    let mut command = cli.command(line.split(' '));
    command.env("PATH", cli.folder().join("bin"));
    command
}

#[track_caller]
fn printed(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[track_caller]
fn assert_usage_error(output: &Output, words: &str) {
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    assert!(said.contains(words), "{said}");
}

#[test]
fn a_program_gets_its_arguments_and_ends_as_it_chooses() {
    let cli = Cli::new("", "");
    program(&cli, "nexus-say", "printf '%s|' \"$@\"; exit 42");
    let mut say = with_programs(&cli, "say --help --url x -- -q");
    let output = say.arg(OsStr::from_bytes(b"\xff a")).output().unwrap();
    assert_eq!(output.stdout, b"--help|--url|x|--|-q|\xff a|");
    assert_eq!(output.status.code(), Some(42));
    let help = with_programs(&cli, "help say").output().unwrap();
    assert_eq!(help.stdout, b"--help|");

    program(&cli, "nexus-die", "kill -TERM $$");
    let status = with_programs(&cli, "die").status().unwrap();
    assert_eq!(status.signal(), Some(15));
    let output = with_programs(&cli, "--as user:ann say").output().unwrap();
    assert_usage_error(&output, "--as cannot be passed");
}

#[test]
fn a_program_gets_the_options_and_the_profile_as_variables() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let script = "echo \"$NEXUS_URL|$NEXUS_ZONE|$NEXUS_API_KEY|$NEXUS_KEY_FILE\"";
    program(&cli, "nexus-show", script);
    let mut typed = with_programs(&cli, "--url u --zone=z --key-file f show");
    assert_eq!(printed(&mut typed), "u|z||f\n");

    ok(&cli, "profile save");
    let by_profile = |line: &str| {
        let mut command = with_programs(&cli, line);
        printed(command.env_remove("NEXUS_URL").env_remove("NEXUS_API_KEY"))
    };
    let expected = format!("{}||{}|\n", node.url(), node.key());
    assert_eq!(by_profile("show"), expected);
    assert_eq!(by_profile("--url other show"), "other|||\n");
}

#[test]
fn no_program_replaces_a_command_or_comes_from_the_current_folder() {
    let cli = Cli::new("", "");
    for name in ["ls", "skill", "files", "node", "near", "plain"] {
        program(&cli, &format!("nexus-{name}"), "echo program");
    }
    for line in ["ls --help", "skill --help", "help ls", "help files"] {
        assert_ne!(printed(&mut with_programs(&cli, line)), "program\n");
    }
    let output = with_programs(&cli, "node").output().unwrap();
    assert_usage_error(&output, "a separate program");
    sh(cli.folder(), "chmod 644 bin/nexus-plain");
    let output = with_programs(&cli, "plain").output().unwrap();
    assert_usage_error(&output, "unrecognized subcommand");

    for path in ["", ".", ":", "../bin"] {
        let mut near = cli.command(["near"]);
        near.current_dir(cli.folder().join("bin")).env("PATH", path);
        assert_usage_error(&near.output().unwrap(), "unrecognized subcommand");
    }
    assert_eq!(printed(&mut with_programs(&cli, "near")), "program\n");
}

#[test]
fn a_typo_gets_a_suggestion_whether_or_not_a_node_answers() {
    let suggestion = "a similar subcommand exists: 'ls'";
    let home = Home::new();
    let node = home.start();
    assert_usage_error(&node.cli().run(["lss"]), suggestion);

    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let cli = Cli::new(&url, "sk-unused");
    let mut without_key = cli.command(["lss"]);
    let output = without_key.env_remove("NEXUS_API_KEY").output().unwrap();
    assert_usage_error(&output, suggestion);
    silent.set_nonblocking(true).unwrap();
    assert!(
        silent.accept().is_err(),
        "no node is contacted without a key"
    );

    let output = cli.run(["lss"]);
    assert_usage_error(&output, suggestion);
    assert_usage_error(&output, "could not look for a plugin's command");
}

#[test]
fn a_plugin_has_a_say_in_which_commands_exist() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    // The sample's command `cat` is built in.
    let code = include_str!("../../crates/nexus-driver-wasm/samples/guard.wat");
    let code = code.replace("\"cat\")", "\"say\")");
    for name in ["one", "two"] {
        let manifest = format!(
            "name: {name}\nversion: '1'\ncomponent: c.wat\ncommands:\n  say: Prints a file\n"
        );
        for (file, text) in [("plugin.yaml", &manifest), ("c.wat", &code)] {
            let path = format!("/{name}/{file}");
            cli.ok_with_input(["write", "-p", path.as_str()], text.as_bytes());
        }
    }
    ok(&cli, "write /a text");
    ok(&cli, "plugins enable /one");
    assert_eq!(ok(&cli, "say /a"), "text");
    refused(&cli, "say /a --help", "the only command is");
    assert!(ok(&cli, "help say").starts_with("Prints a file"));
    ok(&cli, "plugins enable /two");
    refused(&cli, "say /a", "the plugins one and two");
    program(&cli, "nexus-say", "echo program");
    assert_eq!(printed(&mut with_programs(&cli, "say /a")), "program\n");
}
