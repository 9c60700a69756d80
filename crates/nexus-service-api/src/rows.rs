//! What services keep in the zone.

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{Result, Revision};

use crate::{Context, Expect, Setting};

/// Most changes in one commit of a service.
pub const ROW_CHANGES_MAX: usize = 1_000;
/// Longest name of a row.
pub const ROW_NAME_BYTES_MAX: usize = 900;

/// Whose rows they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Service {
    /// A word in lower case. The log calls its commits so.
    pub name: &'static str,
    /// Whether an archive has them only where secrets are asked for. Their names are no secret.
    pub secret: bool,
}

/// The rows of one service: named values that are committed like files. Each commit is in the log with
/// who made it, what it replaces stays as long as the log does, and archives have both.
///
/// The service decides who may change them, and what their values mean.
#[async_trait]
pub trait ServiceRows: Send + Sync + 'static {
    /// The row of a name.
    async fn get(&self, name: &str) -> Result<Option<Setting>>;

    /// What the row of a name was at a revision.
    ///
    /// # Errors
    ///
    /// `NotFound` when history does not reach back to it.
    async fn get_at(&self, name: &str, at: Revision) -> Result<Option<Setting>>;

    /// The next rows after a name, in order, up to `limit`; none after the last.
    async fn list(&self, after: Option<&str>, limit: usize) -> Result<Vec<Setting>>;

    /// Makes all changes durably, or none; also on a full disk, since rights are taken away so.
    ///
    /// # Errors
    ///
    /// `Conflict` when a row is not as expected, `InvalidArgument` for a name that is there twice or
    /// that no row can have, `LimitExceeded` for more than [`ROW_CHANGES_MAX`].
    async fn commit(&self, who: &Context, changes: &[RowChange]) -> Result<Revision>;

    /// Makes rows of the settings whose names begin with `prefix`, named by the rest. Whenever it
    /// stops, each is either a setting or a row.
    async fn adopt_settings(&self, prefix: &str) -> Result<()>;
}

/// A change of one row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowChange {
    /// Its name: 1 to [`ROW_NAME_BYTES_MAX`] bytes, none of them zero.
    pub name: String,
    /// Its new value; none to remove it.
    pub value: Option<Bytes>,
    /// What it must be before.
    pub expect: Expect,
}
