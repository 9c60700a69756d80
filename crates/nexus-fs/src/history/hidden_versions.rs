//! The versions of a name that S3 clients have deleted. History keeps them, and one row for each name
//! lists the ranges of revisions that S3 does not show.

use bytes::Bytes;
use nexus_kernel::{Entry, Guard, Op, Result, Revision};

use crate::history::log::{Change, ChangeKind};
use crate::records::{ChangeRecord, kind_code, unreadable};
use crate::tx::{Tx, unchanged};
use crate::types::FileKind;
use crate::view::View;

/// The name of a deletion in the operation log. Its record is about the id of the version.
pub(crate) const DELETE_VERSION: &str = "delete_version";

/// The key prefix of the rows, which are settings.
pub(crate) const HIDDEN_ROWS: &[u8] = b"ss3-hidden/";

pub(crate) struct HiddenVersions {
    /// The first and last revision of each range. A stored range ends with its commit at the latest.
    pub ranges: Vec<(u64, u64)>,
    /// The directory and the name.
    pub place: (u64, String),
    row: Bytes,
    row_revision: Option<Revision>,
}

impl HiddenVersions {
    pub(crate) async fn of(view: View<'_>, directory: u64, name: &str) -> Result<Self> {
        let rest = format!("{directory}/{}", blake3::hash(name.as_bytes()).to_hex());
        let key = Bytes::from([HIDDEN_ROWS, rest.as_bytes()].concat());
        let stored = view.get(&key).await?;
        match stored {
            Some(value) => Self::decode(Entry { key, value }),
            None => Ok(Self {
                ranges: Vec::new(),
                place: (directory, name.to_owned()),
                row: key,
                row_revision: None,
            }),
        }
    }

    pub(crate) fn decode(Entry { key, value }: Entry) -> Result<Self> {
        let (place, mut ranges): (_, Vec<(u64, u64)>) =
            serde_json::from_slice(&value.bytes).map_err(|_| unreadable("hidden versions"))?;
        for range in &mut ranges {
            range.1 = range.1.min(value.revision.0);
        }
        Ok(Self {
            ranges,
            place,
            row: key,
            row_revision: Some(value.revision),
        })
    }

    /// Returns the start of the range that hides a version.
    pub(crate) fn start_of(&self, id: u64) -> Option<u64> {
        self.ranges
            .iter()
            .find(|it| (it.0..=it.1).contains(&id))
            .map(|it| it.0)
    }

    /// Adds a range, and merges it with those that it touches. Returns the end of the result.
    pub(crate) fn hide(&mut self, mut first: u64, mut last: u64) -> u64 {
        self.ranges.retain(|other| {
            let touches = other.0 <= last.saturating_add(1) && first <= other.1.saturating_add(1);
            if touches {
                (first, last) = (first.min(other.0), last.max(other.1));
            }
            !touches
        });
        self.ranges.push((first, last));
        last
    }

    pub(crate) fn show(&mut self, id: u64) {
        if let Some(at) = self
            .ranges
            .iter()
            .position(|it| (it.0..=it.1).contains(&id))
        {
            let (first, last) = self.ranges.swap_remove(at);
            self.ranges.extend((first < id).then(|| (first, id - 1)));
            self.ranges.extend((id < last).then(|| (id + 1, last)));
        }
    }

    pub(crate) fn save(&self, tx: &mut Tx<'_>) {
        tx.add_guard(self.guard());
        tx.also(self.write());
    }

    /// Returns the guard that the row is as it was read.
    pub(crate) fn guard(&self) -> Guard {
        unchanged(self.row.clone(), self.row_revision)
    }

    /// Returns the change that stores the ranges, or deletes the row if there are none.
    pub(crate) fn write(&self) -> Op {
        if self.ranges.is_empty() {
            return Op::Delete(self.row.clone());
        }
        let value = serde_json::to_vec(&(&self.place, &self.ranges)).expect("plain data");
        Op::Put(self.row.clone(), value.into())
    }
}

/// Logs that other versions of a path are hidden now. The change describes no state of the file,
/// which may not exist.
pub(crate) fn note(tx: &mut Tx<'_>, path: &str, ino: u64, parent: u64) {
    tx.record(ChangeRecord {
        kind: ChangeKind::MetadataChange.code(),
        file_kind: kind_code(FileKind::File),
        path: path.to_owned(),
        ino,
        parent,
        ..ChangeRecord::default()
    });
}

/// Returns whether a change was logged by [`note`].
pub(crate) fn is_note(change: &Change) -> bool {
    change.kind == ChangeKind::MetadataChange
        && change.file_kind == FileKind::File
        && change.version == 0
        && change.etag.is_none()
}
