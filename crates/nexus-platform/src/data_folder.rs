//! Creates and locks a node's data folder, and checks its permissions and format version.
//!
//! ```text
//! nexus-data/
//!   LOCK         locked while a node runs; contains that node's process id
//!   FORMAT       the version of the folder's layout
//!   .gitignore   keeps the folder from `git add` and `git clean`
//!   ...          the drivers' files
//! ```

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};
use rustix::process::{getegid, geteuid};

use crate::folders::{ZONES, write_durably};

pub mod member;
pub mod repairing;
pub mod restoring;
#[cfg(test)]
mod tests;

/// The format of a standalone node's folder.
const FORMAT: u32 = 1;
/// The format of a cluster member's folder, whose stores may be changed only through the Raft log.
const MEMBER_FORMAT: u32 = 2;
/// The format of a standalone node's folder whose metastores are SQLite files.
const SQLITE_FORMAT: u32 = 3;
const FORMAT_FILE: &str = "FORMAT";
const FORMAT_DRAFT: &str = "FORMAT.new";
const FORMAT_LEAD: &str = "nexus data folder, format ";
/// The maximum number of bytes that are read from the FORMAT and LOCK files.
const TEXT_BYTES_MAX: u64 = 1024;
const LOCK_FILE: &str = "LOCK";
const IGNORE_FILE: &str = ".gitignore";
/// Permission bits that a data folder must not have.
const WRITABLE_BY_OTHERS: u32 = 0o022;
const WRITABLE_BY_ALL: u32 = 0o002;
const SET_GROUP_ID: u32 = 0o2000;

/// A data folder that this process has locked. Dropping the value releases the lock.
#[derive(Debug)]
pub struct DataFolder {
    path: PathBuf,
    _lock: File,
}

impl DataFolder {
    /// Locks the folder, creating it if it does not exist.
    ///
    /// # Errors
    ///
    /// Returns `Unavailable` if another node has locked the folder or it is inaccessible, and
    /// `Unsupported` if its format is newer than this build. Returns `InvalidArgument` if it
    /// contains unrelated files or other users can write to it, and `Corrupt` if its format cannot
    /// be read.
    pub fn open(path: &Path) -> Result<Self> {
        Self::open_as(path, FORMAT, None)
    }

    /// Like [`open`](Self::open), but marks a new folder as that of an unfinished restore before it
    /// becomes a data folder. If the restore is refused, call [`restoring::withdraw`].
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`open`](Self::open).
    pub fn open_to_restore(path: &Path) -> Result<Self> {
        Self::open_as(path, FORMAT, Some(restoring::BEGUN))
    }

    /// Like [`open`](Self::open), but for a folder that [belongs to a cluster
    /// member](Self::is_of_member).
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`open`](Self::open).
    pub fn open_of_member(path: &Path) -> Result<Self> {
        Self::open_as(path, MEMBER_FORMAT, None)
    }

    /// Returns whether the folder belongs to a cluster member.
    #[must_use]
    pub fn is_of_member(path: &Path) -> bool {
        matches!(read_format(path), Ok(Some(MEMBER_FORMAT)))
    }

    /// Permanently marks the folder as belonging to a cluster member.
    ///
    /// # Errors
    ///
    /// Returns `Unavailable` if the folder cannot be written to.
    pub fn become_member(&self) -> Result<()> {
        write_format(&self.path, MEMBER_FORMAT)
    }

    fn open_as(path: &Path, wanted: u32, mark_if_new: Option<&str>) -> Result<Self> {
        make(path).map_err(|error| unusable(path, error))?;
        check_private(path)?;
        check_stranger(path)?;
        let lock = lock(path)?;
        if let Some(format) = read_format(path)? {
            check_format(path, format, wanted)?;
        } else {
            if mark_if_new.is_some() {
                restoring::set_unfinished(path, mark_if_new)?;
            }
            write_format(path, FORMAT)?;
            if !path.join(IGNORE_FILE).exists() {
                write_durably(path, IGNORE_FILE, b"*\n").map_err(|error| unusable(path, error))?;
            }
        }
        Ok(Self {
            path: path.to_owned(),
            _lock: lock,
        })
    }

    /// Returns the folder's path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// Prevents a data folder from switching between local stores and PostgreSQL, after which its node
/// would start empty.
pub fn check_kind(folder: &Path, is_database: bool) -> Result<()> {
    if is_database {
        check_not_sqlite(folder)?;
    }
    let mark = folder.join("zones-are-in-a-database");
    let refusal = match is_database {
        true if folder.join("metastore.redb").exists() => {
            "this data folder already contains local zones and cannot be used with \
             PostgreSQL; specify a new folder with --data, and move the zones by \
             exporting and importing them"
        }
        true => return fs::write(mark, "").map_err(|error| unwritable(folder, error)),
        false if mark.exists() => {
            "this data folder belongs to a node whose zones are in PostgreSQL; restore \
             the previous `metastore` setting, or specify a new folder with --data"
        }
        false => return Ok(()),
    };
    Err(Error::invalid(refusal).with("folder", folder.display()))
}

/// Refuses a folder whose metastores are SQLite files.
pub fn check_not_sqlite(folder: &Path) -> Result<()> {
    let message = "this data folder's metadata is in SQLite, which only a single node can use, with \
         `metastore` set to \"sqlite:\" or its file; for anything else, restore a backup into a new folder";
    match read_format(folder) {
        Ok(Some(SQLITE_FORMAT)) => Err(Error::invalid(message).with("folder", folder.display())),
        _ => Ok(()),
    }
}

/// Permanently marks a locked folder as one whose metastores are SQLite files. The root zone's is
/// `file`. Refuses a folder that was used with another metastore, whose contents would look unused.
pub fn claim_for_sqlite(folder: &Path, file: &Path) -> Result<()> {
    const SIGNS_OF_USE: [&str; 6] = [
        "metastore.redb",
        "objects",
        ZONES,
        "bucket-",
        "records.",
        "search",
    ];
    if read_format(folder)? == Some(SQLITE_FORMAT) && file.metadata().is_ok_and(|it| it.len() > 0) {
        return Ok(());
    }
    for entry in fs::read_dir(folder).map_err(|error| unusable(folder, error))? {
        let name = entry.map_err(|error| unusable(folder, error))?.file_name();
        if SIGNS_OF_USE
            .iter()
            .any(|sign| name.to_string_lossy().starts_with(sign))
        {
            let message = "this data folder was used with another metastore, or its file is missing; restore \
                 the previous `metastore` setting, or restore a backup into a new folder";
            return Err(Error::invalid(message)
                .with("folder", folder.display())
                .with("file", file.display()));
        }
    }
    write_format(folder, SQLITE_FORMAT)
}

/// Creates the folder so that only its owner can read it, because it holds every user's files and
/// the hashes of their API keys.
fn make(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Rejects a folder in which other users can create or replace files. Read access to the folder is
/// allowed, because the files in it are private themselves.
fn check_private(path: &Path) -> Result<()> {
    let metadata = fs::metadata(path).map_err(|error| unusable(path, error))?;
    let mode = metadata.permissions().mode();
    let node = (geteuid().as_raw(), getegid().as_raw());
    if is_private(mode, metadata.gid(), node) {
        return Ok(());
    }
    Err(Error::invalid(
        "other users can write to this folder and could take over the node; fix that with \
         `chmod go-w`, or choose another folder",
    )
    .with("folder", path.display())
    .with("mode", format_args!("{:o}", mode & 0o7777)))
}

/// Kubernetes gives a volume to the pod's `fsGroup`, with write access and the set-group-ID bit. That
/// admits nobody else if the group is the personal one of the node's user, which has the same number.
fn is_private(mode: u32, group: u32, node: (u32, u32)) -> bool {
    let is_pods_own = mode & SET_GROUP_ID != 0 && node == (group, group);
    mode & WRITABLE_BY_OTHERS == 0 || is_pods_own && mode & WRITABLE_BY_ALL == 0
}

/// Rejects a folder that has no FORMAT file but contains unrelated files.
fn check_stranger(path: &Path) -> Result<()> {
    const EXPECTED: [&str; 6] = [
        LOCK_FILE,
        // `rm -r FOLDER/*` leaves this file.
        IGNORE_FILE,
        FORMAT_DRAFT,
        restoring::UNFINISHED,
        restoring::UNFINISHED_DRAFT,
        // A new ext4 volume has this folder.
        "lost+found",
    ];
    if path.join(FORMAT_FILE).exists() {
        return Ok(());
    }
    for entry in fs::read_dir(path).map_err(|error| unusable(path, error))? {
        let name = entry.map_err(|error| unusable(path, error))?.file_name();
        if !name.to_str().is_some_and(|name| EXPECTED.contains(&name)) {
            return Err(Error::invalid(
                "this folder contains other files and is not a data folder; choose an \
                 empty or a new folder",
            )
            .with("folder", path.display())
            .with("found", name.display()));
        }
    }
    Ok(())
}

fn lock(path: &Path) -> Result<File> {
    let mut options = OpenOptions::new();
    // Do not truncate: until the lock is acquired, the file contains the current holder's process
    // id.
    options
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600);
    let mut file = options
        .open(path.join(LOCK_FILE))
        .map_err(|error| unusable(path, error))?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return Err(in_use(path, &mut file)),
        Err(TryLockError::Error(error)) => return Err(unusable(path, error)),
    }
    note_holder(&mut file).map_err(|error| unusable(path, error))?;
    Ok(file)
}

fn note_holder(file: &mut File) -> io::Result<()> {
    file.set_len(0)?;
    writeln!(file, "{}", std::process::id())
}

fn in_use(path: &Path, file: &mut File) -> Error {
    let mut holder = String::new();
    // The holder's process id only improves the message, so a failure to read it is ignored.
    let _ = file.take(TEXT_BYTES_MAX).read_to_string(&mut holder);
    let holder = match holder.trim() {
        "" => "unknown",
        pid => pid,
    };
    Error::unavailable(
        "this data folder is in use by another node; stop that node, or choose another \
         folder with --data",
    )
    .with("folder", path.display())
    .with("process id", holder.escape_debug())
}

fn read_format(path: &Path) -> Result<Option<u32>> {
    let file = match File::open(path.join(FORMAT_FILE)) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(unusable(path, error)),
    };
    let mut bytes = Vec::new();
    file.take(TEXT_BYTES_MAX)
        .read_to_end(&mut bytes)
        .map_err(|error| unusable(path, error))?;
    let text = std::str::from_utf8(&bytes).ok();
    let number = text.and_then(|text| text.trim_end().strip_prefix(FORMAT_LEAD)?.parse().ok());
    number.map(Some).ok_or_else(|| {
        Error::corrupt("cannot parse the data folder's FORMAT file; restore it from a copy, or run `nexus-node repair`")
            .with("folder", path.display())
    })
}

fn check_format(path: &Path, format: u32, wanted: u32) -> Result<()> {
    if format == wanted || (format, wanted) == (SQLITE_FORMAT, FORMAT) {
        return Ok(());
    }
    if format == MEMBER_FORMAT {
        return Err(Error::unsupported(
            "this data folder belongs to a cluster member and can be changed only through \
             the cluster; start the node and use `nexus`, or choose another folder with \
             --data",
        )
        .with("folder", path.display()));
    }
    Err(Error::unsupported(
        "this build does not support the data folder's format; run the version that wrote \
         it, or choose another folder with --data",
    )
    .with("folder", path.display())
    .with("format", format)
    .with("supported", wanted))
}

fn write_format(path: &Path, format: u32) -> Result<()> {
    let text = format!("{FORMAT_LEAD}{format}\n");
    write_durably(path, FORMAT_FILE, text.as_bytes()).map_err(|error| unusable(path, error))
}

fn unusable(path: &Path, error: io::Error) -> Error {
    Error::unavailable("cannot use the data folder; check that this user may write to it")
        .with("folder", path.display())
        .with("cause", &error)
        .because(error)
}

fn unwritable(path: &Path, error: io::Error) -> Error {
    Error::unavailable("cannot write to the data folder; check its disk")
        .with("folder", path.display())
        .with("cause", error)
}
