//! Tests that errors about invalid JSON requests do not mention Rust types.

use std::collections::BTreeSet;
use std::fmt::Display;

use serde_json::{Value, json};

use crate::support::Server;

/// The names by which serde's error messages refer to Rust types.
const TYPES: [&str; 14] = [
    "struct", "enum", "tuple", "variant", "sequence", "a map", "u8", "u16", "u32", "u64", "usize",
    "i32", "i64", "f64",
];

/// Collects error messages that mention a Rust type.
#[derive(Default)]
struct Odd {
    found: Vec<String>,
    /// Messages that already passed the check. Most occur many times, and searching them is slow.
    plain: BTreeSet<String>,
}

impl Odd {
    fn look(&mut self, said: &str, request: impl Display) {
        if self.plain.contains(said) {
            return;
        }
        // `tuple_id` is a JSON-RPC parameter, not a Rust type.
        let words = said.replace("`tuple_id`", "");
        if TYPES.iter().any(|name| words.contains(name)) {
            self.found.push(format!("{request}: {said}"));
        } else {
            self.plain.insert(said.to_owned());
        }
    }
}

fn values() -> [Value; 8] {
    let text = json!("x");
    let list = json!([[5]]);
    [
        json!(5),
        json!(-1.5),
        json!(true),
        text,
        json!([]),
        list,
        json!({}),
        json!({ "x": 5 }),
    ]
}

/// The names in the bodies that an address takes.
fn names(api: &Value, schema: &Value) -> BTreeSet<String> {
    let schema = match schema["$ref"].as_str() {
        Some(reference) => api.pointer(reference.trim_start_matches('#')).unwrap(),
        None => schema,
    };
    let own = schema["properties"].as_object().into_iter().flatten();
    own.map(|(name, _)| name.clone()).collect()
}

/// Who sends a wrong value in JSON is told what to send, not which type of the program did not fit.
#[tokio::test]
async fn no_refusal_of_json_speaks_of_types_of_the_program() {
    let server = Server::start().await;
    let api = server.get("/api/v2/openapi.json").await.json();
    let (mut tried, mut odd) = (0, Odd::default());
    for (address, methods) in api["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let schema = &operation["requestBody"]["content"]["application/json"]["schema"];
            let address = address.replace(['{', '}'], "");
            for name in names(&api, schema) {
                for value in values() {
                    let body = json!({ name.as_str(): value }).to_string();
                    let request = server.request(&method.to_uppercase(), &address);
                    let answer = server.send(request, body.clone()).await;
                    let said = std::str::from_utf8(&answer.body).unwrap();
                    odd.look(said, format_args!("{method} {address} {body}"));
                    tried += 1;
                }
            }
        }
    }
    assert!(tried > 500, "{tried}");
    assert!(odd.found.is_empty(), "{:#?}", odd.found);
    let blob = json!({ "path": "/a", "set": { "reviewed": 1 } });
    let refused = server.post("/api/v2/metadata", blob).await;
    let said = std::str::from_utf8(&refused.body).unwrap();
    assert!(said.contains("for bytes that are not UTF-8"), "{said}");
}

/// The same at the door for JSON-RPC.
#[tokio::test]
async fn no_refusal_of_a_call_speaks_of_types_of_the_program() {
    let server = Server::start().await;
    let status = server.get("/api/nfs/status").await.json();
    let methods = status["methods"].as_array().unwrap();
    let names = [
        "path", "content", "chunks", "files", "edits", "paths", "renames", "limit", "offset",
        "version", "parents", "metadata", "if_match", "details", "tags",
    ];
    let mut odd = Odd::default();
    for method in methods.iter().map(|method| method.as_str().unwrap()) {
        let mut usual = json!({ "path": "/a", "content": "x" });
        // Or the method would refuse these, and not look at the value.
        let own = status["parameters"][method].as_array();
        let is_own = |name: &str| own.is_some_and(|own| own.contains(&json!(name)));
        let given = usual.as_object_mut().unwrap();
        given.retain(|name, _| is_own(name));
        for name in names {
            // An unknown parameter is refused by its name, whatever its value is.
            let tries = if own.is_none() || is_own(name) {
                usize::MAX
            } else {
                1
            };
            for value in values().into_iter().take(tries) {
                let mut params = usual.clone();
                params[name] = value;
                let answer = server.rpc(method, params.clone()).await;
                let said = answer["error"]["message"].as_str().unwrap_or_default();
                odd.look(said, format_args!("{method} {params}"));
            }
        }
    }
    assert!(odd.found.is_empty(), "{:#?}", odd.found);
}
