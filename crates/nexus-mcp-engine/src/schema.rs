//! Rewrites the input schemas of tools into a form that the SDKs of all model vendors accept.

use rmcp::model::JsonObject;
use serde_json::Value;

/// Removes boolean subschemas, because Google's Python SDK rejects all of a server's tools if it
/// finds one. Unknown arguments are still rejected when a tool is called.
pub(crate) fn make_portable(schema: &mut JsonObject) {
    if schema
        .get("additionalProperties")
        .is_some_and(Value::is_boolean)
    {
        schema.remove("additionalProperties");
    }
    for (keyword, value) in schema {
        match (keyword.as_str(), value) {
            ("items" | "additionalProperties", one) => subschema(one),
            ("anyOf" | "oneOf" | "allOf", Value::Array(all)) => all.iter_mut().for_each(subschema),
            ("properties" | "$defs", Value::Object(all)) => all.values_mut().for_each(subschema),
            _ => {}
        }
    }
}

fn subschema(schema: &mut Value) {
    match schema {
        Value::Bool(_) => *schema = JsonObject::new().into(),
        Value::Object(schema) => make_portable(schema),
        _ => {}
    }
}
