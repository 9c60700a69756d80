//! Client methods that manage snapshots. A snapshot is a named revision of a directory.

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
    /// Creates a durable snapshot of a directory. The cost does not depend on the size of the
    /// directory.
    ///
    /// # Errors
    ///
    /// Returns `AlreadyExists` if the name is taken, and `InvalidArgument` if it is invalid. Can
    /// also return `NotFound`, `WrongType`, `PermissionDenied` or `LimitExceeded`.
    pub async fn create_snapshot(&self, path: &str, new: NewSnapshot) -> Result<Snapshot> {
        let ask = ask!(CreateSnapshot {
            path: path.to_owned(),
            ..new.{name, description, tags, pinned, expires}
        });
        self.call(ask).await
    }

    /// Returns the snapshot with this name.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the snapshot does not exist or the caller may not read its directory.
    pub async fn snapshot(&self, name: &str) -> Result<Snapshot> {
        let name = name.to_owned();
        self.call(ask!(GetSnapshot { name })).await
    }

    /// Lists the snapshots of directories that the caller may read, ordered by name.
    #[must_use]
    pub fn snapshots(&self, query: SnapshotQuery) -> BoxStream<'static, Result<Snapshot>> {
        let SnapshotQuery { path, tag } = query;
        all_pages!(self, ask!(ListSnapshots { path, tag }), snapshots)
    }

    /// Changes the description, tags, pin or expiry of a snapshot. Its revision does not change.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`snapshot`](Self::snapshot) and
    /// [`create_snapshot`](Self::create_snapshot).
    pub async fn update_snapshot(&self, name: &str, update: SnapshotUpdate) -> Result<Snapshot> {
        let ask = ask!(UpdateSnapshot {
            name: name.to_owned(),
            ..update.{description, tags, pinned, expires}
        });
        self.call(ask).await
    }

    /// Deletes a snapshot and returns its properties.
    ///
    /// # Errors
    ///
    /// Returns `Conflict` if the snapshot is pinned, and the errors of
    /// [`snapshot`](Self::snapshot).
    pub async fn delete_snapshot(&self, name: &str) -> Result<Snapshot> {
        let name = name.to_owned();
        self.call(ask!(DeleteSnapshot { name })).await
    }
}
