//! Converts a change from the operation log into the JSON event that workflows, webhooks and
//! exporters receive.

use nexus_fs::{Change, ChangeKind, Record};
use nexus_kernel::{Error, Result};
use serde_json::{Value, json};

use crate::context::rfc3339;
use crate::yaml::unknown;

pub(crate) const PROPOSAL_WAITING: &str = "proposal_waiting";
pub(crate) const PROPOSAL_DECIDED: &str = "proposal_decided";
const OF_PROPOSALS: [&str; 2] = [PROPOSAL_WAITING, PROPOSAL_DECIDED];

/// The kinds of event that a subscriber has named. The events of proposals are never a default.
#[derive(Clone, Default)]
pub(crate) struct Kinds {
    pub changes: Vec<ChangeKind>,
    pub proposals: Vec<&'static str>,
}

impl Kinds {
    pub(crate) fn of(names: &[String]) -> Result<Self> {
        let mut kinds = Self::default();
        for name in names {
            if let Some(kind) = OF_PROPOSALS.into_iter().find(|kind| kind == name) {
                kinds.proposals.push(kind);
            } else if let Ok(kind) = name.parse() {
                kinds.changes.push(kind);
            } else {
                let all = ChangeKind::ALL.iter().map(|kind| kind.as_str());
                let name = unknown(name, all.chain(OF_PROPOSALS));
                return Err(Error::invalid(format!("unknown kind of change {name}")));
            }
        }
        Ok(kinds)
    }

    /// Returns whether the kind is named or, if none is, whether it is among `defaults`.
    pub(crate) fn includes(&self, kind: ChangeKind, defaults: &[ChangeKind]) -> bool {
        match self.changes.is_empty() && self.proposals.is_empty() {
            true => defaults.contains(&kind),
            false => self.changes.contains(&kind),
        }
    }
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
    envelope(zone, record, change.sequence, &data)
}

/// Wraps the data of an event, which has a kind, a path and a time, as a CloudEvent.
pub(crate) fn envelope(zone: &str, record: &Record, sequence: u32, data: &Value) -> Value {
    json!({
        "specversion": "1.0",
        "id": format!("{}-{sequence}", record.revision.0),
        "source": format!("/zone:{zone}"),
        "type": format!("nexus.{}", data["kind"].as_str().unwrap_or_default()),
        "subject": data["path"],
        "time": data["time"],
        "sequence": format!("{:020}-{sequence:010}", record.revision.0),
        "datacontenttype": "application/json",
        "data": data,
    })
}

/// Returns whether a commit replaced a directory with its zone, which changes no file.
pub(crate) fn is_split(record: &Record) -> bool {
    record.operation.as_deref() == Some(Record::SPLIT)
}
