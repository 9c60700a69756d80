//! Sends the requests of the cross-protocol tests over JSON-RPC.

use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;
use serde_json::json;

use super::*;

pub(super) fn ask(http: &Http, ask: &Ask) -> Told {
    let (method, params) = call(ask);
    let call = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
    let answer = http.post(&format!("/api/nfs/{method}"), &call);
    if answer.status != 200 {
        return Err(of_rest(&answer));
    }
    let envelope = answer.json();
    if let Some(error) = envelope.get("error") {
        return Err(Refusal {
            kind: answer.header("x-nexus-error").to_owned(),
            message: as_text(&error["message"]),
            code: error["code"].as_i64().expect("a code is a number"),
        });
    }
    Ok(told(&envelope["result"], ask))
}

fn call(ask: &Ask) -> (&'static str, Value) {
    let text = |content: &Bytes| json!({ "__type__": "bytes", "data": BASE64.encode(content) });
    match ask {
        Ask::Read(path) => ("read", json!({ "path": path })),
        Ask::Range(path, from, to) => (
            "read_range",
            json!({ "path": path, "start": from, "end": to }),
        ),
        Ask::Stat(path) => ("stat", json!({ "path": path })),
        Ask::Write(path, content) => ("write", json!({ "path": path, "content": text(content) })),
        Ask::WriteOver(path, content, etag) => (
            "write",
            json!({ "path": path, "content": text(content), "if_match": etag }),
        ),
        Ask::Create(path, content) => (
            "write",
            json!({ "path": path, "content": text(content), "if_none_match": true }),
        ),
        Ask::Remove(path) => ("delete", json!({ "path": path })),
        Ask::Mkdir(path) => ("mkdir", json!({ "path": path })),
        Ask::Rename(from, to) => ("rename", json!({ "old_path": from, "new_path": to })),
        Ask::List(path) => ("list", json!({ "path": path, "recursive": false })),
        Ask::Glob(pattern) => ("glob", json!({ "pattern": pattern })),
        Ask::Grep(pattern) => ("grep", json!({ "pattern": pattern })),
        Ask::Edits(path, count) => (
            "edit",
            json!({ "path": path, "edits": vec![json!(["a", "b"]); *count] }),
        ),
    }
}

fn told(result: &Value, ask: &Ask) -> Bytes {
    let list = |name: &str| result[name].as_array().expect("it is a list").clone();
    match ask {
        Ask::Read(_) | Ask::Range(..) => bytes_of(result),
        Ask::List(_) => lines(list("files").iter().map(as_text)),
        Ask::Glob(_) => lines(list("matches").iter().map(as_text)),
        Ask::Grep(_) => paths(&list("results"), "file"),
        _ => Bytes::new(),
    }
}

/// Bytes as JSON-RPC writes them.
fn bytes_of(value: &Value) -> Bytes {
    assert_eq!(value["__type__"], "bytes", "{value}");
    let data = as_text(&value["data"]);
    BASE64.decode(data).expect("it is base64").into()
}
