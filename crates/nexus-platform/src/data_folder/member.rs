//! How a data folder becomes that of a cluster's member, and where it keeps the member's credentials.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use nexus_kernel::{Error, Result};

use super::{DataFolder, restoring, unwritable};
use crate::folders::write_durably;

/// The folder, inside the data folder, for the cluster's own files.
pub const CLUSTER: &str = "cluster";
const CREDENTIALS: &str = "credentials";

/// Reads what [`finish`] has stored.
pub fn read_credentials(data: &Path) -> Result<Vec<u8>> {
    fs::read(data.join(CLUSTER).join(CREDENTIALS)).map_err(|error| {
        let message = match error.kind() {
            ErrorKind::NotFound => "this data folder is no member's; name one with --data, or begin with `nexus-node cluster init`",
            _ => "the credentials of this member cannot be read; be the user that the node runs as",
        };
        Error::invalid(message).with("folder", data.display()).with("cause", error)
    })
}

/// Locks a folder that is no member's yet, and removes what an earlier attempt has left.
pub fn prepare(data: &Path) -> Result<DataFolder> {
    if DataFolder::is_of_member(data) {
        let message = "this data folder is a member's already; start the node, or name a new folder with --data";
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

/// The last step: before it, the folder is still that of a single node.
pub fn finish(folder: &DataFolder, credentials: &[u8]) -> Result<()> {
    let own = folder.path().join(CLUSTER);
    write_durably(&own, CREDENTIALS, credentials)
        .map_err(|error| unwritable(folder.path(), error))?;
    folder.become_member()
}
