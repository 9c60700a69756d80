//! Prepares the local destination of a download: checks what exists, replaces it, and sets
//! attributes.

use std::fs::{self, File, FileTimes};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::{Duration, SystemTime};

use nexus_client::{Result, SpecialFile, Stat};

use crate::os::{self, Links};
use crate::transfer::disk::{cannot_write, has_etag};

/// Creates a directory if none exists, and returns whether it did. With [`Links::Refuse`], a
/// symbolic link or a file at that path is removed first.
pub(super) fn make_directory(place: &Path, links: Links) -> Result<bool> {
    let there = match links {
        Links::Follow => fs::metadata(place),
        Links::Refuse => fs::symlink_metadata(place),
    };
    if there.is_ok_and(|there| there.is_dir()) {
        return Ok(false);
    }
    if links == Links::Refuse {
        remove_existing(place)?;
    }
    fs::create_dir(place)
        .map(|()| true)
        .map_err(|error| cannot_write(place, &error))
}

/// Creates a named pipe or a socket, and returns whether it did. One that exists stays as it is,
/// because a program may be using it.
pub(super) fn make_special(place: &Path, special: SpecialFile, stat: &Stat) -> Result<bool> {
    let there = fs::symlink_metadata(place);
    if there.is_ok_and(|there| SpecialFile::of_mode(os::mode(&there)) == Some(special)) {
        return Ok(false);
    }
    remove_existing(place)?;
    os::create_special(place, special, stat)
        .map(|()| true)
        .map_err(|error| cannot_write(place, &error))
}

/// Returns whether the local file already has the same content. If so, also updates its attributes.
pub(super) fn is_there(place: &Path, stat: &Stat) -> Result<bool> {
    let same_size =
        fs::symlink_metadata(place).is_ok_and(|there| there.is_file() && there.len() == stat.size);
    let Some(etag) = stat.etag.as_deref().filter(|_| same_size) else {
        return Ok(false);
    };
    if !has_etag(place, etag)? {
        return Ok(false);
    }
    os::open_file_for_attributes(place)
        .and_then(|file| set_attributes(&file, stat))
        .map(|()| true)
        .map_err(|error| cannot_write(place, &error))
}

/// Removes a file or a link if it exists. Fails for a directory.
pub(super) fn remove_existing(place: &Path) -> Result<()> {
    match fs::remove_file(place) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        done => done.map_err(|error| cannot_write(place, &error)),
    }
}

/// Sets the modification time and the permissions. The set-user-ID and set-group-ID bits are
/// dropped, because they would give others the rights of the user who copies the file. The sticky
/// bit is dropped too.
pub(super) fn set_attributes(file: &File, stat: &Stat) -> io::Result<()> {
    let since = Duration::from_nanos(stat.modified.0.unsigned_abs());
    let modified = match stat.modified.0 {
        0.. => SystemTime::UNIX_EPOCH + since,
        _ => SystemTime::UNIX_EPOCH - since,
    };
    file.set_times(FileTimes::new().set_modified(modified))?;
    os::set_mode(file, stat.mode)
}
