//! Conversion of operating system errors to Nexus errors.

use std::io;

use nexus_kernel::{Error, Kind};
use rustix::io::Errno;

/// Converts the error of a failed system call.
pub(crate) fn failed(cause: impl Into<io::Error>) -> Error {
    let cause = cause.into();
    let (kind, message) = explain(&cause);
    Error::new(kind, message).because(cause)
}

/// Returns the error for reading a key that does not exist.
pub(crate) fn missing() -> Error {
    Error::not_found("no such file; list the folder to see its contents")
}

/// Returns the error for writing to a key that names a directory.
pub(crate) fn is_folder() -> Error {
    Error::invalid("a folder with this name exists; choose another name or remove the folder first")
}

fn explain(cause: &io::Error) -> (Kind, &'static str) {
    match Errno::from_io_error(cause) {
        Some(Errno::NOENT) => (
            Kind::NotFound,
            "no such file or folder; list the parent folder to see its contents",
        ),
        Some(Errno::LOOP | Errno::XDEV) => (
            Kind::InvalidArgument,
            "the path contains a symbolic link, which this store does not follow; use the \
             link's target instead",
        ),
        Some(Errno::NOTDIR) => (
            Kind::InvalidArgument,
            "a parent in this path is a file, not a folder; choose another path",
        ),
        Some(Errno::ISDIR) => (
            Kind::InvalidArgument,
            "a folder with this name exists; choose another name or remove the folder first",
        ),
        Some(Errno::NAMETOOLONG | Errno::ILSEQ | Errno::INVAL) => (
            Kind::InvalidArgument,
            "the folder's filesystem does not support this file name; choose another name",
        ),
        Some(Errno::ACCESS | Errno::PERM) => (
            Kind::PermissionDenied,
            "this process lacks permission in the folder; check the owner and mode of the \
             file and its parent folders",
        ),
        Some(Errno::ROFS) => (
            Kind::PermissionDenied,
            "the folder's filesystem is read-only; remount it read-write to make changes",
        ),
        Some(Errno::NOSPC | Errno::DQUOT | Errno::FBIG) => (
            Kind::LimitExceeded,
            "the folder's disk is full; free some space and try again",
        ),
        Some(Errno::MFILE | Errno::NFILE) => (
            Kind::LimitExceeded,
            "too many open files; raise the limit (ulimit -n) or lower the load",
        ),
        _ => (
            Kind::Unavailable,
            "I/O error on the folder's disk; check the disk, then try again",
        ),
    }
}
