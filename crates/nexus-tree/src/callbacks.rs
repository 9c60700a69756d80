//! Commit callbacks, through which a commit consults features that are built on the tree.

use std::any::Any;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{Guard, Result, Timestamp};
use nexus_service_api::Context;

use crate::tree::Tree;

/// A guard that prevents an inode from being opened until it is dropped.
pub type Removal = Box<dyn Any + Send + Sync>;

#[doc(hidden)]
pub use CommitCallbacks as CommitHooks;

/// The commit callbacks for locks and open files.
#[async_trait]
pub trait CommitCallbacks: Send + Sync {
    /// Returns the guards for the leases that the request is fenced by.
    ///
    /// # Errors
    ///
    /// `Conflict` if a lease is no longer held, and `PermissionDenied` if the caller may not see
    /// the locked resource.
    async fn conditions(
        &self,
        tree: &Arc<Tree>,
        context: &Context,
        now: Timestamp,
    ) -> Result<Vec<Guard>>;

    /// Prevents an inode that is about to be removed from being opened. Returns `None` if it is
    /// already open.
    fn begin_removal(&self, ino: u64) -> Option<Removal>;

    /// Returns the inodes that are open.
    fn open_inodes(&self) -> Vec<u64> {
        Vec::new()
    }

    /// Returns the path by which an open inode was opened, and the inodes on that path.
    fn opened_by(&self, ino: u64) -> Option<(String, Vec<u64>)>;

    /// Reports that an open inode has lost its last name. Closing its last handle then removes it.
    fn lost_its_names(&self, tree: &Arc<Tree>, ino: u64);

    /// Reports that the file of an open inode has moved to another zone.
    fn left_zone(&self, _ino: u64) {}
}
