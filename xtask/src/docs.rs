//! Writes the generated pages in `docs/reference`, and the generated modules of the client packages.
//!
//! The tests in `tests/tests/reference.rs` render the pages. They normally fail if a file differs,
//! which is how `ci` detects a stale page. This command makes them write the files instead.

use anyhow::Result;

use crate::{Options, subset};

/// Runs those tests, with the variable that makes them write.
pub(crate) fn write(options: Options) -> Result<()> {
    let write = "NEXUS_WRITE_REFERENCE=1".to_owned();
    subset::run_long(options, "main/reference::the_page_of_", &[write])
}
