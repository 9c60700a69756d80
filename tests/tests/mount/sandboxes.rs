//! Tests server-side sandboxes on a real node, both through the unmodified Python client and as the
//! commands of workflows.

use std::path::Path;
use std::process::Command;

use nexus_tests::{Cluster, Home, python_with_client, run};
use serde_json::json;

use crate::automation::{enable, until};
use crate::sharing::key;

/// The node uses TLS, so it must trust its own certificate when it mounts a sandbox's directory.
#[test]
fn code_runs_in_a_fork_with_the_callers_rights_and_nothing_of_the_nodes() {
    let home = Home::new();
    let node = home.start_with(&[
        ("NEXUS_SANDBOXES_FOR", "writers"),
        ("NEXUS_TLS_SELF_MADE", "true"),
        ("OF_THE_NODE", "its own"),
    ]);
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("python/sandboxes.py");
    let mut python = Command::new(python_with_client());
    python
        .env("NEXUS_URL", node.url())
        .env("NEXUS_API_KEY", node.key())
        .env("NODE_DATA", home.data())
        .env("SSL_CERT_FILE", home.data().join("tls/certificate.pem"));
    let said = run(python.arg("-B").arg(script));
    assert!(said.contains("all checks passed"), "{said}");

    // The script leaves one sandbox, which is removed when the node stops.
    let left = || {
        home.data()
            .join("sandboxes")
            .read_dir()
            .map(Iterator::count)
    };
    assert_eq!(left().ok(), Some(1));
    assert!(node.stop().success());
    assert_eq!(left().ok(), Some(0));

    let node = home.start_with(&[("NEXUS_SANDBOXES_FOR", "admins")]);
    assert!(!node.cli().ok(["ls", "-R", "/"]).contains(".run-"));
    let key = node
        .cli()
        .ok(["keys", "create", "ann", "--rights", "read-write"]);
    let asks = "import sys, nexus_client as n\n\
        try: n.RemoteNexusFS(sys.argv[1], api_key=sys.argv[2]).sandbox_list()\n\
        except n.NexusPermissionError as refusal: print('refused:', refusal)";
    let said = run(Command::new(python_with_client()).args(["-c", asks, node.url(), key.trim()]));
    assert!(
        said.contains("refused:") && said.contains("sandboxes.for"),
        "{said}"
    );
}

#[test]
fn what_a_workflows_command_does_is_kept_only_if_it_succeeds() {
    const WORKFLOW: &str = r#"
on: {files: in/*}
steps:
  - env: {FILE: '{{ event.name }}'}
    run: |
      tr a-z A-Z < "in/$FILE" > "in/$FILE.upper"
      head -c 20000000 /dev/zero | tr '\0' x
      grep -q good "in/$FILE" || { echo "it is bad" >&2; exit 3; }"#;
    let home = Home::new();
    let node = home.start_with(&[("NEXUS_SANDBOXES_FOR", "admins")]);
    let cli = node.cli();
    cli.ok(["workflow", "commands", "/p"]);
    enable(&cli, "/p/.nexus/workflows/w.yaml", WORKFLOW);
    cli.ok(["write", "-p", "/p/in/it's $(odd)", "good"]);
    cli.ok(["write", "/p/in/b", "bad"]);
    let runs = until(&cli, "workflow runs", |said| {
        said.contains("succeeded") && said.contains("failed")
    });
    assert!(
        runs.lines().count() == 2 && runs.contains("status 3"),
        "{runs}"
    );
    assert!(cli.ok(["workflow", "show", "2"]).contains("it is bad"));
    assert_eq!(cli.ok(["cat", "/p/in/it's $(odd).upper"]), "GOOD");
    cli.fails(["stat", "/p/in/b.upper"]);
    until(&cli, "ls -a /p", |said| {
        said.contains("in") && !said.contains(".run-")
    });
}

#[test]
fn a_zone_with_many_long_scripts_leaves_a_slot_for_another_zone() {
    let home = Home::new();
    let node = home.start_with(&[("NEXUS_SANDBOXES_FOR", "writers")]);
    let busy = node.cli();
    let quiet = node.cli_with(busy.ok(["zone", "create", "acme"]).trim());
    for (cli, script) in [(&busy, "sleep 600"), (&quiet, "echo ran > out")] {
        cli.ok(["workflow", "commands", "/p"]);
        let workflow = format!("on: {{files: in/*}}\nsteps: [{{run: '{script}'}}]");
        enable(cli, "/p/.nexus/workflows/w.yaml", &workflow);
    }
    for file in 0..9 {
        busy.ok(["write", "-p", &format!("/p/in/{file}"), "x"]);
    }
    until(&busy, "ls -a /p", |said| said.matches(".run-").count() >= 4);
    quiet.ok(["write", "-p", "/p/in/0", "x"]);
    until(&quiet, "cat /p/out", |said| said == "ran\n");
    assert!(node.stop().success());
}

#[test]
fn the_forks_of_sandboxes_and_workflows_are_hidden_from_colleagues() {
    let home = Home::new();
    let node = home.start_with(&[("NEXUS_SANDBOXES_FOR", "writers")]);
    let [hana, eve] = ["hana", "eve"].map(|name| key(&node, name));
    let (as_hana, cli, eve) = (
        node.http().with_key(&hana),
        node.cli_with(&hana),
        node.cli_with(&eve),
    );
    cli.ok(["write", "-p", "/p/hr/pay", "high"]);
    cli.ok(["restrict", "/p/hr"]);
    node.cli().ok(["workflow", "commands", "/p"]);
    enable(
        &cli,
        "/p/.nexus/workflows/w.yaml",
        "on: {manual: true}\nsteps: [{run: 'cp hr/pay hr/again'}]",
    );
    cli.ok(["workflow", "run", "w"]);
    assert_eq!(cli.ok(["cat", "/p/hr/again"]), "high");
    let new = json!({"name": "s", "provider": "local", "template_id": "/p"});
    let made = as_hana.rpc("sandbox_create", &new).to_string();
    assert!(made.contains("/p.run-sb-"), "{made}");
    assert!(cli.ok(["log"]).contains("/p/.run-sb-"));
    for said in [eve.ok(["log"]), eve.ok(["ls", "-R", "/"])] {
        assert!(!said.contains(".run-"), "{said}");
    }
}

/// The shell empties the file, and does not tell that what it then wrote was refused.
#[test]
fn a_command_whose_write_a_hook_refuses_is_not_kept() {
    let (home, programs) = (Home::new(), tempfile::tempdir().unwrap());
    nexus_tests::sh(
        programs.path(),
        "printf '#!/bin/sh\\n! grep -q SECRET || exit 2' > guard; chmod +x guard",
    );
    let node = home.start_with(&[
        ("NEXUS_SANDBOXES_FOR", "admins"),
        ("NEXUS_HOOKS_PROGRAMS", programs.path().to_str().unwrap()),
    ]);
    let cli = node.cli();
    cli.ok(["workflow", "commands", "/p"]);
    enable(
        &cli,
        "/p/.nexus/workflows/w.yaml",
        "on: {manual: true}\nsteps: [{run: 'echo SECRET > a'}]",
    );
    cli.ok(["write", "/p/a", "precious"]);
    cli.ok(["mkdir", "/p/.run-sb-0123456789abcdef"]);
    cli.ok([
        "hooks",
        "add",
        "guard",
        "guard",
        "--before",
        "write",
        "--timeout",
        "30s",
    ]);
    cli.fails(["workflow", "run", "w"]);
    assert!(
        cli.ok(["workflow", "show", "1"])
            .contains("a hook rejected")
    );
    assert_eq!(cli.ok(["cat", "/p/a"]), "precious");
    cli.fails(["stat", "/p/.run-sb-0123456789abcdef"]);
}

#[test]
fn a_workflows_command_runs_on_whichever_member_leads() {
    const WORKFLOW: &str = "on: {files: in/*}\nsteps:\n  - run: cat in/* > all";
    let mut cluster = Cluster::of(2);
    for node in 0..2 {
        cluster.take(node).kill();
        cluster.start_with(node, &[("NEXUS_SANDBOXES_FOR", "admins")]);
    }
    let cli = cluster.cli_at_any();
    cli.ok(["mkdir", "-p", "/p/in"]);
    cli.ok(["workflow", "commands", "/p"]);
    enable(&cli, "/p/.nexus/workflows/w.yaml", WORKFLOW);
    for node in 0..2 {
        run(&mut cluster.command(0, &["transfer", &cluster.address(node)]));
        cli.ok(["write", &format!("/p/in/{node}"), &node.to_string()]);
        until(&cli, "workflow runs", |said| {
            said.matches("succeeded").count() > node
        });
    }
    assert_eq!(cli.ok(["cat", "/p/all"]), "01");
}
