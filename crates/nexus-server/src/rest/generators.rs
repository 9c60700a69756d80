//! Adjusts the OpenAPI document so that client generators can process it.

use serde_json::{Map, Value, json};

pub(super) fn describe(api: &mut Value) {
    let paths = api["paths"].as_object_mut().into_iter().flatten();
    let operations = paths
        .filter_map(|(_, path)| path.as_object_mut())
        .flat_map(Map::values_mut);
    for responses in
        operations.filter_map(|operation| operation.get_mut("responses")?.as_object_mut())
    {
        for (status, response) in responses {
            if response["description"].as_str().is_none_or(str::is_empty) {
                response["description"] = meaning(status).into();
            }
        }
    }
    let mut named = Map::new();
    tidy_schemas(api, &mut named);
    for (name, schema) in named {
        api["components"]["schemas"][name] = schema;
    }
}

fn meaning(status: &str) -> &'static str {
    match status {
        "default" => "An error.",
        "101" => "The connection is upgraded to a WebSocket.",
        "304" => "The client already has the current content.",
        "412" => "The precondition failed.",
        _ => "Done.",
    }
}

/// Describes non-JSON bodies as binary strings instead of arrays of numbers. Also names the two
/// JSON schemas for bytes, because generators would otherwise invent clashing names for each use.
fn tidy_schemas(value: &mut Value, named: &mut Map<String, Value>) {
    let object = match value {
        Value::Array(items) => return items.iter_mut().for_each(|item| tidy_schemas(item, named)),
        Value::Object(object) => object,
        _ => return,
    };
    for (key, inner) in object.iter_mut() {
        if key.starts_with("application/") && !key.ends_with("json") {
            inner["schema"] = json!({ "type": "string", "format": "binary" });
        }
        tidy_schemas(inner, named);
    }
    let reference = |name| Value::from(format!("#/components/schemas/{name}"));
    let of_values = object
        .get("additionalProperties")
        .and_then(|values| values.pointer("/oneOf/1/$ref"));
    let name = match () {
        () if object.get("required") == Some(&json!(["base64"])) => "Base64",
        () if of_values == Some(&reference("Base64")) => "Values",
        () => return,
    };
    let about = object.remove("description");
    object.remove("default");
    named.insert(name.to_owned(), std::mem::take(object).into());
    object.insert("$ref".to_owned(), reference(name));
    object.extend(about.map(|about| ("description".to_owned(), about)));
}
