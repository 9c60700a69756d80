//! What a commit asks of the features that stand on the tree.

use std::any::Any;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{Guard, Result, Timestamp};
use nexus_service_api::Context;

use crate::tree::Tree;

/// Keeps an inode from being opened until it is dropped.
pub type Removal = Box<dyn Any + Send + Sync>;

/// Locks and open files, as far as commits depend on them.
#[async_trait]
pub trait CommitHooks: Send + Sync {
    /// What must hold at a commit because the request says so: the leases that it stands on.
    ///
    /// # Errors
    ///
    /// `Conflict` when it does not hold now; `PermissionDenied` for what the caller may not see.
    async fn conditions(
        &self,
        tree: &Arc<Tree>,
        context: &Context,
        now: Timestamp,
    ) -> Result<Vec<Guard>>;

    /// Keeps an inode that is to be removed from being opened; none if it is open.
    fn begin_removal(&self, ino: u64) -> Option<Removal>;

    /// The path that an open inode was opened by, and the inodes on it.
    fn opened_by(&self, ino: u64) -> Option<(String, Vec<u64>)>;

    /// An inode that was open has lost its last name: whoever closes it last removes it.
    fn lost_its_names(&self, tree: &Arc<Tree>, ino: u64);
}
