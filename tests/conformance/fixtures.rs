//! Loads the tools, resources and prompts that `fixtures.json` defines for the MCP conformance
//! suite.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use rmcp::model::JsonObject;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

pub(crate) static FIXTURES: LazyLock<Fixtures> = LazyLock::new(|| {
    serde_json::from_str(include_str!("fixtures.json"))
        .expect("fixtures.json should match the `Fixtures` type")
});

#[derive(Deserialize)]
pub(crate) struct Fixtures {
    /// Tools that always return the same result.
    pub(crate) tools: BTreeMap<String, Value>,
    /// Tools that send a request to the client while they run.
    pub(crate) asks: BTreeMap<String, Ask>,
    /// Tools, and one prompt, that request input from the client over one or more rounds.
    pub(crate) rounds: BTreeMap<String, Vec<Value>>,
    pub(crate) resources: BTreeMap<String, Value>,
    pub(crate) prompts: BTreeMap<String, Prompt>,
}

#[derive(Deserialize)]
pub(crate) struct Ask {
    pub(crate) request: Value,
    pub(crate) arguments: Vec<String>,
}

#[derive(Deserialize)]
pub(crate) struct Prompt {
    pub(crate) arguments: Vec<String>,
    pub(crate) messages: Value,
}

/// Deserialises an MCP value from JSON.
pub(crate) fn model<T: DeserializeOwned>(json: Value) -> T {
    serde_json::from_value(json).expect("the fixtures should be valid MCP values")
}

/// Like [`model`], but first replaces each `{name}` with the argument of that name.
pub(crate) fn filled<T: DeserializeOwned>(template: &Value, arguments: Option<&JsonObject>) -> T {
    let mut text = template.to_string();
    for (name, value) in arguments.into_iter().flatten() {
        let value = json!(value.as_str().unwrap_or_default()).to_string();
        text = text.replace(&format!("{{{name}}}"), value.trim_matches('"'));
    }
    serde_json::from_str(&text).expect("the fixtures are of the protocol")
}
