//! Each crate's documentation says whether the crate is meant for users or is internal.

use super::{Finding, SourceFile};

const FOR_USERS: &str = "This crate is meant for users";
const INTERNAL: &str = "This crate is internal";

/// Reports the root of a library under `crates/` unless it has exactly one of the two statements.
pub(super) fn finding(file: &SourceFile) -> Option<Finding> {
    let (_, in_crate) = file.path.strip_prefix("crates/")?.split_once('/')?;
    if in_crate != "src/lib.rs" {
        return None;
    }
    let lines = file.text.lines().map_while(|line| line.strip_prefix("//!"));
    let documentation = lines.map(str::trim).collect::<Vec<_>>().join(" ");
    (documentation.contains(FOR_USERS) == documentation.contains(INTERNAL)).then(|| {
        let message = format!(
            "say either \"{FOR_USERS} who ...\" or \"{INTERNAL} to Nexus\" in the crate's \
             documentation, so that users know which crates to depend on"
        );
        Finding::in_file(&file.path, message)
    })
}

#[cfg(test)]
mod tests;
