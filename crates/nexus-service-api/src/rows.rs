//! Service rows: the versioned data that services store in a zone.

use std::sync::{Arc, Weak};

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{Result, Revision};

use crate::{Context, Expect, Setting};

/// The maximum number of changes in one commit of a service.
pub const ROW_CHANGES_MAX: usize = 1_000;
/// The maximum length of a row name in bytes.
pub const ROW_NAME_BYTES_MAX: usize = 900;

/// Identifies the service that owns a set of rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Service {
    /// The name of the service, as one lower-case word. The operation log labels the service's
    /// commits with it.
    pub name: &'static str,
    /// Whether archives include the rows only when secrets are requested. The names of the rows are
    /// not secret.
    pub secret: bool,
}

/// The rows of one service: named values that are committed in the same way as files. The operation
/// log records each commit and its author. Replaced values are kept as long as the log is, and
/// archives contain both.
///
/// The service decides who may change the rows and what their values mean.
#[async_trait]
pub trait ServiceRows: Send + Sync + 'static {
    /// Returns the row with this name.
    async fn get(&self, name: &str) -> Result<Option<Setting>>;

    /// Returns the row with this name as it was at revision `at`.
    ///
    /// # Errors
    ///
    /// `NotFound` if the history no longer reaches back to that revision.
    async fn get_at(&self, name: &str, at: Revision) -> Result<Option<Setting>>;

    /// Returns up to `limit` rows after the name `after`, in order. The result is empty after the
    /// last row.
    async fn list(&self, after: Option<&str>, limit: usize) -> Result<Vec<Setting>>;

    /// Applies all changes atomically and durably. This works even on a full disk, because such
    /// commits are used to revoke rights.
    ///
    /// # Errors
    ///
    /// `Conflict` if a row does not match its precondition, `InvalidArgument` for a duplicate or
    /// invalid name, and `LimitExceeded` for more than [`ROW_CHANGES_MAX`] changes.
    async fn commit(&self, who: &Context, changes: &[RowChange]) -> Result<Revision>;

    /// Converts the settings whose names begin with `prefix` into rows, and removes the prefix from
    /// their names. If the call is interrupted, each value is either a setting or a row.
    async fn adopt_settings(&self, prefix: &str) -> Result<()>;

    /// Tells `follower` of the changes that another process makes to these rows. Call it after the
    /// rows have been loaded. A replica of a zone ends at the first change that nothing follows, so
    /// no change is missed in between.
    fn follow(&self, _follower: Weak<dyn RowFollower>) {}
}

/// Applies prepared changes to a service's memory, given the revision that made them.
pub type ApplyRows = Box<dyn FnOnce(Revision) + Send>;

/// A service that keeps its rows in memory on a node that only reads the zone.
pub trait RowFollower: Send + Sync + 'static {
    /// Decodes the changes of a commit that is about to be applied. If the commit succeeds, the result
    /// is called before any later commit. With `None`, the zone is opened again instead.
    fn prepare(self: Arc<Self>, changes: &[RowChange]) -> Option<ApplyRows>;
}

/// A change of one row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowChange {
    /// The name of the row: 1 to [`ROW_NAME_BYTES_MAX`] bytes, none of them zero.
    pub name: String,
    /// The new value, or `None` to remove the row.
    pub value: Option<Bytes>,
    /// The precondition on the current value.
    pub expect: Expect,
}
