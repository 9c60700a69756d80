//! Replaces the confinement of programs on systems other than Linux.

use std::error::Error;
use std::path::Path;

/// Refuses, so that the program is not started.
///
/// # Errors
///
/// Always, because confinement needs Landlock and seccomp.
pub fn allow_only(_program: &Path, _data: &Path) -> Result<(), Box<dyn Error>> {
    Err("only Linux can confine this program; run the node on Linux".into())
}
