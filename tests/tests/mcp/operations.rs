//! Checks that the `call_operation` tool cannot bypass the rule that a model may replace only a
//! file that it has read.

use nexus_tests::Home;
use serde_json::{Value, json};

use super::client::Client;

const CALL: &str = "call_operation";
/// A document that is valid UTF-8, so that only the check for documents prevents an edit.
const PDF: &str = "%PDF-1.4 contract";

fn operation(name: &str, arguments: &Value) -> Value {
    json!({ "name": name, "arguments": arguments })
}

fn batch(steps: &[Value]) -> Value {
    operation("batch", &json!({ "steps": steps }))
}

fn write(path: &str, if_match: Option<&str>) -> Value {
    json!({ "op": "write", "path": path, "content": "mine", "if_match": if_match })
}

fn etag(client: &mut Client, path: &str) -> String {
    let stat = client.ok(CALL, operation("stat", &json!({ "path": path })));
    let stat: Value = stat.parse().unwrap();
    stat["etag"].as_str().unwrap().to_owned()
}

#[test]
fn no_operation_replaces_or_cuts_a_document() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    cli.ok(["write", "/a.pdf", PDF]);
    cli.ok(["write", "/note", "note"]);
    for mut client in [
        Client::process(&cli, "files"),
        Client::http(node.http(), "files", &[]),
    ] {
        for name in ["copy", "rename"] {
            for mut request in [
                json!({ "from": "/note", "to": "/a.pdf" }),
                json!({ "from": "note", "to": "a.pdf", "replace": "allow" }),
            ] {
                client.refused(CALL, operation(name, &request), "never replaces");
                request["op"] = name.into();
                client.refused(CALL, batch(&[request]), "never replaces");
            }
        }
        let current = etag(&mut client, "/a.pdf");
        for if_match in [None, Some("*"), Some(current.as_str())] {
            client.refused(CALL, batch(&[write("/a.pdf", if_match)]), "new file");
        }
        let moved = json!({ "op": "rename", "from": "/a.pdf", "to": "/b" });
        client.refused(CALL, batch(&[moved, write("/b", None)]), "never replaces");
        let edit = json!({ "path": "/a.pdf", "edits": [{ "old": "contract", "new": "x" }] });
        client.refused(CALL, operation("edit", &edit), "new file");
        let link = json!({ "existing": "/note", "path": "/a.pdf" });
        client.refused(CALL, operation("hard_link", &link), "exist");
        let link = json!({ "target": "/note", "path": "/a.pdf" });
        client.refused(CALL, operation("symlink", &link), "exist");
        for name in ["set_attributes", "write_based_on", "append"] {
            let request = operation(name, &json!({ "path": "/a.pdf" }));
            client.refused(CALL, request, "no such operation");
        }
        assert_eq!(cli.ok(["cat", "/a.pdf"]), PDF);
    }
}

#[test]
fn a_batch_writes_over_only_what_was_read() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let mut client = Client::process(&cli, "files");
    cli.ok(["write", "/plan", "one"]);
    let current = etag(&mut client, "/plan");
    for if_match in [None, Some("*"), Some(current.as_str())] {
        let steps = [write("/new", None), write("/plan", if_match)];
        client.refused(CALL, batch(&steps), "read the file first");
    }
    client.ok("read", json!({ "path": "/plan" }));
    cli.ok(["write", "/plan", "theirs"]);
    client.refused(CALL, batch(&[write("/plan", None)]), "/plan");
    assert_eq!(cli.ok(["cat", "/plan"]), "theirs");
    client.ok("read", json!({ "path": "/plan" }));
    // The second time, it knows both files because it wrote them.
    for _ in 0..2 {
        client.ok(CALL, batch(&[write("new", None), write("/plan", None)]));
    }
    assert_eq!(cli.ok(["cat", "/plan"]), "mine");
    cli.ok(["write", "/log", "unread"]);
    let moved = json!({ "op": "rename", "from": "/log", "to": "/log.1" });
    client.ok(CALL, batch(&[moved, write("/log", None)]));
    assert_eq!(cli.ok(["cat", "/log.1"]), "unread");
}

#[test]
fn an_etag_without_its_content_is_no_base_for_a_write() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    cli.ok(["write", "/plan", "one\ntwo\n"]);
    let (mut by_stat, mut by_end) = (
        Client::process(&cli, "files"),
        Client::process(&cli, "files"),
    );
    let current = etag(&mut by_stat, "/plan");
    by_end.ok("read", json!({ "path": "/plan", "offset": 2 }));
    let based = |content: &str| json!({ "path": "/plan", "content": content, "based_on": current });
    for client in [&mut by_stat, &mut by_end] {
        client.refused("write", based("blind"), "read the file first");
    }
    by_stat.ok("read", json!({ "path": "/plan" }));
    by_stat.ok("write", based("one\ntwo\nthree\n"));
    // The etag of a read outlasts its session.
    Client::process(&cli, "files").ok("write", based("zero\none\ntwo\n"));
    assert_eq!(cli.ok(["cat", "/plan"]), "zero\none\ntwo\nthree\n");
}
