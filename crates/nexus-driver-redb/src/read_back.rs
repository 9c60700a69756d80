//! Verifies every page of a committed state against its checksum while the store stays in use.

use std::io;

use crate::checked_file::Checks;
use crate::format::Link;

/// The approximate number of bytes read in one step.
const STEP_BYTES: u64 = 256 << 10;

/// A depth-first traversal of the pages that hold the rows. The caller must hold a redb read
/// transaction that began earlier, so that no page that the traversal may reach is reused.
pub(crate) struct ReadBack {
    /// The stack of referenced pages that have not been read yet.
    left: Vec<Link>,
}

impl ReadBack {
    pub(crate) fn begin(checks: &Checks) -> io::Result<Self> {
        let left = checks.newest_rows()?.into_iter().collect();
        Ok(Self { left })
    }

    /// Verifies some pages. Returns their size in bytes, or `None` if no page is left.
    pub(crate) fn step(&mut self, checks: &Checks) -> io::Result<Option<u64>> {
        let mut bytes = 0;
        while bytes < STEP_BYTES
            && let Some(page) = self.left.pop()
        {
            self.left.extend(checks.read_back(&page)?);
            bytes += page.bytes as u64;
        }
        Ok((bytes > 0).then_some(bytes))
    }
}
