//! Everything about a folder that depends on the operating system.

use std::fs::{self, File, Metadata};
use std::io;
#[cfg(unix)]
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use super::tree::Stamp;

pub(super) const IS_WINDOWS: bool = cfg!(windows);

#[cfg(unix)]
pub(super) fn stamp(metadata: &Metadata) -> Stamp {
    let nanos = |seconds: i64, rest: i64| seconds.wrapping_mul(1_000_000_000).wrapping_add(rest);
    Stamp {
        size: metadata.len(),
        inode: metadata.ino(),
        modified: nanos(metadata.mtime(), metadata.mtime_nsec()),
        changed: nanos(metadata.ctime(), metadata.ctime_nsec()),
    }
}

/// Windows shows neither an inode number nor a change time without opening the file.
#[cfg(windows)]
pub(super) fn stamp(metadata: &Metadata) -> Stamp {
    let since = metadata
        .modified()
        .ok()
        .and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok());
    let modified = since.and_then(|it| i64::try_from(it.as_nanos()).ok());
    let modified = modified.unwrap_or(i64::MAX);
    Stamp {
        size: metadata.len(),
        inode: 0,
        modified,
        changed: modified,
    }
}

#[cfg(unix)]
pub(super) fn is_executable(metadata: &Metadata) -> bool {
    metadata.mode() & 0o100 != 0
}

#[cfg(windows)]
pub(super) fn is_executable(_: &Metadata) -> bool {
    false
}

/// Gives a file the permissions of `like`, but with or without the right to execute it.
#[cfg(unix)]
pub(super) fn set_mode(place: &Path, like: &Metadata, executable: bool) -> io::Result<()> {
    let mode = match executable == is_executable(like) {
        true => like.mode(),
        false => super::names::mode_with(like.mode(), executable),
    };
    fs::set_permissions(place, fs::Permissions::from_mode(mode & 0o777))
}

#[cfg(windows)]
pub(super) fn set_mode(_: &Path, _: &Metadata, _: bool) -> io::Result<()> {
    Ok(())
}

/// Creates a file that does not exist yet. The umask applies.
#[cfg(unix)]
pub(super) fn create(place: &Path, executable: bool) -> io::Result<File> {
    let mode = if executable { 0o777 } else { 0o666 };
    File::options()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(place)
}

#[cfg(windows)]
pub(super) fn create(place: &Path, _: bool) -> io::Result<File> {
    File::create_new(place)
}

#[cfg(unix)]
pub(super) fn symlink(target: &str, place: &Path) -> io::Result<()> {
    std::os::unix::fs::symlink(target, place)
}

#[cfg(windows)]
pub(super) fn symlink(_: &str, _: &Path) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Makes files and directories durable. On macOS they are durable only after the next
/// `File::sync_all`, which also empties the cache of the drive.
#[cfg(unix)]
pub(super) fn flush(places: &[PathBuf]) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if places.len() > 32 {
        return flush_filesystems(places);
    }
    for place in places {
        match rustix::fs::fsync(File::open(place)?) {
            // Some filesystems cannot flush a directory.
            Err(rustix::io::Errno::INVAL) => {}
            flushed => flushed?,
        }
    }
    Ok(())
}

#[cfg(target_os = "linux")]
fn flush_filesystems(places: &[PathBuf]) -> io::Result<()> {
    let (mut devices, mut last) = (std::collections::HashSet::new(), None);
    for place in places {
        // The files of one directory are on one filesystem.
        if last != place.parent() && devices.insert(fs::metadata(place)?.dev()) {
            rustix::fs::syncfs(File::open(place)?)?;
        }
        last = place.parent();
    }
    Ok(())
}

/// NTFS logs the changes of directories, and cannot flush one.
#[cfg(windows)]
pub(super) fn flush(places: &[PathBuf]) -> io::Result<()> {
    for place in places {
        if fs::metadata(place)?.is_file() {
            File::options().write(true).open(place)?.sync_all()?;
        }
    }
    Ok(())
}
