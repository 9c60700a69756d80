//! Pins, which protect past revisions from garbage collection.

use bytes::Bytes;
use nexus_kernel::{Guard, Op, Result, Revision, Value};

use crate::keys;
use crate::records::{self, Pin};
use crate::tx::Tx;

#[nexus_macros::declare_send]
impl Tx<'_> {
    /// Pins a past revision, which must still be readable, under the row key `pin`. Pinning and
    /// garbage collection both compare-and-swap one row, so neither can miss the other.
    pub async fn hold_revision(&mut self, revision: Revision, pin: Bytes) -> Result<()> {
        let collecting = self.collecting().await?;
        self.tree().check_readable(revision).await?;
        self.guard_against_collection(collecting);
        self.also(Op::Put(pin, records::encode(&Pin::default())));
        Ok(())
    }

    /// Reads the collector's progress row. Read it before any data that the collector must not
    /// remove.
    pub async fn collecting(&self) -> Result<Option<Value>> {
        self.view().get(keys::COLLECTING).await
    }

    /// Makes the commit conditional on the collector not having advanced since `collecting` was
    /// read, and forces the collector to reread its state before its next step.
    pub fn guard_against_collection(&mut self, collecting: Option<Value>) {
        let key = Bytes::from_static(keys::COLLECTING);
        let (guard, value) = match collecting {
            Some(row) => (Guard::RevisionIs(key.clone(), row.revision), row.bytes),
            None => (Guard::Absent(key.clone()), Bytes::new()),
        };
        self.add_guard(guard);
        self.also(Op::Put(key, value));
    }

    #[doc(hidden)]
    pub fn before_collection_goes_on(&mut self, collecting: Option<Value>) {
        self.guard_against_collection(collecting);
    }
}
