//! Progress records of services, such as the execution records of workflows.
//!
//! The entries are settings named `journal/...`. Unlike service rows, they have no history and do
//! not appear in the operation log. Each costs only one row, even at thousands a second, and a
//! follower does not have to reopen the zone when they change.

use bytes::Bytes;
use nexus_kernel::{Guard, Op};

use crate::keys;
use crate::tx::Tx;

pub fn key(name: &str) -> Bytes {
    keys::setting(&format!("journal/{name}"))
}

/// An entry that is written in the same commit as a change. The commit is applied only if the entry
/// does not exist yet.
pub struct Note {
    pub key: Bytes,
    pub value: Bytes,
}

impl Note {
    pub fn stage(&self, tx: &mut Tx<'_>) {
        tx.add_guard(Guard::Absent(self.key.clone()));
        tx.also(Op::Put(self.key.clone(), self.value.clone()));
    }
}
