//! What the description of REST says of the operations of the table.

use http::HeaderName;
use nexus_api::{Asks, Right, Verb};
use schemars::Schema;
use schemars::generate::Contract;
use serde_json::{Map, Value, json};

use super::ndjson::NDJSON;
use nexus_app::encoded::Served;
use nexus_app::encoded::schemas::{generator, schema_of_request, schemas};

/// Carries the commit that made what is answered.
pub(super) const REVISION: HeaderName = HeaderName::from_static("x-nexus-revision");

/// Adds the operations, and the schemas that they name.
pub(super) fn describe(api: &mut Value, table: &'static [Served]) {
    let mut asked = generator(Contract::Deserialize, false);
    let mut answered = generator(Contract::Serialize, false);
    for served in table.iter().filter(|served| !served.row.address.is_empty()) {
        let request = schema_of_request(served);
        let mut parameters = parameters(served, &request);
        let mut operation = json!({
            "tags": [served.row.group],
            "operationId": served.row.name,
            "responses": { "default": {
                "description": "What went wrong.",
                "content": { "application/json": { "schema": { "$ref": "#/components/schemas/Error" } } },
            } },
        });
        tell(&mut operation, served, &request);
        let answer = match served.row.asks {
            Asks::Body if parameters.is_empty() => {
                let (ask, answer) = schemas(served, &mut asked, &mut answered);
                operation["requestBody"] = body(ask.to_value());
                answer
            }
            Asks::Body => {
                operation["requestBody"] = body(without(request, &parameters));
                schemas(
                    served,
                    &mut generator(Contract::Deserialize, true),
                    &mut answered,
                )
                .1
            }
            Asks::Query => {
                schemas(
                    served,
                    &mut generator(Contract::Deserialize, true),
                    &mut answered,
                )
                .1
            }
        };
        let media_type = match served.json {
            Some(_) => "application/json",
            None => NDJSON,
        };
        let status = if answer.get("type") == Some(&json!("null")) {
            "204"
        } else {
            "200"
        };
        operation["responses"][status] = answer_of(status, media_type, answer.to_value());
        if !parameters.is_empty() {
            operation["parameters"] = Value::Array(std::mem::take(&mut parameters));
        }
        api["paths"][served.row.address][verb(served.row.verb)] = operation;
    }
    for schemas in [
        asked.take_definitions(true),
        answered.take_definitions(true),
    ] {
        for (name, schema) in schemas {
            api["components"]["schemas"][name] = schema;
        }
    }
}

/// What the documentation of the request says: a line, and more after an empty one.
fn tell(operation: &mut Value, served: &Served, request: &Schema) {
    let text = request.get("description").and_then(Value::as_str);
    let text = text.unwrap_or_default();
    let (line, more) = text.split_once("\n\n").unwrap_or((text, ""));
    operation["summary"] = line.into();
    let admins = match served.row.right {
        Right::Admin => "Takes admin rights.",
        Right::Read | Right::Change => "",
    };
    let more = [more, admins].join(" ");
    if !more.trim().is_empty() {
        operation["description"] = more.trim().into();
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

fn body(schema: Value) -> Value {
    json!({ "required": true, "content": { "application/json": { "schema": schema } } })
}

fn answer_of(status: &str, media_type: &str, schema: Value) -> Value {
    match status {
        "204" => json!({ "description": "Done." }),
        _ => {
            let mut answer = json!({ "description": "Done." });
            answer["content"][media_type] = json!({ "schema": schema });
            answer
        }
    }
}

/// The fields of a request that its address carries, or what follows the question mark.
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

/// A request without the fields that its address carries.
fn without(mut request: Schema, parameters: &[Value]) -> Value {
    let is_in_address = |name: &str| parameters.iter().any(|one| one["name"] == name);
    let object = request.ensure_object();
    if let Some(Value::Object(fields)) = object.get_mut("properties") {
        let kept = std::mem::take(fields).into_iter();
        *fields = kept
            .filter(|(name, _)| !is_in_address(name))
            .collect::<Map<_, _>>();
    }
    if let Some(Value::Array(required)) = object.get_mut("required") {
        required.retain(|name| !name.as_str().is_some_and(is_in_address));
    }
    request.to_value()
}
