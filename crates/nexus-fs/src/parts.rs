//! Splits a list of work items into batches that each fit in one commit.

use nexus_kernel::{Error, Kind, Result};

/// A list of items that is processed in batches. The batch size is halved when a commit is too
/// large.
pub(crate) struct Parts<'p, T> {
    rest: &'p [T],
    size: usize,
}

impl<'p, T> Parts<'p, T> {
    pub(crate) fn new(all: &'p [T]) -> Self {
        Self {
            rest: all,
            size: all.len(),
        }
    }

    /// Returns the next batch.
    pub(crate) fn next(&self) -> Option<&'p [T]> {
        let next = &self.rest[..self.size.min(self.rest.len())];
        Some(next).filter(|next| !next.is_empty())
    }

    pub(crate) fn done(&mut self) {
        self.rest = &self.rest[self.size.min(self.rest.len())..];
    }

    /// Halves the batch size if `error` means that the batch was too large, and otherwise returns
    /// the error.
    pub(crate) fn smaller(&mut self, error: Error) -> Result<()> {
        if error.kind() != Kind::LimitExceeded || self.size <= 1 {
            return Err(error);
        }
        self.size = self.size.div_ceil(2);
        Ok(())
    }
}
