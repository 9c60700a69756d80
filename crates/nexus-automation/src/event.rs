//! Converts a change from the operation log into the JSON event that workflows, webhooks and
//! exporters receive.

use nexus_fs::{Change, ChangeKind, Record};
use nexus_kernel::{Error, Result};
use serde_json::{Value, json};

use crate::context::rfc3339;
use crate::yaml::unknown;

pub(crate) fn kinds(names: &[String]) -> Result<Vec<ChangeKind>> {
    let kind = |name: &String| {
        let mut all = ChangeKind::ALL.iter().copied();
        all.find(|kind| kind.as_str() == name).ok_or_else(|| {
            let all = ChangeKind::ALL.iter().map(|kind| kind.as_str());
            Error::invalid(format!("unknown kind of change {}", unknown(name, all)))
        })
    };
    names.iter().map(kind).collect()
}

pub(crate) fn of_change(record: &Record, change: &Change) -> Value {
    let (directory, name) = change.path.rsplit_once('/').unwrap_or_default();
    let (stem, extension) = name
        .rsplit_once('.')
        .filter(|(stem, _)| !stem.is_empty())
        .unwrap_or((name, ""));
    json!({
        "kind": change.kind.as_str(),
        "path": change.path,
        "old_path": change.old_path,
        "directory": if directory.is_empty() { "/" } else { directory },
        "name": name,
        "stem": stem,
        "extension": extension,
        "size": change.size,
        "version": change.version,
        "etag": change.etag.map(|etag| etag.to_string()),
        "revision": record.revision.0,
        "time": rfc3339(record.time.0),
        "actor": record.actor,
        "on_behalf_of": record.on_behalf_of,
        "session": record.session,
    })
}

/// Returns the change in the JSON format of CloudEvents 1.0, with the `sequence` extension.
pub(crate) fn cloud_event(
    zone: &str,
    record: &Record,
    change: &Change,
    causes: &[String],
) -> Value {
    let mut data = of_change(record, change);
    data["causes"] = json!(causes);
    if record.operation.as_deref() == Some(nexus_fs::Record::CONFLICT) {
        data["conflict"] = json!(true);
    }
    json!({
        "specversion": "1.0",
        "id": format!("{}-{}", record.revision.0, change.sequence),
        "source": format!("/zone:{zone}"),
        "type": format!("nexus.{}", change.kind.as_str()),
        "subject": change.path,
        "time": data["time"],
        "sequence": format!("{:020}-{:010}", record.revision.0, change.sequence),
        "datacontenttype": "application/json",
        "data": data,
    })
}

/// Returns whether a commit replaced a directory with its zone, which changes no file.
pub(crate) fn is_split(record: &Record) -> bool {
    record.operation.as_deref() == Some(Record::SPLIT)
}
