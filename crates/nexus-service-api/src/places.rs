//! Where things are, for services that go by inodes.

use async_trait::async_trait;
use nexus_kernel::Result;

use crate::{Action, Context};

/// Finds files in the tree of a zone.
#[async_trait]
pub trait Places: Send + Sync + 'static {
    /// What a path leads to, if `who` may do that with it.
    ///
    /// # Errors
    ///
    /// Those of a stat by that caller.
    async fn find(&self, who: &Context, action: Action, path: &str) -> Result<Place>;

    /// The path of an inode, and the inodes from the root's down to it; none if it is not in the tree.
    async fn way_to(&self, inode: u64) -> Result<Option<(String, Vec<u64>)>>;

    /// A number that changes before a commit returns after which [`way_to`](Self::way_to) may answer another
    /// way for an inode than before; not for one that is new or gone. None if nobody counts.
    fn moves(&self) -> Option<u64> {
        None
    }
}

/// A file or directory.
#[derive(Clone, Debug)]
pub struct Place {
    /// After following links.
    pub path: String,
    /// From the root's down to its own.
    pub inodes: Vec<u64>,
    /// Whether it is a directory.
    pub is_directory: bool,
    /// Whether it lies below the directory that a store is mounted on, where inodes come and go.
    pub is_in_store: bool,
    /// Who made it, as `kind:id`.
    pub maker: String,
}
