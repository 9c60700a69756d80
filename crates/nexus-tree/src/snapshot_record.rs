//! The stored record of a snapshot.

use nexus_kernel::{Error, Result, Revision, Timestamp, Value};
use prost::Message;

use crate::path;
use crate::records;

/// A named revision of a directory.
#[derive(Clone, PartialEq, Message)]
pub struct SnapshotRecord {
    /// The revision of the snapshot. 0 means the revision of the commit that wrote this row.
    #[prost(uint64, tag = "1")]
    pub revision: u64,
    #[prost(uint64, tag = "2")]
    pub directory: u64,
    #[prost(string, tag = "3")]
    pub path: String,
    #[prost(uint64, tag = "4")]
    pub number: u64,
    #[prost(string, tag = "5")]
    pub description: String,
    #[prost(string, repeated, tag = "6")]
    pub tags: Vec<String>,
    #[prost(string, tag = "7")]
    pub actor: String,
    #[prost(sfixed64, tag = "8")]
    pub time: i64,
    #[prost(bool, tag = "9")]
    pub pinned: bool,
    #[prost(sfixed64, optional, tag = "10")]
    pub expires: Option<i64>,
    /// The mount points whose zones have a part of the snapshot.
    #[prost(uint64, repeated, tag = "11")]
    pub mounts: Vec<u64>,
    /// For a part, the zone that has the snapshot itself.
    #[prost(string, optional, tag = "12")]
    pub part_of: Option<String>,
}

impl SnapshotRecord {
    /// Returns the fields that all parts of the snapshots in `zone` share. A part has no directory.
    pub fn part(zone: &str) -> Self {
        Self {
            path: "/".to_owned(),
            description: format!("part of a snapshot in the zone {zone}"),
            part_of: Some(zone.to_owned()),
            ..Self::default()
        }
    }

    /// Decodes a row and fills in the revision.
    pub fn decode_row(row: Value) -> Result<Self> {
        let mut record: Self = records::decode(row.bytes)?;
        record.made_by(row.revision);
        Ok(record)
    }

    /// Returns the revision of the snapshot. It is valid once the record has been read or
    /// committed.
    pub fn revision(&self) -> Revision {
        Revision(self.revision)
    }

    pub fn has_expired(&self, now: Timestamp) -> bool {
        !self.pinned && self.expires.is_some_and(|time| time <= now.0)
    }

    /// Fills in the revision of a record that `commit` has just written.
    pub fn made_by(&mut self, commit: Revision) {
        if self.revision == 0 {
            self.revision = commit.0;
        }
    }
}

pub fn no_such_snapshot(name: &str) -> Error {
    Error::not_found("there is no snapshot with this name; `nexus snapshots` lists them")
        .with("snapshot", path::shown(name))
}
