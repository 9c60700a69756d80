//! The folder a node keeps everything in: made private, locked, and marked with a format.
//!
//! ```text
//! nexus-data/
//!   LOCK         held locked while a node runs; the text is its process id
//!   FORMAT       which layout the folder has
//!   ...          what the drivers keep
//! ```

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};

use crate::folders::write_durably;

pub mod member;
pub mod restoring;
#[cfg(test)]
mod tests;

/// The layout of a node by itself.
const FORMAT: u32 = 1;
/// That of a cluster's member, whose stores nothing but the cluster's log may change.
const MEMBER_FORMAT: u32 = 2;
const FORMAT_FILE: &str = "FORMAT";
const FORMAT_DRAFT: &str = "FORMAT.new";
const FORMAT_LEAD: &str = "nexus data folder, format ";
/// Longest FORMAT and LOCK that are looked at.
const TEXT_BYTES_MAX: u64 = 1024;
const LOCK_FILE: &str = "LOCK";
/// Permission bits that a data folder must not have.
const WRITABLE_BY_OTHERS: u32 = 0o022;

/// A data folder that belongs to this process until dropped.
#[derive(Debug)]
pub struct DataFolder {
    path: PathBuf,
    _lock: File,
}

impl DataFolder {
    /// Takes the folder, making it if there is none.
    ///
    /// # Errors
    ///
    /// `Unavailable` when another node has it or it cannot be used, `Unsupported` when its
    /// format is newer than this build, `InvalidArgument` when it holds something else or
    /// others can write to it,
    /// `Corrupt` when its format cannot be read.
    pub fn open(path: &Path) -> Result<Self> {
        Self::open_as(path, FORMAT)
    }

    /// As [`open`](Self::open), of a folder that [is a member's](Self::is_of_member).
    ///
    /// # Errors
    ///
    /// The same.
    pub fn open_of_member(path: &Path) -> Result<Self> {
        Self::open_as(path, MEMBER_FORMAT)
    }

    /// Whether the folder is that of a cluster's member.
    #[must_use]
    pub fn is_of_member(path: &Path) -> bool {
        matches!(read_format(path), Ok(Some(MEMBER_FORMAT)))
    }

    /// Marks it as that of a cluster's member, for good.
    ///
    /// # Errors
    ///
    /// `Unavailable` if it cannot be written to.
    pub fn become_member(&self) -> Result<()> {
        write_format(&self.path, MEMBER_FORMAT)
    }

    fn open_as(path: &Path, wanted: u32) -> Result<Self> {
        make(path).map_err(|error| unusable(path, error))?;
        check_private(path)?;
        check_stranger(path)?;
        let lock = lock(path)?;
        match read_format(path)? {
            Some(format) => check_format(path, format, wanted)?,
            None => write_format(path, FORMAT)?,
        }
        Ok(Self {
            path: path.to_owned(),
            _lock: lock,
        })
    }

    /// Where it is.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// Keeps a data folder with the kind of stores that it began with. With the other kind, its node would start empty.
pub fn check_kind(folder: &Path, is_database: bool) -> Result<()> {
    let mark = folder.join("zones-are-in-a-database");
    let refusal = match is_database {
        true if folder.join("metastore.redb").exists() => {
            "this data folder has zones of its own; name a new one with --data, and move them by archives"
        }
        true => return fs::write(mark, "").map_err(|error| unwritable(folder, error)),
        false if mark.exists() => {
            "this data folder's node has its zones in PostgreSQL; set `metastore` as before, or name a new folder with --data"
        }
        false => return Ok(()),
    };
    Err(Error::invalid(refusal).with("folder", folder.display()))
}

/// Only its owner reads a folder with everybody's files and the hashes of their keys.
fn make(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Refuses a folder in which others can put and replace files. Whom its owner lets look is the
/// owner's business: files in it are private by themselves.
fn check_private(path: &Path) -> Result<()> {
    let metadata = fs::metadata(path).map_err(|error| unusable(path, error))?;
    let mode = metadata.permissions().mode();
    if mode & WRITABLE_BY_OTHERS == 0 {
        return Ok(());
    }
    Err(Error::invalid(
        "others can write to this folder, and so take the node over; take that away with `chmod go-w`, or name another folder",
    )
    .with("folder", path.display())
    .with("mode", format_args!("{:o}", mode & 0o7777)))
}

/// Refuses a folder that holds anything but what a node put there.
fn check_stranger(path: &Path) -> Result<()> {
    if path.join(FORMAT_FILE).exists() {
        return Ok(());
    }
    for entry in fs::read_dir(path).map_err(|error| unusable(path, error))? {
        let name = entry.map_err(|error| unusable(path, error))?.file_name();
        // A new ext4 volume has `lost+found`.
        if name != LOCK_FILE && name != FORMAT_DRAFT && name != "lost+found" {
            return Err(Error::invalid(
                "this folder holds other files and is no data folder; name an empty or a new one",
            )
            .with("folder", path.display())
            .with("found", name.display()));
        }
    }
    Ok(())
}

fn lock(path: &Path) -> Result<File> {
    let mut options = OpenOptions::new();
    // Never truncated on opening: the text is that of the holder until the lock is ours.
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
    // Only to be helpful: without a readable text the error is the same.
    let _ = file.take(TEXT_BYTES_MAX).read_to_string(&mut holder);
    let holder = match holder.trim() {
        "" => "unknown",
        pid => pid,
    };
    Error::unavailable(
        "this data folder is in use by another node; stop that one, or start this one with another --data",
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
        Error::corrupt("the file FORMAT of the data folder cannot be read; restore it from a copy")
            .with("folder", path.display())
    })
}

fn check_format(path: &Path, format: u32, wanted: u32) -> Result<()> {
    if format == wanted {
        return Ok(());
    }
    if format == MEMBER_FORMAT {
        return Err(Error::unsupported(
            "this data folder is that of a cluster's member, which changes only with the others; start the node and use `nexus`, or name another --data",
        )
        .with("folder", path.display()));
    }
    Err(Error::unsupported(
        "this build does not read the format of the data folder; run the version that wrote it, or start with another --data",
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
    Error::unavailable("the data folder cannot be used; check that this user may write to it")
        .with("folder", path.display())
        .with("cause", &error)
        .because(error)
}

fn unwritable(path: &Path, error: io::Error) -> Error {
    Error::unavailable("the data folder cannot be written to; check its disk")
        .with("folder", path.display())
        .with("cause", error)
}
