//! Finds `nexus-node`, which the `nexus` command needs for some of its work.

use std::path::PathBuf;
use std::process::Command;

const NODE: &str = "nexus-node";

/// Looks for `nexus-node` beside this program, and then on the `PATH`.
#[must_use]
pub fn find_node() -> Option<Command> {
    let beside = std::env::current_exe().ok();
    let beside = beside.and_then(|program| Some(program.parent()?.join(NODE)));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let on_path = std::env::split_paths(&path).map(|folder| folder.join(NODE));
    let mut programs = beside.into_iter().chain(on_path);
    programs
        .find(|program: &PathBuf| program.is_file())
        .map(Command::new)
}
