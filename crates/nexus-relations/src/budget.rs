//! The limit on the work that one permission query may do.

use nexus_kernel::{Error, Result};

/// The default number of relationships and rules that one check or one page of a list may traverse.
pub const STEPS_MAX: u64 = 10_000_000;

#[derive(Debug)]
pub(crate) struct Budget {
    allowed: u64,
    spent: u64,
}

impl Budget {
    pub(crate) const fn of(allowed: u64) -> Self {
        Self { allowed, spent: 0 }
    }

    pub(crate) fn spend(&mut self, steps: usize) -> Result<()> {
        self.spent += steps as u64;
        if self.spent <= self.allowed {
            return Ok(());
        }
        let message = "the query traverses too many relationships; split large groups, or request less \
             at once";
        Err(Error::limit(message).with("steps", self.allowed))
    }
}
