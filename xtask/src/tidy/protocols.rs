//! Checks that protocol code reaches a zone only through the dispatcher, so that the same routing
//! and checks apply to every protocol.

use super::imports::without_comments_and_strings;
use super::modules::{is_production, without_tests};
use super::{Finding, SourceFile};
use crate::sources::is_name;

const PROTOCOLS: [&str; 3] = [
    "crates/nexus-jsonrpc/src/",
    "crates/nexus-mcp-engine/src/",
    "crates/nexus-server/src/",
];

/// Returns one finding for each line of protocol code that names or creates a `Session`. Tests are
/// exempt, because they need one to set up a zone.
pub(super) fn findings(file: &SourceFile) -> Vec<Finding> {
    let is_protocol = PROTOCOLS.iter().any(|folder| file.path.starts_with(folder));
    if !is_protocol || !is_production(&file.path) {
        return Vec::new();
    }
    let message = "protocol code may not use a `Session`: send a request to the dispatcher, \
                   which routes and checks it in the same way for every protocol";
    let uses_session = |line: &str| {
        line.contains(".session(") || line.split(|c| !is_name(c)).any(|word| word == "Session")
    };
    let code = without_comments_and_strings(without_tests(&file.text));
    let found = code.lines().zip(1..).filter(|(line, _)| uses_session(line));
    found
        .map(|(_, number)| Finding::at(&file.path, number, message))
        .collect()
}

#[cfg(test)]
mod tests;
