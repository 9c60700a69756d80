//! The files that mark a data folder whose restore has not finished, or that holds a copy of a node.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;

use nexus_kernel::{Error, Result};

use super::unusable;
use crate::folders::write_durably;

/// The marker file, which exists while a restore is unfinished and identifies the backup.
pub(super) const UNFINISHED: &str = "RESTORING";
pub(super) const UNFINISHED_DRAFT: &str = "RESTORING.new";
/// The marker of a restore that has not yet checked that its stores are empty, and has filled none.
pub(super) const BEGUN: &str = "begun\n";
/// The marker file of a copy.
const COPY: &str = "COPY";
/// The marker of a repair.
pub(super) const REPAIR: &str = "repair\n";

/// Rejects a data folder that contains a partially restored backup.
pub fn check_finished(folder: &Path) -> Result<()> {
    match read_marker(folder, UNFINISHED)? {
        None => Ok(()),
        Some(mark) if mark == REPAIR => Err(Error::conflict(
            "the repair into this data folder did not finish; remove the folder, and run \
             `nexus-node repair` again",
        )
        .with("folder", folder.display())),
        Some(_) => Err(Error::conflict(
            "the restore into this data folder was interrupted; run `nexus-node restore` again",
        )
        .with("folder", folder.display())),
    }
}

/// Returns the marker of the backup that is being restored, if there is one.
pub fn unfinished(folder: &Path) -> Result<Option<String>> {
    Ok(read_marker(folder, UNFINISHED)?.filter(|mark| mark != BEGUN))
}

/// Removes the marker of a restore that has failed before it wrote to any store. The caller holds the
/// lock of the folder.
pub fn withdraw(folder: &Path) -> Result<()> {
    match read_marker(folder, UNFINISHED)? {
        Some(mark) if mark == BEGUN => set_unfinished(folder, None),
        _ => Ok(()),
    }
}

/// If the folder holds a detached copy of a node, returns the stores that the copy has outside it.
pub fn stores_of_copy(folder: &Path) -> Result<Option<String>> {
    match folder.join(COPY).exists() {
        true => read_marker(folder, COPY),
        false => Ok(None),
    }
}

/// Durably marks the folder as that of a detached copy with these stores.
pub fn mark_copy(folder: &Path, stores: &str) -> Result<()> {
    write_durably(folder, COPY, stores.as_bytes()).map_err(|error| unusable(folder, error))
}

fn read_marker(folder: &Path, name: &str) -> Result<Option<String>> {
    match fs::read_to_string(folder.join(name)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(|error| unusable(folder, error)),
    }
}

/// Durably writes the marker, or removes it if `mark` is `None`.
pub fn set_unfinished(folder: &Path, mark: Option<&str>) -> Result<()> {
    let set = match mark {
        Some(mark) => write_durably(folder, UNFINISHED, mark.as_bytes()),
        None => {
            fs::remove_file(folder.join(UNFINISHED)).and_then(|()| File::open(folder)?.sync_all())
        }
    };
    set.map_err(|error| unusable(folder, error))
}
