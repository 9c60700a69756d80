//! The work budget, which limits how much computation one call may spend on matching edits.

use nexus_kernel::{Error, Result};

/// The remaining work budget of one call.
pub(super) struct Work(u64);

/// The budget of one call. A unit is about a third of a nanosecond, so the whole budget is a few
/// seconds.
pub(super) const WORK_MAX: u64 = 8 << 30;

/// The cost of each kind of work, per byte of text unless stated otherwise.
pub(super) mod cost {
    /// Searching for an exact match and copying the text.
    pub(in crate::text::edit) const EXACT: u64 = 1;
    /// Finding an occurrence that turns out to be part of a longer token.
    pub(in crate::text::edit) const REJECTED_MATCH: u64 = 4;
    /// Normalising white space.
    pub(in crate::text::edit) const NORMAL: u64 = 32;
    /// Checking whether a word is part of a sentence, per word.
    pub(in crate::text::edit) const SENTENCE: u64 = 4_000;
    /// Comparing with 64 bytes of a quote.
    pub(in crate::text::edit) const FUZZY: u64 = 8;
}

impl Work {
    pub(super) fn up_to(units: u64) -> Self {
        Self(units)
    }

    /// Subtracts the cost of `bytes` bytes of text from the budget.
    pub(super) fn spend(&mut self, bytes: usize, each: u64) -> Result<()> {
        nexus_resources::cpu::check_wanted()?;
        let units = (bytes as u64).saturating_mul(each);
        self.0 = self.0.checked_sub(units).ok_or_else(|| {
            Error::limit(
                "the edits take too long on a text of this size; send fewer at a time, \
                 and quote the text exactly",
            )
        })?;
        Ok(())
    }
}
