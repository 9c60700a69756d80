//! The operation log, which has one record for each commit, keyed by its revision. The change feed
//! reads these records.

use nexus_api::convert;
use nexus_kernel::{Freshness, KeyRange, Metastore, Result, Revision, Scan, Timestamp};

use crate::etag::Etag;
use crate::keys;
use crate::records::{self, ChangeRecord, LogRecord, ServiceRowRecord, unreadable};
use crate::types::Ino;

mod rows;

pub use nexus_api::{EndedLease, ServiceRow};
pub use nexus_types::{Change, ChangeKind, Record};
pub use rows::{HEADS_BYTES_MAX, Head, RECORD_ROWS_MAX, Whole, decode, keys_of_more, split};

/// The `operation` name of an undo commit.
pub const UNDO: &str = "undo";
/// The `operation` name of a restore commit.
pub const RESTORE: &str = "restore";
/// The `operation` name of a merge commit.
pub const MERGE: &str = "merge";
/// The `operation` name of the update of a fork.
pub const UPDATE: &str = "update";

/// Returns whether a record is the update of a fork, which is not the work of its actor.
pub fn is_update(record: &Record) -> bool {
    record.operation.as_deref() == Some(UPDATE)
}

/// Returns the newest record, without its continuation rows.
#[nexus_macros::declare_send]
pub async fn newest(metastore: &dyn Metastore) -> Result<Option<LogRecord>> {
    let log = KeyRange::prefix(keys::log_prefix());
    let page = metastore
        .scan(Scan::backward(log, 1), Freshness::Linearizable)
        .await?;
    let newest = page.entries.into_iter().next();
    newest
        .map(|entry| records::decode(entry.value.bytes))
        .transpose()
}

fn record(revision: Revision, record: LogRecord) -> Result<Record> {
    let changes = (0..).zip(record.changes).map(change);
    let rows = record.service_rows.into_iter();
    let rows = rows.map(|ServiceRowRecord { name, removed }| ServiceRow { name, removed });
    Ok(convert!(Record {
        revision,
        time: Timestamp(record.time),
        about: record.about.into_iter().map(Revision).collect(),
        service_rows: rows.collect(),
        authors: record.authors,
        changes: changes.collect::<Result<_>>()?,
        ..record.{actor, on_behalf_of, key_id, session, program, request_id, operation, partly}
    }))
}

fn change((sequence, record): (u32, ChangeRecord)) -> Result<Change> {
    let kind = ChangeKind::of_code(record.kind);
    Ok(convert!(Change {
        sequence,
        kind: kind.ok_or_else(|| unreadable("kind of change"))?,
        parent: Ino(record.parent),
        lease: record.lease.map(|lease| EndedLease {
            token: lease.token,
            holder: lease.holder,
        }),
        old_parent: Some(record.old_parent).filter(|ino| *ino != 0).map(Ino),
        ino: Ino(record.ino),
        file_kind: records::kind_of(record.file_kind)?,
        etag: if record.etag.is_empty() {
            None
        } else {
            Some(Etag::from_bytes(&record.etag)?)
        },
        ..record.{path, old_path, version, size, subject}
    }))
}
