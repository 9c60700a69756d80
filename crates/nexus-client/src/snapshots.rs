//! Snapshots: named revisions of a directory.

use futures::stream::BoxStream;
use nexus_api::{
    CreateSnapshot, DeleteSnapshot, GetSnapshot, ListSnapshots, NewSnapshot, Snapshot,
    UpdateSnapshot, ask,
};
use nexus_kernel::Result;
use nexus_macros::compile_once;

use crate::connection::Client;
use crate::options::{SnapshotQuery, SnapshotUpdate};
use crate::paging::all_pages;

#[compile_once]
impl Client {
    /// Makes a snapshot of a directory, durably. Its cost does not depend on what the directory
    /// holds.
    ///
    /// # Errors
    ///
    /// `AlreadyExists` for a name that is taken, `InvalidArgument` for one that is none;
    /// `NotFound`, `WrongType`, `PermissionDenied`, `LimitExceeded`.
    pub async fn create_snapshot(&self, path: &str, new: NewSnapshot) -> Result<Snapshot> {
        let ask = ask!(CreateSnapshot {
            path: path.to_owned(),
            ..new.{name, description, tags, pinned, expires}
        });
        self.call(ask).await
    }

    /// A snapshot.
    ///
    /// # Errors
    ///
    /// `NotFound`, also for one of a directory that may not be read.
    pub async fn snapshot(&self, name: &str) -> Result<Snapshot> {
        let name = name.to_owned();
        self.call(ask!(GetSnapshot { name })).await
    }

    /// The snapshots whose directories may be read, by name.
    #[must_use]
    pub fn snapshots(&self, query: SnapshotQuery) -> BoxStream<'static, Result<Snapshot>> {
        let SnapshotQuery { path, tag } = query;
        all_pages!(self, ask!(ListSnapshots { path, tag }), snapshots)
    }

    /// Changes what is said of a snapshot; the state that it names stays.
    ///
    /// # Errors
    ///
    /// As [`snapshot`](Self::snapshot) and [`create_snapshot`](Self::create_snapshot).
    pub async fn update_snapshot(&self, name: &str, update: SnapshotUpdate) -> Result<Snapshot> {
        let ask = ask!(UpdateSnapshot {
            name: name.to_owned(),
            ..update.{description, tags, pinned, expires}
        });
        self.call(ask).await
    }

    /// Deletes a snapshot; answers what it was.
    ///
    /// # Errors
    ///
    /// `Conflict` while it is pinned; as [`snapshot`](Self::snapshot).
    pub async fn delete_snapshot(&self, name: &str) -> Result<Snapshot> {
        let name = name.to_owned();
        self.call(ask!(DeleteSnapshot { name })).await
    }
}
