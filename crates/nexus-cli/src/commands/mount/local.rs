//! Mounts a zone when no node is running, by executing `nexus-node mount` on the data folder.

use nexus_client::Error;

use super::Mount;
use crate::node_program;

/// The zone that `nexus-node mount` mounts.
const ZONE: &str = "root";

/// Returns whether a URL names a loopback host.
pub(super) fn is_local(url: &str) -> bool {
    let host = url.split("://").nth(1).unwrap_or(url);
    let hosts = ["127.0.0.1", "localhost", "[::1]"];
    hosts.iter().any(|local| {
        let rest = host.strip_prefix(local);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with([':', '/']))
    })
}

/// Replaces this process with `nexus-node mount`, and returns only if that fails. `unreachable` is
/// the error from connecting to the node.
pub(super) fn mount(mount: &Mount, on_behalf_of: Option<&str>, unreachable: Error) -> Error {
    if !mount.data.is_dir() {
        return unreachable.with("no data either in", mount.data.display());
    }
    if mount.at.is_some() {
        return unreachable.with(
            "hint",
            "mounting a past state needs a running node; start one with nexus-node",
        );
    }
    if let Some(zone) = mount.zone.as_deref().filter(|zone| *zone != ZONE) {
        return unreachable.with("zone", zone.escape_debug()).with(
            "hint",
            "only the root zone can be mounted without a node; leave out --zone, or start \
             the node",
        );
    }
    let Some(mut command) = node_program::find() else {
        return Error::unavailable(
            "no node responds, and mounting the data folder directly needs nexus-node, \
             which is neither beside this program nor on the PATH; start a node, or \
             install nexus-node",
        )
        .because(unreachable);
    };
    command.arg("--data").arg(&mount.data).arg("mount");
    if mount.read_only {
        command.arg("--read-only");
    }
    command.arg("--locks").arg(mount.locks.as_str());
    if let Some(principal) = on_behalf_of {
        // Pass the value in the same argument, so that it is never parsed as an option.
        command.arg(format!("--as={principal}"));
    }
    node_program::exec(command.arg(&mount.directory))
}

#[cfg(test)]
mod tests;
