//! Builds the output of `--json`, which uses the same objects as the REST API.
//!
//! Times are RFC 3339. A field `NAME` that was released with times in another format keeps that
//! format, and the field `NAME_rfc3339` beside it holds the same times as RFC 3339.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nexus_api::time::parse_rfc3339;
use nexus_client::{Change, Record, Timestamp};
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::format::rfc3339;

/// Serialises an API type.
pub(crate) fn of(noun: &impl Serialize) -> Value {
    serde_json::to_value(noun).expect("API types always serialise to JSON")
}

/// Serialises an API type and adds the requested `path` to it.
pub(crate) fn at_path(path: &str, noun: &impl Serialize) -> Value {
    let mut value = of(noun);
    value["path"] = path.into();
    value
}

/// Serialises a value whose `field` counts nanoseconds since 1970, and adds that time as RFC 3339.
pub(crate) fn with_rfc3339(noun: &impl Serialize, field: &str) -> Value {
    let mut value = of(noun);
    if let Some(nanoseconds) = value[field].as_i64() {
        value[format!("{field}_rfc3339")] = rfc3339(Timestamp(nanoseconds)).into();
    }
    value
}

/// Serialises the result of an SQL query. If its rows contain times, `rows_rfc3339` repeats the rows
/// with those times as RFC 3339. A result has no column types, so times are recognised by format.
pub(crate) fn sql(answer: &impl Serialize) -> Value {
    let mut value = of(answer);
    let mut rows = value["rows"].clone();
    let mut has_times = false;
    let all = rows.as_array_mut().into_iter().flatten();
    for cell in all.filter_map(Value::as_array_mut).flatten() {
        if let Some(time) = cell.as_str().and_then(sql_time) {
            *cell = rfc3339(time).into();
            has_times = true;
        }
    }
    if has_times {
        value["rows_rfc3339"] = rows;
    }
    value
}

/// Parses a time as the SQL tables store it: `2026-01-31 12:00:00.000000`, in UTC.
fn sql_time(text: &str) -> Option<Timestamp> {
    let (date, time) = text.split_once(' ')?;
    if date.len() != "2026-01-31".len() || time.len() != "12:00:00.000000".len() {
        return None;
    }
    parse_rfc3339(&format!("{date}T{time}Z"))
}

/// Removes the null fields of an object.
fn present(value: Value) -> Value {
    match value {
        Value::Object(map) => map
            .into_iter()
            .filter(|(_, value)| !value.is_null())
            .collect(),
        other => other,
    }
}

/// Serialises one change as an event of the change feed.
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
        "conflict": (record.operation.as_deref() == Some(nexus_types::Record::CONFLICT)).then_some(true),
        "time": rfc3339(record.time),
    }))
}

/// Serialises bytes as a string if they are valid UTF-8, and otherwise as `{"base64": …}`.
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
