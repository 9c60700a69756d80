//! What macOS and Windows have in place of the features that need Linux.

use std::env;
use std::io;
use std::path::Path;
use std::process::Command;

use nexus_client::{Error, Result, SpecialFile, Stat};

/// The folder of the keys of `nexus mcp install`, among the configuration files.
pub(crate) const MCP_KEYS: &str = "mcp-keys";
/// Whether [`create_special`] works.
pub(crate) const HAS_SPECIAL_FILES: bool = false;

/// Returns the error of a command that exists only for Linux.
pub(crate) fn needs_linux(what: &str) -> Error {
    Error::unsupported(format!(
        "{what} need Linux; to work on a node's files in an ordinary folder, use `nexus folder`"
    ))
}

/// No run encloses this process.
pub(crate) fn key_from_run(_: &str) -> Result<Option<String>> {
    Ok(None)
}

pub(crate) fn create_special(_: &Path, _: SpecialFile, _: &Stat) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Looks for `nexus-node` beside this program, and then on the `PATH`.
pub(crate) fn find_node() -> Option<Command> {
    let name = format!("nexus-node{}", env::consts::EXE_SUFFIX);
    let beside = env::current_exe().map(|own| own.with_file_name(&name));
    let path = env::var_os("PATH").unwrap_or_default();
    let on_path = env::split_paths(&path).map(|folder| folder.join(&name));
    let mut programs = beside.into_iter().chain(on_path);
    programs.find(|program| program.is_file()).map(Command::new)
}
