//! Methods with which a feature adds its own guards, operations and options to a transaction.

use nexus_kernel::{Guard, Op};

use super::Tx;

impl Tx<'_> {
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
}
