//! How much work one answer may take.

use nexus_kernel::{Error, Result};

/// How many relationships and rules one answer or page may lead over, unless the engine is given another budget.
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
        let message = "the answer leads over too many relationships; split large groups, or ask for less at once";
        Err(Error::limit(message).with("steps", self.allowed))
    }
}
