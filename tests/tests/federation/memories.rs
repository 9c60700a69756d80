//! Tests the recall of global memories across mounts.

use nexus_tests::{Cli, Home};
use serde_json::json;

use super::{lines, share_and_join};
use crate::mcp::Program;
use crate::sharing::{key, ok, refused};

fn store(cli: &Cli, path: &str, text: &str) {
    cli.ok_with_input(
        ["write", "-p", &format!("/memories/{path}.md")],
        text.as_bytes(),
    );
}

/// Returns the paths of the recalled memories, best first.
#[track_caller]
fn recalled(cli: &Cli, arguments: &str) -> Vec<String> {
    let output = cli.run(format!("--json recall --wait {arguments}").split_whitespace());
    let found: serde_json::Value =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    let memories = found["memories"].as_array().unwrap().iter();
    memories
        .map(|it| it["path"].as_str().unwrap().to_owned())
        .collect()
}

/// From above, only global memories cross a border, and only those that the caller may read there.
#[test]
fn only_global_memories_cross_and_only_with_a_role() {
    const PORT: &str = "/corp/memories/global/port.md";
    const OWN: &str = "/memories/zone/own.md";
    let home = Home::new();
    let node = home.start();
    let (admin, ann) = (node.cli(), node.cli_with(&key(&node, "ann")));
    let corp = node.cli_with(&ok(&admin, "zone create corp"));
    for path in [
        "global/port",
        "zone/a",
        "users/admin/b",
        "agents/c/global/d",
        "e",
    ] {
        store(
            &corp,
            path,
            &format!("Billing listens on port 8443, says {path}"),
        );
    }
    store(
        &corp,
        "global/draft",
        "---\nstate: pending\n---\nBilling has a new port",
    );
    store(&admin, "zone/own", "Billing is slow");
    ok(&admin, "zone mount corp /corp");
    ok(&admin, "zone mount corp:/memories/global /twice");
    for (arguments, expected) in [
        ("billing port", &[PORT, OWN][..]),
        ("billing port --scope all", &[PORT, OWN]),
        ("billing slow -n 1", &[OWN]),
        ("billing port --tokens 30", &[PORT]),
        ("", &[OWN, PORT]),
        ("--scope global", &[PORT]),
        ("--scope zone", &[OWN]),
        ("--in /twice", &["/twice/port.md"]),
        (
            "--in /corp/memories/zone --scope all",
            &["/corp/memories/zone/a.md"],
        ),
        ("--pending", &[]),
    ] {
        assert_eq!(recalled(&admin, arguments), expected, "{arguments}");
    }
    admin.ok(["remember", &lines(&admin, "recall --scope global")[0]]);
    assert!(recalled(&admin, "--scope user").is_empty());
    refused(&ann, &format!("forget {PORT}"), "no role");

    assert_eq!(recalled(&ann, ""), [OWN]);
    ok(&corp, "share /memories/global --with user:@root/ann");
    store(&corp, "global/board/plan", "Sell billing");
    ok(&corp, "restrict /memories/global/board");
    assert_eq!(recalled(&ann, ""), [OWN, PORT]);
    let confined = node.cli_with(&ok(&ann, "delegate fixer read /memories"));
    assert_eq!(recalled(&confined, ""), [OWN]);
    ok(&corp, "unshare /memories/global --with user:@root/ann");
    assert_eq!(recalled(&ann, ""), [OWN]);
    ok(&admin, "zone mount corp:/memories /lore --for user:ann");
    ok(&admin, "zone mount /memories /home --for user:ann");
    assert_eq!(recalled(&ann, ""), ["/lore/global/port.md"]);
    ok(&corp, "forget /memories/global/port.md");
    assert!(recalled(&ann, "").is_empty());
}

/// Every protocol recalls a peer's global memories, and says so if the peer does not answer.
#[test]
fn a_peers_memories_are_recalled_or_reported_as_missing() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), other.start());
    let (cli, http) = (node.cli(), node.http());
    store(&cli, "zone/ops/own", "Billing is slow");
    store(
        &peer.cli(),
        "global/ops/port",
        "Billing listens on port 8443",
    );
    store(
        &peer.cli(),
        "global/broken",
        "---\nimportance: much\n---\nText",
    );
    store(&peer.cli(), "zone/ops/secret", "Billing is for sale");
    share_and_join(&peer.cli(), "/memories", &cli, "/acme");
    assert_eq!(recalled(&cli, "billing").len(), 2);
    let (mut tools, query) = (Program::start(&cli, &[]), json!({"query": "billing"}));
    let mut answers = || {
        [
            format!("{:?}", cli.run(["recall", "billing"])),
            http.post("/api/v2/memories/recall", &query).text(),
            http.post(
                "/api/v2/context",
                &json!({"sources": [{"memories": "billing"}]}),
            )
            .text(),
            http.rpc("query_memories", &query).to_string(),
            http.rpc("list_memories", &json!({"namespace": "ops"}))
                .to_string(),
            tools
                .ask("tools/call", &json!({"name": "recall", "arguments": query}))
                .to_string(),
        ]
    };
    for answer in answers() {
        assert!(
            answer.contains("/acme/global/ops/port.md") && answer.contains("broken.md"),
            "{answer}"
        );
        assert!(
            !answer.contains("sale") && !answer.contains("/memories/global"),
            "{answer}"
        );
    }
    peer.kill();
    for answer in answers() {
        assert!(
            answer.contains("is slow") && answer.contains("in /acme were not recalled"),
            "{answer}"
        );
    }
}
