//! Where services note how far their work has come.
//!
//! Entries are settings, named `journal/...`. Unlike the rows of a service they have no history and are not in the log, so
//! thousands a second cost a row each, and a follower need not open the zone anew for them.

use bytes::Bytes;
use nexus_kernel::{Guard, Op};

use crate::keys;
use crate::tx::Tx;

pub fn key(name: &str) -> Bytes {
    keys::setting(&format!("journal/{name}"))
}

/// An entry that is written by the commit of a change, and only if it is not there yet.
pub struct Note {
    pub key: Bytes,
    pub value: Bytes,
}

impl Note {
    pub fn stage(&self, tx: &mut Tx<'_>) {
        tx.insist(Guard::Absent(self.key.clone()));
        tx.also(Op::Put(self.key.clone(), self.value.clone()));
    }
}
