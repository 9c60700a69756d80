//! Finds and executes `nexus-node`, for the commands that work directly on a data folder.

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use nexus_client::Error;

use crate::io::io_error;

const NODE: &str = "nexus-node";

/// Looks for `nexus-node` beside this program, and then on the `PATH`.
pub(crate) fn find() -> Option<Command> {
    let beside = std::env::current_exe().ok();
    let beside = beside.and_then(|program| Some(program.parent()?.join(NODE)));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let on_path = std::env::split_paths(&path).map(|folder| folder.join(NODE));
    let mut programs = beside.into_iter().chain(on_path);
    programs
        .find(|program: &PathBuf| program.is_file())
        .map(Command::new)
}

/// Replaces this process with the command. Returns only if that fails.
pub(crate) fn exec(command: &mut Command) -> Error {
    let error = command.exec();
    io_error("nexus-node could not be started", &error)
        .with("file", command.get_program().display())
}
