//! The shapes of `--json`: those of the REST interface.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nexus_client::{Change, Record};
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::format::rfc3339;

/// A noun of the interface.
pub(crate) fn of(noun: &impl Serialize) -> Value {
    serde_json::to_value(noun).expect("a noun is plain data")
}

/// The same, of a path that was asked for.
pub(crate) fn at_path(path: &str, noun: &impl Serialize) -> Value {
    let mut value = of(noun);
    value["path"] = path.into();
    value
}

/// An object without its nulls.
fn present(value: Value) -> Value {
    match value {
        Value::Object(map) => map
            .into_iter()
            .filter(|(_, value)| !value.is_null())
            .collect(),
        other => other,
    }
}

/// One change as the change feed tells it.
pub(crate) fn event(record: &Record, change: &Change, zone: &str) -> Value {
    present(json!({
        "type": change.kind.as_str(),
        "path": change.path,
        "old_path": change.old_path,
        "zone": zone,
        "revision": record.revision.0,
        "sequence": change.sequence,
        "etag": change.etag,
        "size": change.size,
        "version": change.version,
        "actor": record.actor,
        "on_behalf_of": record.on_behalf_of,
        "session": record.session,
        "time": rfc3339(record.time),
    }))
}

/// Bytes: text where they are, else `{"base64": …}`.
fn bytes(bytes: &[u8]) -> Value {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.into(),
        Err(_) => json!({"base64": STANDARD.encode(bytes)}),
    }
}

pub(crate) fn metadata(values: &[(String, bytes::Bytes)]) -> Value {
    values
        .iter()
        .map(|(key, value)| (key.clone(), bytes(value)))
        .collect::<Map<_, _>>()
        .into()
}

pub(crate) fn piece(path: &str, data: &[u8]) -> Value {
    json!({"path": path, "data": bytes(data)})
}
