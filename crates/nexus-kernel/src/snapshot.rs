//! Read-only snapshots of a metastore, and the steps that restore a saved state into an empty
//! metastore.

use async_trait::async_trait;
use bytes::Bytes;

use crate::{Entry, Error, Page, Result, Revision, Scan};

/// One state of a [`Metastore`](crate::Metastore), which stays readable while this value is held.
///
/// # Contract
///
/// * **Consistent.** Every scan reads the state at [`revision`](Self::revision), including the
///   revisions that wrote its values, regardless of later commits.
/// * **Non-blocking.** A snapshot blocks neither writers nor readers. It prevents old data from
///   being reclaimed, which uses disk space or memory, so hold it only for a finite task.
/// * **Closed with the store.** After the store is closed, scans fail with `Unavailable`. A
///   snapshot keeps none of the store's resources open.
///
/// # Errors
///
/// The same as for reads of the store.
#[async_trait]
pub trait MetastoreSnapshot: Send + Sync + 'static {
    /// Returns the revision of the snapshot.
    fn revision(&self) -> Revision;

    /// Returns one page of a range in key order. The store's scan limits apply.
    async fn scan(&self, scan: Scan) -> Result<Page>;

    /// Reads the next part of the snapshot's stored data and verifies its checksums. Returns the
    /// number of bytes read, or `None` when everything has been read. A store without checksums
    /// returns `None` at once.
    async fn verify_next(&self) -> Result<Option<u64>> {
        Ok(None)
    }
}

/// The maximum size of a [`Restoring::note`] in bytes.
pub const RESTORE_NOTE_BYTES_MAX: usize = 4096;

/// One step of a restore, which fills an empty store with another store's rows and keeps their
/// revisions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreStep {
    /// Starts the restore. The store must never have had a commit.
    Begin {
        /// The revision that the store will have after the restore. It must be at least 1.
        revision: Revision,
        /// Opaque data that the caller needs in order to resume after a crash.
        note: Bytes,
    },
    /// Stores rows and replaces the note, atomically.
    Rows {
        /// The rows, in key order. They must sort after the rows of earlier steps, must not be
        /// newer than the restore's revision, and must fit in one transaction. An empty list only
        /// replaces the note.
        rows: Vec<Entry>,
        /// As in [`Begin`](Self::Begin).
        note: Bytes,
    },
    /// Completes the restore. The store then serves requests at the restore's revision.
    Finish,
    /// Removes all restored rows, which leaves the store empty.
    Abandon,
}

/// The state of a restore that is in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restoring {
    /// The revision that the store will have after the restore.
    pub revision: Revision,
    /// The key of the last row restored so far.
    pub last_key: Option<Bytes>,
    /// The note of the last step.
    pub note: Bytes,
}

impl Restoring {
    /// Returns the error for any other request to a store that is being restored.
    #[must_use]
    pub fn refusal() -> Error {
        Error::conflict(
            "a restore into this store is unfinished; resume it from the same archive, or \
             abandon it and start again",
        )
    }

    /// Returns the error for a restore step when no restore is in progress.
    #[must_use]
    pub fn not_begun() -> Error {
        Error::conflict("no restore into this store is in progress; start one first")
    }

    /// Returns the error for starting a restore in a store that has commits.
    #[must_use]
    pub fn not_empty(revision: Revision) -> Error {
        Error::conflict("a restore needs an empty store; specify a new one")
            .with("revision", revision)
    }

    /// Returns the error for starting a second restore.
    #[must_use]
    pub fn already_begun() -> Error {
        Error::conflict(
            "a restore into this store is already in progress; resume it, or abandon it \
             first",
        )
    }
}
