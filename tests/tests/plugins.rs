//! Tests of plugins that are built from the Rust source in `clients/plugin`, on a real node.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::collections::BTreeSet;
use std::path::Path;

use clap::CommandFactory;
use nexus_tests::{Cli, Home, Node, Polling};
use serde_json::Value;

use crate::automation::{LOOPBACK, Receiver, enable};
use crate::sharing::{ok, refused};

const MASTER_KEY: (&str, &str) = ("NEXUS_MASTER_KEY", "env:MASTER");
const MASTER: (&str, &str) = ("MASTER", "0123456789abcdef0123456789abcdef");

/// Copies a plugin that xtask has built to `/plugins/NAME`.
fn import(cli: &Cli, name: &str) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let built = root.join("target/plugins").join(name);
    assert!(built.exists(), "run `cargo xtask plugins` first");
    ok(cli, "mkdir -p /plugins");
    cli.ok([
        "import",
        built.to_str().unwrap(),
        &format!("/plugins/{name}"),
    ]);
}

fn user(node: &Node<'_>, line: &str) -> Cli {
    node.cli_with(&ok(&node.cli(), &format!("keys create {line}")))
}

fn files(cli: &Cli, directory: &str) -> String {
    ok(cli, &format!("find {directory} --type f")).replace('\n', " ")
}

#[test]
fn the_example_hook_refuses_secrets_also_after_a_crash_and_a_split() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let token = format!("ghp_{}", "a1".repeat(18));
    ok(&cli, &format!("write -p /team/old {token}"));
    import(&cli, "no-secrets");
    let enabling = "plugins enable /plugins/no-secrets";
    refused(
        &cli,
        &format!("{enabling} --set large_file=allow"),
        "`large_files`",
    );
    refused(
        &cli,
        &format!("{enabling} --set large_files=yes"),
        "did not start",
    );
    assert_eq!(ok(&cli, "plugins list"), "");
    ok(&cli, enabling);
    let listed = ok(&cli, "plugins list");
    assert!(
        listed.ends_with("\n  setting  large_files=refuse"),
        "{listed}"
    );
    refused(
        &cli,
        "hooks remove no-secrets/1",
        "plugins disable no-secrets",
    );
    let component = cli
        .run(["cat", "/plugins/no-secrets/no_secrets.wasm"])
        .stdout;
    cli.ok_with_input(["write", "/copy.wasm"], &component);
    let header = ["-----BEGIN RSA PRIVATE", "KEY-----"].join(" ");
    cli.ok_with_input(
        ["write", "/prose"],
        format!("`{header}` begins a key").as_bytes(),
    );
    assert!(
        cli.fails(["write", "/key", &format!(" {header}\r\nMII")])
            .contains("a private key")
    );
    ok(&cli, "write /plugins/no-secrets/no_secrets.wasm spoilt");
    ok(&cli, "zones split /plugins");
    ok(&cli, "zones split /team");
    node.kill();

    let node = home.start();
    let cli = node.cli();
    for path in ["/new", "/team/new"] {
        refused(
            &cli,
            &format!("write {path} a\nkey={token}"),
            "line 2 contains a GitHub token",
        );
        refused(&cli, &format!("cat {path}"), "no such file");
        ok(
            &cli,
            &format!("write {path} ask-about-the-task-and-its-risk-before-you-begin-it"),
        );
    }
    let large = cli.run_with_input(["write", "/large"], &vec![b'a'; 2 << 20]);
    assert!(String::from_utf8_lossy(&large.stderr).contains("too large to be checked"));
    assert_eq!(
        ok(&cli, "find-secrets /team"),
        "/team/old: line 1 contains a GitHub token"
    );
}

#[test]
fn the_example_step_makes_a_valid_skill_in_one_commit_that_can_be_undone() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let workflow = "on: { manual: true }\nsteps:\n  - plugin:\n      name: docs-to-skill\n      step: build\n      \
                    with: { from: docs, to: /made/manual, description: 'Use: when \"asked\"' }\n\
                    outputs: { pages: '{{ steps.plugin.result.pages }}' }";
    let path = "/team/.nexus/workflows/skill.yaml";
    cli.ok_with_input(["write", "-p", path], workflow.as_bytes());
    refused(&cli, "workflows enable skill", "plugin not found");
    import(&cli, "docs-to-skill");
    cli.ok(["write", "-p", "/team/docs/deep/b.md", "# Backups\ntext"]);
    ok(&cli, "write /team/docs/a.md text");
    ok(&cli, "write /team/docs/logo.png image");
    ok(&cli, "plugins enable /plugins/docs-to-skill --write /made");
    ok(&cli, "workflows enable skill");

    ok(&cli, "workflows run skill");
    ok(&cli, "skills validate /made/manual");
    assert!(ok(&cli, "cat /made/manual/SKILL.md").contains("[Backups](<references/deep/b.md>)"));
    let both = "/made/manual/references/a.md /made/manual/references/deep/b.md";
    assert_eq!(files(&cli, "/made/manual/references"), both);

    ok(&cli, "rm /team/docs/a.md");
    ok(&cli, "zones split /made");
    ok(&cli, "zones split /team/docs");
    ok(&cli, "workflows run skill");
    assert_eq!(
        files(&cli, "/made/manual/references"),
        "/made/manual/references/deep/b.md"
    );
    ok(&cli, "undo --session workflow:2");
    assert_eq!(files(&cli, "/made/manual/references"), both);
}

#[test]
fn a_command_changes_only_what_its_grant_its_key_and_its_caller_allow() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    import(&admin, "probe");
    ok(&admin, "mkdir -p /out/private /other");
    ok(&admin, "write /out/private/a hidden");
    ok(&admin, "restrict /out/private");
    ok(&admin, "ln -s /other /out/link");
    ok(&admin, "plugins enable /plugins/probe --write /out");
    let (agent, reader) = (
        user(&node, "coder --agent --rights read-write"),
        user(&node, "ann --rights read-only"),
    );

    for (cli, words, reason) in [
        (&admin, "write /outer x", "was not granted this path"),
        (&admin, "write /out/../other/a x", ".."),
        (&admin, "write /out/link/a x", "symbolic link"),
        (
            &admin,
            "remove /plugins/probe/plugin.yaml",
            "was not granted this path",
        ),
        (&admin, "write /out/a x panic", "as asked"),
        (&admin, "write /out/a x grow", "64 MiB"),
        (&admin, "write /out/a x fly", "cannot fly"),
        (&reader, "write /out/a x", "read-only"),
        (
            &agent,
            "write /out/a x write /out/private/a x",
            "no such file",
        ),
        (&agent, "read /out/private/a", "no such file"),
    ] {
        refused(cli, &format!("probe {words}"), reason);
    }
    assert_eq!(ok(&agent, "probe list /out"), "link");
    assert_eq!(
        files(&admin, "/out") + &files(&admin, "/other"),
        "/out/private/a"
    );

    ok(&agent, "probe write /out/a one write /out/new/b two");
    let log: Value = ok(&admin, "--json log -n 1").parse().unwrap();
    assert_eq!(
        [&log["actor"], &log["program"]],
        ["agent:coder", "plugin:probe"]
    );
    ok(&admin, "undo --actor agent:coder");
    assert_eq!(files(&admin, "/out"), "/out/private/a");

    let proposer = user(&node, "drafter --agent --rights propose");
    ok(&proposer, "probe write /out/draft text");
    assert_eq!(ok(&proposer, "probe read /out/draft"), "text");
    ok(&proposer, "probe read /out/draft write /out/draft more");
    assert_eq!(
        ok(&proposer, "probe list /out read /out/draft"),
        "draftmore"
    );
    refused(&admin, "cat /out/draft", "no such file");

    // The hook performs the content that is written.
    ok(&admin, "mkdir /hooked");
    for words in ["write\t/out/a\tx", "loop", "panic"] {
        refused(
            &admin,
            &format!("write /hooked/a {words}"),
            "a required hook failed",
        );
    }
    assert!(ok(&admin, "hooks list").contains("as asked"));
    ok(&admin, "write /hooked/a read\t/out/private/a");
    assert_eq!(ok(&admin, "cat /hooked/a"), "hidden");
}

#[test]
fn a_step_that_loops_or_changes_an_approved_file_fails_and_changes_nothing() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    import(&cli, "probe");
    ok(&cli, "plugins enable /plugins/probe --write /");
    ok(&cli, "write /draft reviewed");
    let step =
        |words: &str| format!("plugin: {{ name: probe, step: probe, with: {{ words: {words} }} }}");
    let looping = format!(
        "on: {{ manual: true }}\nsteps:\n  - timeout: 1s\n    {}",
        step("write a x loop")
    );
    enable(&cli, "/.nexus/workflows/looping.yaml", &looping);
    refused(&cli, "workflows run looping", "failed");
    assert!(ok(&cli, "workflows show 1").contains("timed out"));
    refused(&cli, "cat /a", "no such file");

    let approving = format!(
        "on: {{ manual: true }}\nsteps:\n  - approval: {{ message: Publish }}\n  - {}\n  - move: {{ from: draft, to: public }}",
        step("write draft other")
    );
    enable(&cli, "/.nexus/workflows/approving.yaml", &approving);
    ok(&cli, "workflows run approving --detach");
    Polling::by_process().until("it asks", || {
        !ok(&cli, "--json workflows approvals").is_empty()
    });
    let asked: Value = ok(&cli, "--json workflows approvals").parse().unwrap();
    ok(
        &cli,
        &format!("workflows approve {}", asked["id"].as_str().unwrap()),
    );
    let logs = cli.run(["workflows", "logs", "-f", "2"]);
    assert!(
        ok(&cli, "workflows show 2").contains("after its approval"),
        "{logs:?}"
    );
    assert_eq!(ok(&cli, "cat /draft"), "reviewed");
}

#[test]
fn the_error_of_a_step_is_hidden_and_erased_with_the_files_that_the_plugin_read() {
    let home = Home::new();
    let node = home.start();
    let (admin, ann) = (node.cli(), user(&node, "ann --rights read-write"));
    import(&admin, "probe");
    ok(&admin, "plugins enable /plugins/probe");
    ok(&admin, "write -p /hr/words marker");
    ok(&admin, "restrict /hr");
    ok(&admin, "share /hr --with user:ann");
    let step = "plugin: { name: probe, step: probe, with: { words: perform /hr/words } }";
    enable(
        &ann,
        "/.nexus/workflows/w.yaml",
        &format!("on: {{ manual: true }}\nsteps:\n  - {step}"),
    );
    refused(&ann, "workflows run w", "failed");
    let shown = |cli| ok(cli, "workflows show 1") + &ok(cli, "--json workflows executions");
    assert!(shown(&ann).contains("cannot marker"));
    ok(&admin, "unshare /hr --with user:ann");
    assert!(!shown(&ann).contains("marker") && shown(&admin).contains("marker"));
    ok(&admin, "erase --yes /hr/words");
    assert!(!ok(&admin, "--json workflows executions").contains("marker"));
}

#[test]
fn a_plugin_calls_only_its_granted_host_and_is_told_when_it_starts_and_stops() {
    let (home, vendor, other) = (Home::new(), Receiver::start(), Receiver::start());
    let node = home.start_with(&[LOOPBACK, MASTER_KEY, MASTER]);
    let cli = node.cli();
    import(&cli, "probe");
    cli.ok_with_input(["credentials", "set", "vendor"], b"s3cret");
    let host = vendor
        .url
        .trim_start_matches("http://")
        .trim_end_matches('/');
    let enabling = "plugins enable /plugins/probe";
    let said = cli.fails(format!("{enabling} --set token=s3cret").split(' '));
    assert!(
        said.contains("name of a readable credential") && !said.contains("s3cret"),
        "{said}"
    );
    refused(
        &cli,
        &format!("{enabling} --host {}", vendor.url),
        "one ASCII name",
    );
    refused(
        &cli,
        &format!("{enabling} --host 192.0.2.1"),
        "outbound.hosts",
    );
    let notices = ["start", "stop"].map(|it| format!("--set {it}=post\t{}\t{it}", vendor.url));
    let listed = ok(
        &cli,
        &format!(
            "{enabling} --host {host} --set token=vendor {}",
            notices.join(" ")
        ),
    );
    assert!(!listed.contains("s3cret"), "{listed}");
    let (headers, body) = vendor.next();
    assert_eq!(
        (headers["authorization"].to_str().unwrap(), &*body),
        ("s3cret", "start")
    );

    refused(
        &cli,
        &format!("probe post {} x", other.url),
        "was not granted this host",
    );
    assert!(node.stop().success());
    assert_eq!(vendor.next().1, "stop");
    let node = home.start_with(&[LOOPBACK, MASTER_KEY, MASTER]);
    assert_eq!(vendor.next().1, "start");
    assert_eq!(
        ok(&node.cli(), &format!("probe post {} call", vendor.url)),
        "200"
    );
    assert_eq!(vendor.next().1, "call");
    ok(&node.cli(), "plugins disable probe");
    assert_eq!(vendor.next().1, "stop");
}

#[test]
fn a_plugin_cannot_take_the_name_of_a_built_in_command() {
    let mut nexus = nexus_cli::Cli::command();
    nexus.build();
    let commands = nexus.get_subcommands();
    let names = commands.flat_map(|it| it.get_all_aliases().chain([it.get_name()]));
    let known = include_str!("../../crates/nexus-automation/src/plugins/built_in_commands.txt");
    assert_eq!(
        BTreeSet::from_iter(known.split_whitespace()),
        names.chain(["node"]).collect(),
        "update built_in_commands.txt"
    );

    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    import(&cli, "probe");
    let manifest = ok(&cli, "cat /plugins/probe/plugin.yaml").replacen("  probe:", "  undo:", 1);
    cli.ok_with_input(["write", "/plugins/probe/plugin.yaml"], manifest.as_bytes());
    refused(
        &cli,
        "plugins enable /plugins/probe",
        "`nexus undo` is a built-in command",
    );
}
