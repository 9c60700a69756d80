//! Decides whether a test of the stores may open those in the data folder.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use nexus_kernel::Result;
#[doc(hidden)]
pub use nexus_store_api::probe::*;

use crate::data_folder::DataFolder;

/// Locks the data folder, or returns the reason that the stores in it must not be opened.
pub fn lock_folder(data: &Path, is_needed: bool) -> Result<Result<DataFolder, &'static str>> {
    let is_new = match std::fs::read_dir(data) {
        Ok(mut names) => names.next().is_none(),
        Err(why) => why.kind() == std::io::ErrorKind::NotFound,
    };
    if is_new || !is_needed {
        return Ok(Err("made at the first start"));
    }
    // Opening the stores creates files, which the node's own user would be unable to use.
    let owner = std::fs::metadata(data).map(|folder| folder.uid());
    if owner.is_ok_and(|owner| owner != rustix::process::geteuid().as_raw()) {
        return Ok(Err("the data folder is another user's"));
    }
    if DataFolder::is_of_member(data) {
        return Ok(Err("kept by the cluster's log"));
    }
    match DataFolder::open(data) {
        Err(error) if error.fact("process id").is_some() => Ok(Err("in use by a running node")),
        opened => opened.map(Ok),
    }
}
