//! Tests for the differences that an edit tolerates and those that make it fail, through each
//! protocol and the command line.

use nexus_client::{Edit, EditOptions};
use nexus_tests::{Home, Node};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

const COMMENT: &str = "// We have to receive all of the items first.";

/// Previews an edit of `/f` that replaces `old`, and returns the match as reported by REST,
/// JSON-RPC, the command and gRPC.
fn matches(node: &Node<'_>, old: &str, new: &str) -> [Value; 4] {
    let edits = json!([{ "old": old, "new": new }]);
    let asked = json!({ "path": "/f", "edits": edits, "preview": true });
    let rest = node.http().post("/api/v2/edit", &asked).ok().json();
    let asked = json!({ "path": "/f", "edits": [[old, new]], "preview": true });
    let rpc = node.http().rpc("edit", &asked);
    let command = ["--json", "edit", "/f", "--old", old, "--new", new, "-n"];
    let command = node.cli().run(command).stdout;
    let command: Value = serde_json::from_slice(&command).expect("as it was asked");
    let runtime = Runtime::new().expect("as it was asked");
    let client = runtime.block_on(async {
        let edit = Edit {
            old: old.into(),
            new: new.into(),
            ..Edit::default()
        };
        let options = EditOptions {
            preview: true,
            ..EditOptions::default()
        };
        let client = node.client_with(node.key()).await;
        let edited = client.edit("/f", vec![edit], options).await;
        edited.expect("as it was asked").matches.remove(0)
    });
    let differences = client.differences.iter().map(|difference| {
        json!({ "line": difference.line, "quoted": difference.quoted, "found": difference.found })
    });
    let client = json!({
        "differences": differences.collect::<Vec<_>>(),
        "already_at": client.already_at,
        "similarity": client.similarity,
    });
    let first = |answer: &Value| answer["matches"][0].clone();
    [first(&rest), first(&rpc["result"]), first(&command), client]
}

/// Every door tells what an edit forgave, and of one that was refused, what is there instead.
#[test]
fn every_protocol_tells_what_differs() {
    let home = Home::new();
    let node = home.start();
    node.http()
        .write("/f", format!("{COMMENT}\nport = 8081\n"))
        .ok();
    let misspelt = COMMENT.replace("receive", "recieve");
    let forgiven = json!([{ "line": 1, "quoted": "recieve", "found": "receive" }]);
    for told in matches(&node, &misspelt, "") {
        assert_eq!(told["differences"], forgiven);
        assert!(told["similarity"].as_f64() > Some(0.9), "{told}");
    }
    let in_the_way = json!([{ "line": 2, "quoted": "8080", "found": "8081" }]);
    for told in matches(&node, "port = 8080", "port = 8081") {
        assert_eq!(
            (&told["differences"], &told["already_at"]),
            (&in_the_way, &json!(2))
        );
    }
}

/// The command line tells it too, and shows the closest passage as it has to be quoted.
#[test]
fn the_command_tells_what_differs() {
    let home = Home::new();
    let node = home.start();
    node.http()
        .write("/f", format!("{COMMENT}\nport = 8081\n"))
        .ok();
    let edit = |old: &str| {
        let answer = node
            .cli()
            .run(["edit", "/f", "--old", old, "--new", "x", "-n"]);
        (
            answer.status.success(),
            String::from_utf8_lossy(&answer.stderr).into_owned(),
        )
    };
    let (done, said) = edit(&COMMENT.replace("receive", "recieve"));
    assert!(
        done && said.contains("line 1 has \"receive\" where the edit has \"recieve\""),
        "{said}"
    );
    let (done, said) = edit(&format!("{COMMENT}\nport = 8080"));
    assert!(
        !done && said.contains(&format!("are:\n{COMMENT}\nport = 8081\n")),
        "{said}"
    );
    assert!(
        said.contains("line 2 has `8081` where the edit has `8080`"),
        "{said}"
    );
}

/// A stale edit never overwrites what another agent has set.
#[test]
fn what_another_agent_set_stays() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    for (both_read, one_sets, other_wants) in [
        ("port = 8080", "port = 8081", "port = 9090"),
        (
            "version = \"1.3.0\"",
            "version = \"1.4.0\"",
            "version = \"1.3.1\"",
        ),
        (
            "if admin or active:",
            "if admin and active:",
            "if admin or active or staff:",
        ),
        ("allow 10.0.0.6;", "allow 10.0.0.5;", "# allow 10.0.0.6;"),
    ] {
        cli.ok(["write", "/f", both_read]);
        cli.ok(["edit", "/f", "--old", both_read, "--new", one_sets]);
        let refused = cli.fails(["edit", "/f", "--old", both_read, "--new", other_wants]);
        assert!(
            refused.contains(&format!("closest is line 1: `{one_sets}`")),
            "{refused}"
        );
        assert_eq!(cli.ok(["cat", "/f"]), one_sets);
    }
}

/// An edit keeps a file's line ends and its byte order mark.
#[test]
fn line_ends_and_byte_order_mark_stay() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    cli.ok_with_input(
        ["write", "/f"],
        "\u{feff}one\r\ntwo\r\nthree\r\n".as_bytes(),
    );
    cli.ok(["edit", "/f", "--old", "one\ntwo", "--new", "1\n2a\n2b"]);
    assert_eq!(cli.ok(["cat", "/f"]), "\u{feff}1\r\n2a\r\n2b\r\nthree\r\n");
}
