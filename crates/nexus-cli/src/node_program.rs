//! Finds and executes `nexus-node`, for the commands that work directly on a data folder.

use std::os::unix::process::CommandExt;
use std::process::Command;

use nexus_client::Error;
pub(crate) use nexus_run::find_node as find;

use crate::io::io_error;

/// Replaces this process with the command. Returns only if that fails.
pub(crate) fn exec(command: &mut Command) -> Error {
    let error = command.exec();
    io_error("nexus-node could not be started", &error)
        .with("file", command.get_program().display())
}
