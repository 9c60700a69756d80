//! Converts path and query parameters to the JSON of an operation's request.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use bytes::Bytes;
use nexus_app::encoded::Served;
use nexus_app::encoded::schemas::schema_of_request;
use nexus_kernel::{Error, Result};
use serde_json::{Map, Value};

use super::extract::wrong_parameters;

/// The fields of a request that may be sent as URL parameters.
pub(super) struct Parameters {
    served: &'static Served,
    /// The fields that are numbers or booleans instead of strings. They are read from the schema at
    /// first use.
    bare: OnceLock<BTreeSet<String>>,
}

impl Parameters {
    /// Returns the parameters of an operation's request.
    pub(super) fn of(served: &'static Served) -> Self {
        let bare = OnceLock::new();
        Self { served, bare }
    }

    /// Builds a JSON object from the parameters. Duplicates are kept, so that the decoder rejects
    /// them.
    pub(super) fn as_json(&self, given: impl Iterator<Item = (String, String)>) -> Result<Bytes> {
        let mut object = String::from("{");
        for (name, text) in given {
            if object.len() > 1 {
                object.push(',');
            }
            let value = self.value(&name, text)?;
            object += &format!("{}:{value}", Value::String(name));
        }
        object.push('}');
        Ok(object.into())
    }

    /// Adds the path parameters to a JSON body.
    pub(super) fn beside(&self, named: Vec<(String, String)>, body: Bytes) -> Result<Bytes> {
        if named.is_empty() {
            return Ok(body);
        }
        let object = serde_json::from_slice::<Map<String, Value>>(&body);
        let mut object = object.map_err(|why| nexus_app::encoded::wrong(why.to_string()))?;
        for (name, text) in named {
            if object.contains_key(&name) {
                return Err(Error::invalid(
                    "this field is already given in the URL; omit it from the body",
                )
                .with("name", name));
            }
            let value = self.value(&name, text)?;
            object.insert(name, value);
        }
        Ok(Value::Object(object).to_string().into())
    }

    fn value(&self, name: &str, text: String) -> Result<Value> {
        let bare = self.bare.get_or_init(|| bare_fields(self.served));
        if !bare.contains(name) {
            return Ok(text.into());
        }
        let value = serde_json::from_str(&text).ok();
        value
            .filter(|value: &Value| value.is_number() || value.is_boolean())
            .ok_or_else(|| {
                let text = text.escape_debug();
                wrong_parameters(&format!("{name}: `{text}` is not a number, true or false"))
            })
    }
}

fn bare_fields(served: &Served) -> BTreeSet<String> {
    let request = schema_of_request(served);
    let fields = request.get("properties").and_then(Value::as_object);
    let bare = fields.into_iter().flatten();
    let bare = bare.filter(|(_, schema)| is_bare(schema));
    bare.map(|(name, _)| name.clone()).collect()
}

fn is_bare(schema: &Value) -> bool {
    let is_bare = |name: &Value| matches!(name.as_str(), Some("integer" | "number" | "boolean"));
    match &schema["type"] {
        Value::Array(names) => names.iter().any(is_bare),
        name => is_bare(name),
    }
}
