//! A client that lists the node's API operations and calls any of them by name over REST, JSON-RPC
//! or MCP.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use nexus_tests::http::encode;
use nexus_tests::{Http, Node};
use serde_json::{Value, json};

use crate::mcp::Program;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Malformed,
    Denied,
    Other,
}

struct Route {
    method: String,
    template: String,
    takes_json: bool,
}

pub(super) struct Caller {
    http: Http,
    routes: BTreeMap<String, Route>,
    /// One MCP connection for each profile, with the names of the profile's tools.
    sessions: Vec<(Program, Vec<String>)>,
}

impl Caller {
    pub(super) fn new(node: &Node<'_>, key: &str) -> Self {
        let (http, mut routes) = (node.http().with_key(key), BTreeMap::new());
        let description = http.get("/api/v2/openapi.json").json();
        for (template, methods) in description["paths"].as_object().unwrap() {
            for (method, about) in methods.as_object().unwrap() {
                let route = Route {
                    method: method.to_uppercase(),
                    template: template.clone(),
                    takes_json: about["requestBody"]["content"]["application/json"].is_object(),
                };
                routes.extend(about["operationId"].as_str().map(|id| (id.into(), route)));
            }
        }
        let sessions = ["files", "filesystem", "memory"].map(|profile| {
            let mut session = Program::start(&node.cli_with(key), &["--profile", profile]);
            let listed = session.ask("tools/list", &json!({}));
            let tools = listed["result"]["tools"].as_array().unwrap().iter();
            let names = tools.map(|tool| tool["name"].as_str().unwrap().into());
            (session, names.collect())
        });
        Self {
            http,
            routes,
            sessions: sessions.into(),
        }
    }

    /// All of them, as `PROTOCOL:NAME`.
    pub(super) fn operations(&self) -> BTreeSet<String> {
        let status = self.http.get("/api/nfs/status").json();
        let methods = status["methods"].as_array().unwrap().iter();
        let tools = self.sessions.iter().flat_map(|(_, tools)| tools);
        (self.routes.keys().map(|id| format!("rest:{id}")))
            .chain(methods.map(|method| format!("rpc:{}", method.as_str().unwrap())))
            .chain(tools.map(|tool| format!("mcp:{tool}")))
            .chain(grpc_methods_without_a_route())
            .collect()
    }

    pub(super) fn call(&mut self, operation: &str, parameters: &Value) -> (Outcome, String) {
        let (is_malformed, answer) = match operation.split_once(':').unwrap() {
            ("rest", id) => return self.rest(&self.routes[id], parameters),
            ("rpc", method) => {
                let answer = self.http.rpc(method, parameters);
                (answer["error"]["code"] == -32602, answer)
            }
            (_, tool) => {
                let mut sessions = self.sessions.iter_mut();
                let found = sessions.find(|(_, tools)| tools.iter().any(|name| name == tool));
                let call = json!({"name": tool, "arguments": parameters});
                let answer = found.unwrap().0.ask("tools/call", &call);
                let text = answer["result"]["content"][0]["text"].to_string();
                let is_unread = text.contains("missing field") || text.contains("unknown field");
                (is_unread || answer["error"].is_object(), answer)
            }
        };
        match is_malformed {
            true => (Outcome::Malformed, answer.to_string()),
            false => (Outcome::Other, answer.to_string()),
        }
    }

    fn rest(&self, route: &Route, parameters: &Value) -> (Outcome, String) {
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), Into::into);
        let (mut target, mut fields) = (
            route.template.clone(),
            parameters.as_object().unwrap().clone(),
        );
        fields.retain(|name, value| {
            let place = format!("{{{name}}}");
            let is_in_target = target.contains(&place);
            target = target.replace(&place, encode(&text(value)).trim_start_matches('/'));
            !is_in_target
        });
        let request = if route.takes_json {
            self.http
                .request(&route.method, &target)
                .json(&fields.into())
        } else {
            let content = fields.remove("content").map(|content| text(&content));
            let query = fields
                .iter()
                .map(|(name, value)| format!("{name}={}", encode(&text(value))));
            target = format!("{target}?{}", Vec::from_iter(query).join("&"));
            let request = self.http.request(&route.method, &target);
            request.body(content.unwrap_or_default())
        };
        let answer = request.send();
        let outcome = match answer.status {
            400 | 405 | 415 | 422 => Outcome::Malformed,
            403 => Outcome::Denied,
            _ => Outcome::Other,
        };
        (outcome, answer.text())
    }
}

/// The methods in `proto/` that nexus-api does not declare together with a REST route.
fn grpc_methods_without_a_route() -> Vec<String> {
    let sources = |folder: &str| -> String {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("..")
            .join(folder);
        let files = folder
            .read_dir()
            .unwrap()
            .map(|entry| entry.unwrap().path());
        let files = files.filter(|file| file.is_file());
        files
            .map(|file| std::fs::read_to_string(file).unwrap())
            .collect()
    };
    let declared: String = sources("crates/nexus-api/src").split_whitespace().collect();
    let (protos, mut service, mut methods) = (sources("proto/nexus/v1"), "", Vec::new());
    for line in protos.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix("service ") {
            service = name.trim_end_matches([' ', '{']);
        } else if let Some(rest) = line.strip_prefix("rpc ") {
            let method = format!("{service}/{}", rest.split('(').next().unwrap());
            let has_route = declared.contains(&format!("\",\"{method}\""))
                && !declared.contains(&format!("\"\",\"{method}\""));
            methods.extend((!has_route).then(|| format!("grpc:{method}")));
        }
    }
    methods
}
