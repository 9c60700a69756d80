//! Writes the generated pages in `docs/reference`, and the generated modules of the Python package.
//!
//! The tests in `tests/tests/reference.rs` render the pages. They normally fail if a file differs,
//! which is how `ci` detects a stale page. This command makes them write the files instead.

use std::ffi::OsString;

use anyhow::Result;

use crate::shell::{Cargo, run};

const WRITE: &str = "NEXUS_WRITE_REFERENCE=1";
const TESTS: &str = "test nexus-tests/reference::the_page_of_";

/// Runs `cargo xtask test` on those tests, with the variable that makes them write.
pub(crate) fn write(cargo: Cargo) -> Result<()> {
    let mut words = vec![OsString::from(WRITE), std::env::current_exe()?.into()];
    words.extend(cargo.words(TESTS).map(OsString::from));
    run("env", words)
}
