//! Holds, with which the synchronisation of an eventual zone protects history from retention.
//!
//! One row holds all history since a revision, because other sites have yet to receive it. Further
//! rows each hold one state of one inode, such as a version that lost a conflict.

use std::ops::RangeInclusive;

use bytes::Bytes;
use nexus_kernel::{Freshness, KeyRange, Op, Result, Revision, Scan};

use crate::journal::key;
use crate::records::unreadable;
use crate::tree::Tree;

const SINCE: &str = "sync/hold";

/// Returns the operation that holds all history since a revision.
pub fn hold_since(revision: u64) -> Op {
    Op::Put(key(SINCE), encode(revision))
}

/// Returns the row that holds the state of an inode at a revision.
pub fn state_row(ino: u64, revision: u64, holder: &str) -> (Bytes, Bytes) {
    let name = format!("sync/held/{ino:016x}/{revision}/{holder}");
    (key(&name), encode(revision))
}

fn encode(revision: u64) -> Bytes {
    Bytes::copy_from_slice(&revision.to_be_bytes())
}

fn decode(value: &[u8]) -> Result<u64> {
    let bytes = value.first_chunk().ok_or_else(|| unreadable("hold"))?;
    Ok(u64::from_be_bytes(*bytes))
}

#[nexus_macros::declare_send]
impl Tree {
    /// Returns the revision since which all history is held. Without one, there are no holds.
    pub async fn held_since(&self) -> Result<Option<Revision>> {
        let row = self
            .metastore
            .get(&key(SINCE), Freshness::Linearizable)
            .await?;
        row.map(|row| decode(&row.bytes).map(Revision)).transpose()
    }

    /// Returns the revisions at which a state of one of these inodes is held.
    pub async fn held_states(&self, inos: RangeInclusive<u64>) -> Result<Vec<u64>> {
        let of = |ino: &u64| KeyRange::prefix(key(&format!("sync/held/{ino:016x}/")));
        let (start, end) = (of(inos.start()).start, of(inos.end()).end);
        let rows = self
            .scanner(Scan::forward(KeyRange { start, end }, 500))
            .all()
            .await?;
        rows.iter().map(|row| decode(&row.value.bytes)).collect()
    }
}
