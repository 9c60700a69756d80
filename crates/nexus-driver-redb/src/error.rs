//! The driver's errors, and the conversion of redb and I/O errors into kernel errors.

use std::io::{self, ErrorKind};

use nexus_kernel::Error;

/// Converts an error from an open database.
pub(crate) fn storage(error: impl Into<redb::Error>) -> Error {
    translate(&error.into())
}

/// Works like [`storage`], but borrows the error so that it can be returned to several callers.
pub(crate) fn translate(error: &redb::Error) -> Error {
    let answer = match error {
        redb::Error::Corrupted(_) => corrupt(),
        redb::Error::TableDoesNotExist(_) | redb::Error::TableTypeMismatch { .. } => {
            Error::corrupt("the file is not a Nexus metastore; choose another path")
        }
        redb::Error::Io(error) => return io(error),
        _ => failed(),
    };
    answer.because(error.to_string())
}

/// Converts an I/O error.
pub(crate) fn io(error: &io::Error) -> Error {
    let answer = match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge => {
            Error::limit("the disk is full; free some space, then restart the node")
        }
        ErrorKind::InvalidData | ErrorKind::UnexpectedEof => corrupt(),
        _ => failed(),
    };
    answer.because(error.to_string())
}

/// Converts an error from opening the database.
pub(crate) fn opening(error: redb::DatabaseError) -> Error {
    match error {
        redb::DatabaseError::DatabaseAlreadyOpen => in_use(),
        redb::DatabaseError::UpgradeRequired(_) => newer_or_older(),
        other => storage(other),
    }
}

/// Returns the error for cached pages that differ from the disk and cannot be evicted.
pub(crate) fn not_on_disk(cause: &io::Error) -> Error {
    Error::unavailable(
        "the operating system's cached copy of the metastore differs from the disk; stop \
         the programs that have the file open or restart the machine, then start the node \
         again",
    )
    .because(cause.to_string())
}

pub(crate) fn in_use() -> Error {
    Error::unavailable(
        "the data folder is in use by another node; stop that node, or choose another folder",
    )
}

pub(crate) fn newer_or_older() -> Error {
    Error::unsupported(
        "the metastore file has a format that this version cannot read; open it with the version that wrote it, or a newer one",
    )
}

pub(crate) fn closed() -> Error {
    Error::unavailable("the metastore is closed; open it again")
}

/// Returns the error for a transaction that is rejected because disk space is low.
pub(crate) fn nearly_full(reserve: u64) -> Error {
    Error::limit(
        "the disk is nearly full, and the remaining space is reserved for deletions; to \
         free some space, remove files, prune their history with a retention policy, \
         delete old snapshots, then run gc",
    )
    .with("bytes kept free", reserve)
}

/// Returns the error for a transaction that is rejected because even the space reserved for
/// deletions is used up.
pub(crate) fn full(free: u64) -> Error {
    Error::limit(
        "the disk is full, including the space reserved for deletions; free some space by \
         removing other files from the disk, then run gc",
    )
    .with("bytes free", free)
}

pub(crate) fn corrupt() -> Error {
    Error::corrupt(
        "the metastore file is damaged; salvage the data folder with `nexus-node repair`, or \
         import the latest archive into a new folder with `nexus-node import-zone`",
    )
}

pub(crate) fn damaged_wal() -> Error {
    Error::corrupt(
        "the metastore's write-ahead log is damaged; salvage the data folder with \
         `nexus-node repair`, or import the latest archive with `nexus-node import-zone`",
    )
}

pub(crate) fn missing_database() -> Error {
    Error::corrupt(
        "the metastore is missing, but its `.wal` file exists; put the metastore file back, run \
         `nexus-node repair`, or remove the `.wal` file to start with an empty metastore",
    )
}

pub(crate) fn missing_wal() -> Error {
    Error::corrupt(
        "the metastore was not closed, and the `.wal` file with its newest commits is missing; \
         put that file beside the metastore file, salvage the data folder with \
         `nexus-node repair`, or import the latest archive with `nexus-node import-zone`",
    )
}

/// Returns the error for a flush whose barrier failed.
pub(crate) fn barrier(cause: &Error) -> Error {
    Error::unavailable(
        "the file contents that this change refers to cannot be made durable; check the \
         object store, then try again",
    )
    .because(format!("{cause:?}"))
}

fn failed() -> Error {
    Error::unavailable(
        "the metastore file cannot be read or written; check the disk, remount it if a \
         write has failed, then restart the node",
    )
}
