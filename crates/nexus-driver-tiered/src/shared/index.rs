//! The rows of a shared bucket in the zone's metastore. Their keys begin with 0xFF, which is beyond
//! the range that the filesystem uses and exports. Structured values are JSON.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use nexus_kernel::{
    Commit, Error, Freshness, Guard, KeyRange, Metastore, ObjectKey, ObjectMeta, ObjectPage, Op,
    Result, Revision, Scan, Timestamp, Txn, Value,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::error::damaged_row;

/// The location of the bucket, as text. It exists from the first epoch on. `nexus-backends` also reads
/// this row, in order to refuse the zone when it has no bucket.
pub(super) const LOCATION: &[u8] = b"\xffbucket/location";
/// A [`Binding`]. Its revision guards every commit of an epoch.
pub(super) const BINDING: &[u8] = b"\xffbucket/binding";
/// The number of commits in the current epoch.
pub(super) const COMMITS: &[u8] = b"\xffbucket/commits";
/// The progress of the sweep.
pub(super) const SWEEP: &[u8] = b"\xffbucket/sweep";
/// Followed by the key of a blob. The value is an [`Indexed`].
const BLOBS: &[u8] = b"\xffbucket/k/";
/// Followed by the name of a live or retired object. The value is empty.
const OBJECTS: &[u8] = b"\xffbucket/o/";
/// Followed by the key of a blob, a space and the name of a retired object that held it.
pub(super) const RETIRED: &[u8] = b"\xffbucket/r/";

/// Ties a zone to its prefix and to its current writer.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Binding {
    /// The random id in the prefix's mark.
    pub(super) id: String,
    /// The current epoch, or 0 until the prefix is claimed.
    pub(super) epoch: u64,
    /// The token of the writer that began the epoch.
    pub(super) writer: String,
    /// The sweep keeps unknown objects of earlier epochs than this, because they were adopted.
    pub(super) protected_below: u64,
}

/// The index entry of a blob.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Indexed {
    pub(super) object: String,
    pub(super) size: u64,
    /// In nanoseconds since 1970.
    pub(super) modified: i64,
}

impl Indexed {
    pub(super) fn meta(&self, key: ObjectKey) -> ObjectMeta {
        ObjectMeta {
            key,
            size: self.size,
            modified: Timestamp(self.modified),
        }
    }
}

/// The reference is weak because the metastore's flush barrier holds the object store.
pub(super) struct Index(Weak<dyn Metastore>);

impl Index {
    pub(super) fn new(rows: &Arc<dyn Metastore>) -> Self {
        Self(Arc::downgrade(rows))
    }

    pub(super) fn rows(&self) -> Result<Arc<dyn Metastore>> {
        let closed = || Error::unavailable("the zone was closed on this node; try again");
        self.0.upgrade().ok_or_else(closed)
    }

    pub(super) async fn get(&self, key: &[u8]) -> Result<Option<Value>> {
        self.rows()?.get(key, Freshness::Linearizable).await
    }

    pub(super) async fn blob(&self, key: &ObjectKey) -> Result<Option<Indexed>> {
        let row = self.get(&blob_row(key.as_str())).await?;
        row.as_ref().map(decode).transpose()
    }

    pub(super) async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage> {
        let (rows, mut range) = (self.rows()?, KeyRange::prefix(blob_row(prefix)));
        if let Some(after) = after {
            range.start = range.start.max(blob_row(&format!("{after}\0")));
        }
        let (mut objects, mut more) = (Vec::new(), false);
        if range.start < range.end {
            let scan = Scan::forward(range, limit.clamp(1, rows.limits().scan_entries_max));
            let page = rows.scan(scan, Freshness::Linearizable).await?;
            for row in page.entries {
                let key = ObjectKey::new(String::from_utf8_lossy(&row.key[BLOBS.len()..]))?;
                objects.push(decode::<Indexed>(&row.value)?.meta(key));
            }
            more = page.more;
        }
        Ok(ObjectPage { objects, more })
    }

    /// Commits durably. Returns `None` if a guard failed.
    pub(super) async fn commit(
        &self,
        guards: Vec<Guard>,
        ops: Vec<Op>,
    ) -> Result<Option<Revision>> {
        let txn = Txn {
            guards,
            ops,
            ..Txn::default()
        };
        Ok(match self.rows()?.commit(txn).await? {
            Commit::Applied(revision) => Some(revision),
            Commit::Conflict { .. } => None,
        })
    }
}

pub(super) fn blob_row(key: &str) -> Bytes {
    [BLOBS, key.as_bytes()].concat().into()
}

pub(super) fn object_row(name: &str) -> Bytes {
    [OBJECTS, name.as_bytes()].concat().into()
}

pub(super) fn retired_row(key: &ObjectKey, name: &str) -> Bytes {
    [RETIRED, format!("{key} {name}").as_bytes()]
        .concat()
        .into()
}

/// Deletes a row that never exists, which lets a commit use the space that a full disk reserves.
pub(super) fn use_reserve() -> Op {
    Op::Delete(OBJECTS.into())
}

pub(super) fn unchanged(key: &'static [u8], read: Option<&Value>) -> Guard {
    match read {
        Some(value) => Guard::RevisionIs(key.into(), value.revision),
        None => Guard::Absent(key.into()),
    }
}

pub(super) fn put(key: impl Into<Bytes>, value: &impl Serialize) -> Op {
    let value = serde_json::to_vec(value).expect("a row is plain data");
    Op::Put(key.into(), value.into())
}

pub(super) fn decode<T: DeserializeOwned>(value: &Value) -> Result<T> {
    serde_json::from_slice(&value.bytes).map_err(|why| damaged_row().because(why))
}
