//! Converts a data folder into a cluster member's folder, and stores the member's credentials in
//! it.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use nexus_kernel::{Error, Result};

use super::{DataFolder, restoring, unwritable};
use crate::folders::write_durably;

/// The subfolder of the data folder that holds the cluster's files.
pub const CLUSTER: &str = "cluster";
const CREDENTIALS: &str = "credentials";

/// Reads the credentials that [`finish`] stored.
pub fn read_credentials(data: &Path) -> Result<Vec<u8>> {
    fs::read(data.join(CLUSTER).join(CREDENTIALS)).map_err(|error| {
        let message = match error.kind() {
            ErrorKind::NotFound => {
                "this data folder does not belong to a cluster member; specify a member's \
                 folder with --data, or create a cluster with `nexus-node cluster init`"
            }
            _ => {
                "cannot read this member's credentials; run the command as the same user as \
                 the node"
            }
        };
        Error::invalid(message)
            .with("folder", data.display())
            .with("cause", error)
    })
}

/// Locks a folder that does not yet belong to a member, and removes anything left by an earlier
/// attempt.
pub fn prepare(data: &Path) -> Result<DataFolder> {
    if DataFolder::is_of_member(data) {
        let message = "this data folder already belongs to a cluster member; start the node, or specify \
             a new folder with --data";
        return Err(Error::conflict(message).with("folder", data.display()));
    }
    let (folder, own) = (DataFolder::open(data)?, data.join(CLUSTER));
    restoring::check_finished(data)?;
    if own.exists() {
        fs::remove_dir_all(&own).map_err(|error| unwritable(data, error))?;
    }
    fs::create_dir(&own).map_err(|error| unwritable(data, error))?;
    Ok(folder)
}

/// Stores the credentials and marks the folder as a member's. Until this final step, the folder
/// still belongs to a standalone node.
pub fn finish(folder: &DataFolder, credentials: &[u8]) -> Result<()> {
    let own = folder.path().join(CLUSTER);
    write_durably(&own, CREDENTIALS, credentials)
        .map_err(|error| unwritable(folder.path(), error))?;
    folder.become_member()
}
