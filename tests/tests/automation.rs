//! Tests for workflows, webhooks, exporters, hooks and plugins on a real node.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc;

use axum::http::HeaderMap;
use nexus_driver_nats::testing::Server;
use nexus_tests::{
    Cli, Cluster, Home, Polling, WAIT_MAX, installed_tools, python_with_client, run,
};
use serde_json::{Value, json};

use crate::mcp::Program;
use crate::sharing::{ok, refused};
use crate::tour::{path_with_binaries, read_page, shell_blocks};

mod approved_content;
mod kafka;
mod tls;
mod workflows;

pub(crate) const LOOPBACK: (&str, &str) = ("NEXUS_OUTBOUND_HOSTS", "127.0.0.1");

/// An HTTP server that records each request and responds with status 200.
pub(crate) struct Receiver {
    pub url: String,
    heard: mpsc::Receiver<(HeaderMap, String)>,
    _runtime: tokio::runtime::Runtime,
}

impl Receiver {
    pub(crate) fn start() -> Self {
        let (runtime, (hear, heard)) = (tokio::runtime::Runtime::new().unwrap(), mpsc::channel());
        let listener = runtime
            .block_on(tokio::net::TcpListener::bind("127.0.0.1:0"))
            .unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let router = axum::Router::new().fallback(async move |headers: HeaderMap, body: String| {
            drop(hear.send((headers, body)));
        });
        runtime.spawn(axum::serve(listener, router).into_future());
        Self {
            url,
            heard,
            _runtime: runtime,
        }
    }

    pub(crate) fn next(&self) -> (HeaderMap, String) {
        self.heard.recv_timeout(WAIT_MAX).unwrap()
    }
}

pub(crate) fn enable(cli: &Cli, path: &str, text: &str) -> String {
    cli.ok_with_input(["write", "-p", path], text.as_bytes());
    cli.ok(["workflow", "enable", path])
}

/// Asks until the answer is so.
#[track_caller]
pub(crate) fn until(cli: &Cli, line: &str, is_so: impl Fn(&str) -> bool) -> String {
    let polling = Polling::by_process();
    loop {
        let output = cli.run(line.split(' '));
        let said = String::from_utf8_lossy(&output.stdout);
        if is_so(&said) {
            return said.into_owned();
        }
        assert!(
            polling.pause(),
            "{line}: {said}{}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
}

#[test]
fn the_workflow_in_the_tour_files_a_pdf_and_calls_the_webhook() {
    let (home, receiver) = (Home::new(), Receiver::start());
    let node = home.start_with(&[LOOPBACK]);
    let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let typed = shell_blocks(&read_page("docs/getting-started/tour.md"))
        .into_iter()
        .find(|block| block.contains("workflows enable"))
        .unwrap()
        .replace("https://example.com/hook", &receiver.url);
    let mut bash = Command::new("bash");
    bash.args(["-euc", &typed])
        .current_dir(checkout)
        .env("PATH", path_with_binaries());
    run(bash
        .env("NEXUS_URL", node.url())
        .env("NEXUS_API_KEY", node.key()));

    let (cli, told) = (node.cli(), receiver.next().1.parse::<Value>().unwrap());
    assert_eq!(
        (&told["subject"], &told["data"]["causes"]),
        (
            &json!("/archive/contract.pdf"),
            &json!(["/.nexus/workflows/inbox.yaml"])
        )
    );
    assert!(
        ok(&cli, "workflow logs -f 1")
            .lines()
            .last()
            .unwrap()
            .contains("succeeded")
    );
    assert!(ok(&cli, "tag ls /archive/contract.pdf").contains("filed"));
    let text = ok(&cli, "cat /archive/contract.txt");
    assert!(ok(&cli, "recall contract").contains(text.split_whitespace().nth(1).unwrap()));
    ok(&cli, "workflow disable inbox");
    ok(&cli, "undo --session workflow:1");
    assert_eq!(ok(&cli, "ls /inbox"), "contract.pdf");
}

#[test]
fn the_three_public_verifiers_accept_a_delivery_by_its_old_secret_and_its_new() {
    const PYTHON: &str = "import json, sys, standardwebhooks\nstandardwebhooks.Webhook(sys.argv[1]).verify(sys.argv[2], json.loads(sys.argv[3]))";
    const NODE: &str = "const [, secret, body, headers] = process.argv; new (require('standardwebhooks').Webhook)(secret).verify(body, JSON.parse(headers))";
    let (home, receiver) = (Home::new(), Receiver::start());
    let node = home.start_with(&[LOOPBACK]);
    let cli = node.cli();
    let secrets = [
        ok(&cli, &format!("webhooks add w {}", receiver.url)),
        ok(&cli, "webhooks rotate w"),
    ];
    ok(&cli, "write /grüße hello");
    let (headers, body) = receiver.next();
    let as_json: Value = headers
        .iter()
        .map(|(name, value)| (name.as_str(), value.to_str().unwrap()))
        .collect();
    let forged = body.replace("grüße", "other");
    for (secret, body, is_true) in [
        (&secrets[0], &body, true),
        (&secrets[1], &body, true),
        (&secrets[1], &forged, false),
    ] {
        assert_eq!(
            standardwebhooks::Webhook::new(secret)
                .unwrap()
                .verify(body.as_bytes(), &headers)
                .is_ok(),
            is_true
        );
        for (program, flag, script) in [
            (python_with_client(), "-c", PYTHON),
            ("node".into(), "-e", NODE),
        ] {
            let mut verifier = Command::new(program);
            verifier.current_dir(installed_tools().join("standardwebhooks"));
            let output = verifier
                .args([flag, script, secret, body, &as_json.to_string()])
                .output()
                .unwrap();
            assert_eq!(output.status.success(), is_true, "{output:?}");
        }
    }
    until(&cli, "webhooks deliveries w", |said| {
        said.contains("delivered  file_write /grüße")
    });
}

#[test]
fn a_node_asks_nothing_of_its_own_machine_unless_it_is_told_to() {
    let (home, receiver) = (Home::new(), Receiver::start());
    let node = home.start();
    let cli = node.cli();
    refused(
        &cli,
        &format!("webhooks add w {}", receiver.url),
        "outbound.hosts",
    );
    refused(
        &cli,
        &format!("hooks add h {} --before write", receiver.url),
        "outbound.hosts",
    );
    refused(&cli, "hooks add h true --before write", "hooks.programs");
    refused(
        &cli,
        &format!("exporters add e {}a", receiver.url.replace("http", "nats")),
        "outbound.brokers",
    );
    let by_name = receiver.url.replace("127.0.0.1", "localhost");
    enable(
        &cli,
        "/.nexus/workflows/w.yaml",
        &format!("on: {{manual: true}}\nsteps: [{{http: {{url: '{by_name}'}}}}]"),
    );
    refused(&cli, "workflow run w", "ended in the state failed");
    assert!(ok(&cli, "workflow show 1").contains("outbound.hosts"));
    assert!(receiver.heard.try_recv().is_err());
}

#[test]
fn a_post_and_an_agent_start_a_workflow_which_calls_a_tool_itself() {
    let home = Home::new();
    let node = home.start_with(&[LOOPBACK]);
    let cli = node.cli();
    let text = format!(
        "
description: Notes a word.
on: {{webhook: true, tool: true}}
inputs: {{word: {{default: none}}}}
steps:
  - mcp:
      url: {}/mcp
      headers: {{authorization: Bearer {}}}
      tool: write
      arguments: {{path: '/note-{{{{ run.id }}}}', content: '{{{{ event.body.word if event.body else inputs.word }}}}'}}
outputs: {{said: '{{{{ steps.mcp.text }}}}'}}",
        node.url(),
        node.key()
    );
    let enabled = enable(&cli, "/.nexus/workflows/note.yaml", &text);
    let address = enabled
        .split(node.url())
        .nth(1)
        .unwrap()
        .split(' ')
        .next()
        .unwrap();
    let post = |address| {
        node.http()
            .without_key()
            .request("POST", address)
            .header("webhook-id", "1")
            .json(&json!({ "word": "posted" }))
            .send()
    };
    assert_eq!(
        [post(address).json(), post(address).json()],
        [json!({ "run": 1 }), json!({ "run": 1 })]
    );
    assert_eq!(post("/triggers/0123").status, 404);
    let log = ok(&cli, "workflow logs -f 1");
    assert_eq!(ok(&cli, "cat /note-1"), "posted", "{log}");

    let mut agent = Program::start(&cli, &[]);
    let tools = agent.ask("tools/list", &json!({}));
    let tool = tools["result"]["tools"].as_array().unwrap().last().unwrap();
    assert_eq!(
        (
            &tool["name"],
            &tool["inputSchema"]["properties"]["word"]["type"]
        ),
        (&json!("workflow_note"), &json!("string"))
    );
    assert_listed_over_grpc(&node);
    let answer = agent.ask(
        "tools/call",
        &json!({ "name": "workflow_note", "arguments": { "word": "called" } }),
    );
    assert!(
        answer["result"]["content"][0]["text"]
            .as_str()
            .unwrap()
            .contains("Created"),
        "{answer}"
    );
    assert_eq!(
        node.http().get("/api/v2/workflows/runs/2").json()["state"],
        "succeeded"
    );
}

/// A node that forwards MCP asks for the same tools over gRPC.
fn assert_listed_over_grpc(node: &nexus_tests::Node<'_>) {
    let forwarded = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = nexus_client::Client::connect(node.url(), node.key()).await?;
        client.call(nexus_api::ListWorkflowTools::default()).await
    });
    let forwarded = forwarded.unwrap().pop().unwrap();
    assert_eq!(forwarded.name, "workflow_note");
    assert_eq!(forwarded.inputs["properties"]["word"]["type"], "string");
}

const COUNTS: &str = "
on: {files: in/*}
steps:
  - write: {path: first, append: true, content: '{{ event.name }} '}
  - move: {to: out/}
  - write: {path: last, append: true, content: '{{ event.name }} '}";

fn each_is_there_once(cli: &Cli, files: usize) {
    until(cli, "cat /last", |said| {
        said.split_whitespace().count() >= files
    });
    until(cli, "workflow runs w -n 1000 --state succeeded", |said| {
        said.lines().count() == files
    });
    for log in ["cat /first", "cat /last"] {
        let mut names: Vec<usize> = ok(cli, log)
            .split(' ')
            .map(|name| name.parse().unwrap())
            .collect();
        names.sort_unstable();
        assert_eq!(names, (0..files).collect::<Vec<_>>());
    }
}

#[test]
fn runs_go_on_where_they_were_when_the_node_was_killed() {
    let home = Home::new();
    let mut node = home.start();
    enable(&node.cli(), "/.nexus/workflows/w.yaml", COUNTS);
    ok(&node.cli(), "mkdir /in");
    let files = 8 * nexus_tests::widened(5).min(100) as usize;
    for number in 0..files {
        node.http().write(&format!("/in/{number}"), "x").ok();
        if number % 8 == 7 {
            node.kill();
            node = home.start();
        }
    }
    each_is_there_once(&node.cli(), files);
}

#[test]
fn in_a_cluster_each_change_and_each_time_has_one_run_over_a_change_of_leader() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader(0);
    let cli = cluster.cli((leader + 1) % 3);
    enable(&cli, "/.nexus/workflows/w.yaml", COUNTS);
    for number in 0..10 {
        if number == 5 {
            enable(
                &cli,
                "/.nexus/workflows/t.yaml",
                "on: {every: 1s, missed: all}\nsteps: [{write: {path: ticks, append: true, content: '{{ event.time[17:19] }} '}}]",
            );
            until(&cli, "cat /ticks", |said| !said.is_empty());
        }
        ok(&cli, &format!("write -p /in/{number} x"));
    }
    enable(
        &cli,
        "/.nexus/workflows/a.yaml",
        "on: {manual: true}\nsteps: [{approval: {message: Go}}]",
    );
    ok(&cli, "workflow run a --detach");
    let asked = until(&cli, "workflow approvals", |said| !said.is_empty());
    cluster.take(leader).kill();
    let before = until(&cli, "cat /ticks", |said| !said.is_empty()).len();
    let ticks = until(&cli, "cat /ticks", |said| said.len() > before + 3);
    let seconds: Vec<u32> = ticks
        .split_whitespace()
        .map(|second| second.parse().unwrap())
        .collect();
    assert!(
        seconds.windows(2).all(|two| (two[0] + 1) % 60 == two[1]),
        "{ticks}"
    );
    each_is_there_once(&cli, 10);
    cli.ok(["workflow", "approve", asked.split(' ').next().unwrap()]);
    until(&cli, "workflow runs a", |said| said.contains("succeeded"));
}

#[tokio::test]
async fn changes_reach_nats_once_and_in_order_whoever_goes_away() {
    let (home, mut nats) = (Home::new(), Server::start().await);
    let url = nats.url("events.root");
    let broker = format!(
        "nats://{}",
        url.rsplit('@').next().unwrap().split('/').next().unwrap()
    );
    let settings = [("NEXUS_OUTBOUND_BROKERS", &*broker)];
    let node = home.start_with(&settings);
    // The listed broker is only the login here. The host is this server by a name that is not listed.
    let (_, port) = broker.rsplit_once(':').unwrap();
    let unlisted = format!("exporters add e {broker}\\@localhost:{port}/a");
    refused(&node.cli(), &unlisted, "outbound.brokers");
    ok(&node.cli(), "write /0 x");
    let added = ok(&node.cli(), &format!("exporters add bus {url} --after 0"));
    assert!(!added.contains(nexus_driver_nats::testing::PASSWORD));
    ok(&node.cli(), "write /1 x");
    nats.stop();
    ok(&node.cli(), "write /2 x");
    node.kill();
    let node = home.start_with(&settings);
    ok(&node.cli(), "write /3 x");
    let last = node.http().revision();
    nats.restart();
    until(&node.cli(), "--json exporters list", |said| {
        said.parse::<Value>().unwrap()["revision"].as_u64() >= Some(last)
    });
    let stored = nats.messages().await;
    let subjects: Vec<_> = stored
        .iter()
        .map(|message| serde_json::from_slice::<Value>(&message.body).unwrap()["subject"].clone())
        .collect();
    assert_eq!(subjects, ["/0", "/1", "/2", "/3"]);
}

#[tokio::test]
async fn the_password_of_an_exporter_leaves_the_data_folder_once_there_is_a_master_key() {
    let (home, nats) = (Home::new(), Server::start().await);
    let (url, master) = (nats.url("events.root"), "m".repeat(32));
    let host = url.rsplit('@').next().unwrap().split('/').next().unwrap();
    let broker = format!("nats://{host}");
    let settings = [
        ("NEXUS_OUTBOUND_BROKERS", &*broker),
        ("NEXUS_MASTER_KEY", "env:MASTER"),
        ("MASTER", &master),
    ];
    let node = home.start_with(&settings[..1]);
    ok(&node.cli(), &format!("exporters add bus {url}"));
    node.kill();
    let node = home.start_with(&settings);
    crate::erase::assert_nowhere(&home, nexus_driver_nats::testing::PASSWORD);
    let written: Value = ok(&node.cli(), "--json write /a x").parse().unwrap();
    let last = written["revision"].as_u64().unwrap();
    until(&node.cli(), "--json exporters list", |said| {
        said.parse::<Value>().unwrap()["revision"].as_u64() >= Some(last)
    });
    assert_eq!(nats.messages().await.len(), 1);
}

#[test]
fn a_program_refuses_rewrites_and_is_not_waited_for_for_ever() {
    const SCRIPT: &str = r#"#!/bin/sh
case "$(cat)" in
  *password*) echo "no passwords" >&2; exit 2 ;;
  *shout*) echo '{"content": "SHOUT"}' ;;
  *hang*) exec sleep 600 ;;
  *flood*) exec yes ;;
esac"#;
    let (home, programs) = (Home::new(), tempfile::tempdir().unwrap());
    let program = programs.path().join("guard");
    std::fs::write(&program, SCRIPT).unwrap();
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
    let node = home.start_with(&[("NEXUS_HOOKS_PROGRAMS", programs.path().to_str().unwrap())]);
    let cli = node.cli();
    refused(
        &cli,
        "hooks add h ../guard --before write",
        "file name without a path",
    );
    ok(
        &cli,
        "hooks add patient guard --before write --path /a --timeout 30s",
    );
    ok(
        &cli,
        "hooks add hasty guard --before write --path /b --timeout 200ms",
    );
    refused(&cli, "write /a password", "no passwords");
    refused(&cli, "write /a flood", "a required hook failed");
    refused(&cli, "write /b hang", "a required hook failed");
    ok(&cli, "write /a shout");
    assert_eq!(ok(&cli, "cat /a"), "SHOUT");
    assert!(ok(&cli, "hooks list").contains("the hook timed out"));
}

/// The sample implements only the world `plugin`, as the plugins for earlier releases do.
#[test]
fn a_plugin_has_a_say_and_cannot_bring_the_node_down() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    cli.ok_with_input(
        ["write", "-p", "/guard/guard.wat"],
        include_bytes!("../../crates/nexus-driver-wasm/samples/guard.wat"),
    );
    cli.ok_with_input(
        ["write", "/guard/plugin.yaml"],
        include_bytes!("../../crates/nexus-driver-wasm/samples/plugin.yaml"),
    );
    ok(&cli, "plugins enable /guard");
    node.kill();
    let node = home.start();
    let cli = node.cli();
    refused(&cli, "write /a SECRET", "no secrets here");
    for harm in ["loop", "trap", "grow"] {
        refused(&cli, &format!("write /a {harm}"), "a required hook failed");
    }
    ok(&cli, "write /a shout");
    assert_eq!(ok(&cli, "plugins run guard cat /a"), "SHOUT");
}
