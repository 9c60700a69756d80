//! The internal error type of the local object store, and its conversion to Nexus errors.

use std::io;
use std::sync::Arc;

use nexus_kernel::{Error, Kind, Outcome};
use rustix::io::Errno;

pub(crate) type Result<T, E = Failure> = std::result::Result<T, E>;

/// An error that can be cloned for all callers that wait for the same write or flush.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    kind: Kind,
    outcome: Outcome,
    message: &'static str,
    detail: Option<String>,
    cause: Option<Arc<io::Error>>,
}

impl Failure {
    pub(crate) fn new(kind: Kind, message: &'static str) -> Self {
        Self {
            kind,
            outcome: Outcome::NotApplied,
            message,
            detail: None,
            cause: None,
        }
    }

    pub(crate) fn corrupt(detail: String) -> Self {
        let message = "the object store's folder is damaged; restore it from a backup or run `nexus-node repair`";
        let mut failure = Self::new(Kind::Corrupt, message);
        failure.detail = Some(detail);
        failure
    }

    /// Returns the error for a request whose result is unknown because the log thread has stopped.
    pub(crate) fn stopped() -> Self {
        let message = "the object store has stopped; restart the node, and check whether the change was \
             applied before you retry";
        Self::new(Kind::Unavailable, message).outcome_unknown()
    }

    /// Returns the error for a failed flush of the write-ahead log. The log's contents are then
    /// uncertain, so no further write may be acknowledged.
    pub(crate) fn flush(cause: io::Error) -> Self {
        let message = "the disk failed to store data; check the disk, restart the node, and check \
             whether the change was applied before you retry";
        Self {
            cause: Some(Arc::new(cause)),
            ..Self::new(Kind::Unavailable, message)
        }
    }

    /// Returns the error for a write that would use the disk space reserved for deletions.
    pub(crate) fn nearly_full() -> Self {
        let message = "the disk is nearly full, and the remaining space is reserved for deletions; to \
             free some space, remove files, prune their history with retention policies, \
             delete old snapshots, then run gc";
        Self::new(Kind::LimitExceeded, message)
    }

    /// Returns the error for data that the device failed to store and that is no longer in the page
    /// cache.
    pub(crate) fn lost() -> Self {
        let message = "the disk lost data that had not yet been confirmed as durable; check the disk, \
             restart the node, and write the missing data again";
        Self::new(Kind::Unavailable, message)
    }

    pub(crate) fn outcome_unknown(mut self) -> Self {
        self.outcome = Outcome::Unknown;
        self
    }

    pub(crate) fn not_applied(mut self) -> Self {
        self.outcome = Outcome::NotApplied;
        self
    }

    pub(crate) fn is_unknown(&self) -> bool {
        self.outcome == Outcome::Unknown
    }

    pub(crate) fn is_not_found(&self) -> bool {
        self.kind == Kind::NotFound
    }
}

impl From<io::Error> for Failure {
    fn from(cause: io::Error) -> Self {
        let (kind, message) = explain(&cause);
        Self {
            cause: Some(Arc::new(cause)),
            ..Self::new(kind, message)
        }
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        let mut error = Self::new(failure.kind, failure.message);
        if let Some(detail) = failure.detail {
            error = error.with("detail", detail);
        }
        if failure.outcome == Outcome::Unknown {
            error = error.outcome_unknown();
        }
        match failure.cause {
            Some(cause) => error.because(cause),
            None => error,
        }
    }
}

fn explain(cause: &io::Error) -> (Kind, &'static str) {
    match Errno::from_io_error(cause) {
        Some(Errno::NOENT) => (Kind::NotFound, "no such blob; check the key"),
        Some(Errno::NOSPC | Errno::DQUOT | Errno::FBIG) => (
            Kind::LimitExceeded,
            "the object store's disk is full; free some space and try again",
        ),
        Some(Errno::MFILE | Errno::NFILE) => (
            Kind::LimitExceeded,
            "too many open files; raise the limit (ulimit -n) or lower the load",
        ),
        Some(Errno::LOOP | Errno::XDEV) => (
            Kind::Corrupt,
            "the object store's folder contains a symbolic link; replace the link with \
             its target",
        ),
        _ => (
            Kind::Unavailable,
            "I/O error on the object store's disk; check the disk and the folder's \
             permissions, then try again",
        ),
    }
}
