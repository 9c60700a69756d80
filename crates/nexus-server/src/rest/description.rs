//! Generates the OpenAPI entries for the operations of the operation table.

use http::HeaderName;
use nexus_api::{Asks, Retry, Right, Verb};
use schemars::Schema;
use schemars::generate::Contract;
use serde_json::{Value, json};

use super::ndjson::NDJSON;
use nexus_app::encoded::Served;
use nexus_app::encoded::schemas::{answer_schema, generator, request_schema, schema_of_request};

/// The response header that carries the revision of the returned data or change.
pub(super) const REVISION: HeaderName = HeaderName::from_static("x-nexus-revision");

/// Adds the operations to the OpenAPI document, with the schemas that they refer to.
pub(super) fn describe(api: &mut Value, table: &'static [Served]) {
    let mut request_schemas = generator(Contract::Deserialize, false);
    let mut response_schemas = generator(Contract::Serialize, false);
    for served in table.iter().filter(|served| !served.row.address.is_empty()) {
        let request = schema_of_request(served);
        let parameters = parameters(served, &request);
        let mut operation = json!({
            "tags": [served.row.group],
            "operationId": served.row.name,
            "x-nexus-retry": retry(served.policy.retry),
            "responses": { "default": {
                "description": "An error.",
                "content": { "application/json": { "schema": { "$ref": "#/components/schemas/Error" } } },
            } },
        });
        add_documentation(&mut operation, served, &request);
        // A request becomes a named schema only if all its fields are in the body.
        let body_schema = match served.row.asks {
            Asks::Body if parameters.is_empty() => request_schema(served, &mut request_schemas),
            _ => request,
        };
        let answer = answer_schema(served, &mut response_schemas);
        if served.row.asks == Asks::Body {
            let content =
                json!({ "application/json": { "schema": without(body_schema, &parameters) } });
            operation["requestBody"] = json!({ "required": true, "content": content });
        }
        let media_type = served.json.as_ref().map_or(NDJSON, |_| "application/json");
        let mut done = json!({ "description": "Done." });
        if answer.get("type") == Some(&json!("null")) {
            operation["responses"]["204"] = done;
        } else {
            done["content"][media_type] = json!({ "schema": answer });
            operation["responses"]["200"] = done;
        }
        if !parameters.is_empty() {
            operation["parameters"] = parameters.into();
        }
        api["paths"][served.row.address][verb(served.row.verb)] = operation;
    }
    let requests = request_schemas.take_definitions(true).into_iter();
    for (name, schema) in requests.chain(response_schemas.take_definitions(true)) {
        api["components"]["schemas"][name] = schema;
    }
}

/// Sets the summary and description from the request's doc comment. The first paragraph is the
/// summary.
fn add_documentation(operation: &mut Value, served: &Served, request: &Schema) {
    let text = request.get("description").and_then(Value::as_str);
    let text = text.unwrap_or_default();
    let (line, more) = text.split_once("\n\n").unwrap_or((text, ""));
    operation["summary"] = line.into();
    let admins = match served.row.right {
        Right::Admin => "Requires admin rights.",
        Right::Read | Right::Change => "",
    };
    let more = [more, admins].join(" ");
    if !more.trim().is_empty() {
        operation["description"] = more.trim().into();
    }
}

/// Tells generated clients whether they may resend a request whose response was lost.
const fn retry(retry: Retry) -> &'static str {
    match retry {
        Retry::Always => "always",
        Retry::WithKey => "with_key",
        _ => "never",
    }
}

const fn verb(verb: Verb) -> &'static str {
    match verb {
        Verb::Get => "get",
        Verb::Post => "post",
        Verb::Put => "put",
        Verb::Patch => "patch",
        Verb::Delete => "delete",
    }
}

/// Returns the fields of a request that are sent as path or query parameters.
fn parameters(served: &Served, request: &Schema) -> Vec<Value> {
    let fields = request.get("properties").and_then(Value::as_object);
    let required = request.get("required").and_then(Value::as_array);
    let is_required = |name: &str| required.is_some_and(|all| all.iter().any(|one| one == name));
    let parameter = |(name, schema): (&String, &Value)| {
        let in_path = served.row.address.contains(&format!("{{{name}}}"));
        if !in_path && served.row.asks == Asks::Body {
            return None;
        }
        let mut schema = schema.as_object().cloned().unwrap_or_default();
        Some(json!({
            "name": name,
            "in": if in_path { "path" } else { "query" },
            "required": in_path || is_required(name),
            "description": schema.remove("description").unwrap_or_default(),
            "schema": schema,
        }))
    };
    fields.into_iter().flatten().filter_map(parameter).collect()
}

/// Returns a request's schema without the fields that are sent in the URL.
fn without(mut request: Schema, parameters: &[Value]) -> Value {
    let is_in_address = |name: &str| parameters.iter().any(|one| one["name"] == name);
    let object = request.ensure_object();
    if let Some(Value::Object(fields)) = object.get_mut("properties") {
        fields.retain(|name, _| !is_in_address(name));
    }
    if let Some(Value::Array(required)) = object.get_mut("required") {
        required.retain(|name| !name.as_str().is_some_and(is_in_address));
    }
    request.to_value()
}
