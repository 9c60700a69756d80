//! Methods with which a feature adds its own guards, operations and options to a transaction.

use bytes::Bytes;
use nexus_kernel::{Guard, Op, Result, Revision, Value};

use super::Tx;

/// Returns a guard that a row is still at `revision` or, for `None`, is still absent.
pub fn unchanged(key: Bytes, revision: Option<Revision>) -> Guard {
    match revision {
        Some(revision) => Guard::RevisionIs(key, revision),
        None => Guard::Absent(key),
    }
}

#[nexus_macros::declare_send]
impl Tx<'_> {
    /// Reads a row, and adds a guard that it is unchanged at the commit.
    pub async fn read_guarded(&mut self, key: Bytes) -> Result<Option<Value>> {
        let row = self.view.get(&key).await?;
        self.add_guard(unchanged(key, row.as_ref().map(|row| row.revision)));
        Ok(row)
    }

    /// Makes a transaction that is never committed read a past state.
    pub fn read_as_of(&mut self, revision: Revision) {
        self.view = self.view.as_of(revision);
        self.looked_up.get_mut().clear();
    }

    /// Sets the error message for a transaction that exceeds the size of one commit.
    pub fn explain_too_large(&mut self, message: &'static str) {
        self.too_large = message;
    }

    /// Adds a guard to those for the rows that were read.
    pub fn add_guard(&mut self, guard: Guard) {
        self.guards.push(guard);
    }

    #[doc(hidden)]
    pub fn insist(&mut self, guard: Guard) {
        self.add_guard(guard);
    }

    /// Allows the commit even if the request's leases are no longer held.
    pub fn is_unconditional(&mut self) {
        self.unconditional = true;
    }

    pub fn also(&mut self, op: Op) {
        self.ops.push(op);
    }

    /// Allows the commit on a full disk, because it frees space or revokes rights.
    pub fn makes_room(&mut self) {
        self.makes_room = true;
    }

    /// Allows the commit above the quotas of directories, because another site has already accepted it.
    pub fn may_exceed_directory_quotas(&mut self) {
        self.exceeds_quotas = true;
    }
}
