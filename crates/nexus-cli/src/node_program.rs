//! Finds and executes `nexus-node`, for the commands that work directly on a data folder.

use std::process::Command;

use nexus_client::Error;

use crate::io::io_error;
pub(crate) use crate::os::find_node as find;

/// Replaces this process with the command. Returns only if that fails.
pub(crate) fn exec(command: &mut Command) -> Error {
    let error = crate::os::exec(command);
    io_error("nexus-node could not be started", &error)
        .with("file", command.get_program().display())
}
