//! Converts stored records to cells, in the column order of the [tables](nexus_store_api::tables).

use nexus_api::proposal_paths;
use nexus_kernel::{Result, Revision, Timestamp};
use nexus_store_api::tables::OPERATIONS;
use nexus_store_api::{Cell, Edit};

use crate::history::log::Record;
use crate::history::snapshots::SnapshotRecord;
use crate::path;
use crate::records::InodeRecord;
use crate::types::{FileKind, Ino};

macro_rules! cells {
    ($($value:expr),* $(,)?) => { [$(Cell::from($value)),*] };
}

pub(super) fn file(path: &str, ino: u64, record: &InodeRecord) -> Result<Vec<Cell>> {
    let stat = record.stat(Ino(ino), Revision::ZERO)?;
    let (directory, name) = path::split(path).unzip();
    let extension = name
        .and_then(|name| name.rsplit_once('.'))
        .filter(|(stem, _)| !stem.is_empty() && stat.kind == FileKind::File)
        .map(|(_, extension)| extension.to_lowercase());
    let author = match record.author.as_str() {
        "" => record.owner.as_str(),
        author => author,
    };
    let modified = Some(stat.modified).filter(|_| !record.is_dir());
    Ok(Vec::from(cells![
        path,
        directory,
        name,
        extension,
        stat.kind.as_str(),
        stat.size,
        stat.etag.map(|etag| etag.to_string()),
        stat.version,
        stat.owner,
        author,
        format!("{:04o}", stat.mode),
        stat.created,
        modified,
        ino,
        stat.target,
    ]))
}

pub(super) fn metadata(path: &str, key: String, value: &[u8]) -> Vec<Cell> {
    let text = str::from_utf8(value)
        .ok()
        .filter(|text| !text.contains('\0'));
    cells![path, key, text, text.is_none().then(|| hex::encode(value))].into()
}

pub(super) fn operations(records: Vec<Record>) -> Edit {
    let mut rows = Vec::with_capacity(records.len());
    for mut record in records {
        record
            .changes
            .retain(|change| !proposal_paths::contains(&change.path));
        let whose = cells![
            record.time,
            record.actor,
            record.on_behalf_of,
            record.key_id,
            record.session,
            record.program,
            record.operation,
        ];
        let of_files = record.changes.into_iter().map(|change| {
            cells![
                change.kind.as_str(),
                change.path,
                change.old_path,
                change.ino.0,
                change.version,
                change.size,
                change.etag.map(|etag| etag.to_string()),
                change.subject,
            ]
        });
        let of_services = record.service_rows.into_iter().map(|row| {
            let kind = if row.removed {
                "service_delete"
            } else {
                "service_write"
            };
            let none = None::<u64>;
            cells![kind, none, none, none, none, none, none, row.name]
        });
        for (sequence, what) in (0_u64..).zip(of_files.chain(of_services)) {
            let place = cells![record.revision.0, sequence];
            rows.push(place.into_iter().chain(whose.clone()).chain(what).collect());
        }
    }
    Edit::Insert(OPERATIONS, rows)
}

pub(super) fn snapshot(name: &str, record: SnapshotRecord) -> Vec<Cell> {
    Vec::from(cells![
        name,
        record.path,
        record.number,
        record.revision,
        record.description,
        serde_json::Value::from(record.tags).to_string(),
        record.actor,
        Timestamp(record.time),
        u64::from(record.pinned),
        record.expires.map(Timestamp),
    ])
}
