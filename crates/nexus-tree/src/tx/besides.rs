//! What a feature adds to a transaction, besides inodes and names.

use nexus_kernel::{Guard, Op};

use super::Tx;

impl Tx<'_> {
    /// What a caller is told when it is more than one commit holds.
    pub fn explain_too_large(&mut self, message: &'static str) {
        self.too_large = message;
    }

    /// Insists on something besides the rows that were read.
    pub fn insist(&mut self, guard: Guard) {
        self.guards.push(guard);
    }

    /// Lets it be committed although what the request stands on does not hold.
    pub fn is_unconditional(&mut self) {
        self.unconditional = true;
    }

    pub fn also(&mut self, op: Op) {
        self.ops.push(op);
    }

    /// Lets it be committed on a full disk, because it makes room or takes rights away.
    pub fn makes_room(&mut self) {
        self.makes_room = true;
    }
}
