//! The rows in which a fork differs from what it inherits.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use nexus_kernel::{Entry, Error, Guard, KeyRange, Result, Revision, Value};

use super::numbers::{WHITEOUT, in_part};
use super::parts::Part;
use crate::keys;
use crate::records::{self, DentryRecord, InodeRecord, unreadable};
use crate::view::View;

/// The maximum number of rows that are held in memory.
const ROWS_MAX: usize = 100_000;
/// The number of rows to read at a time.
const PAGE: usize = 500;

/// A directory and a name in it.
pub type Place = (u64, String);

/// The rows that a fork has, including its whiteouts.
#[derive(Default)]
pub struct OwnRows {
    pub inodes: BTreeMap<u64, Value>,
    pub names: BTreeMap<Place, Value>,
    /// The inodes that have their own metadata, and since when.
    pub(crate) metadata: BTreeMap<u64, Revision>,
    /// Guards that none of these rows changes, and that no other is added.
    pub(crate) guards: Vec<Guard>,
}

/// The rows that a fork is to have. `None` stands for a whiteout.
#[derive(Default)]
pub struct Overrides {
    /// Each inode comes with its additional names.
    pub inodes: BTreeMap<u64, Option<(InodeRecord, Vec<Place>)>>,
    pub names: BTreeMap<Place, Option<DentryRecord>>,
    pub metadata: BTreeMap<u64, BTreeMap<String, Bytes>>,
    /// The inodes whose rows stay as they are.
    pub untouched: BTreeSet<u64>,
}

/// Decodes a row of a fork. Returns `None` for a whiteout.
pub fn state_in<M: prost::Message + Default>(row: &Value) -> Result<Option<M>> {
    let is_there = row.bytes != WHITEOUT;
    is_there
        .then(|| records::decode(row.bytes.clone()))
        .transpose()
}

#[nexus_macros::declare_send]
impl View<'_> {
    /// Returns the latest rows of a fork.
    pub async fn own_rows(&self, part: &Part) -> Result<OwnRows> {
        let mut rows = OwnRows::default();
        for pair in &part.record.pairs {
            let span = [in_part(pair.part, 0), in_part(pair.part + 1, 0)];
            for row in self
                .guarded(span.map(keys::inode), &mut rows.guards)
                .await?
            {
                rows.inodes.insert(keys::last_number(&row.key), row.value);
            }
            let names = span.map(|dir| keys::dentry(dir, ""));
            for row in self.guarded(names, &mut rows.guards).await? {
                let (parent, name) = row.key.split_at(9);
                let name = std::str::from_utf8(name).map_err(|_| unreadable("dentry"))?;
                let place = (keys::last_number(parent), name.to_owned());
                rows.names.insert(place, row.value);
            }
            let marks = span.map(keys::own_metadata);
            for row in self.guarded(marks, &mut rows.guards).await? {
                let ino = keys::last_number(&row.key);
                rows.metadata.insert(ino, row.value.revision);
            }
        }
        Ok(rows)
    }

    /// Reads a range, and adds guards that it stays as it is.
    async fn guarded(&self, range: [Bytes; 2], guards: &mut Vec<Guard>) -> Result<Vec<Entry>> {
        let [start, end] = range;
        let (mut rest, mut all) = (KeyRange { start, end }, Vec::new());
        let mut rows = self.scanner(rest.clone(), PAGE);
        while let Some(row) = rows.next_row().await? {
            if guards.len() > 2 * ROWS_MAX {
                return Err(Error::limit(
                    "too many files have changed in the fork; copy those that you need to a new fork",
                )
                .with("rows_max", ROWS_MAX));
            }
            let start = std::mem::replace(&mut rest.start, keys::next_key(&row.key));
            let end = row.key.clone();
            guards.push(Guard::RangeEmpty(KeyRange { start, end }));
            guards.push(Guard::RevisionIs(row.key.clone(), row.value.revision));
            all.push(row);
        }
        guards.push(Guard::RangeEmpty(rest));
        Ok(all)
    }
}
