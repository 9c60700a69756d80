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

    /// The names of a file with hard links, `limit` at most, each as [`way_to`](Self::way_to) answers.
    async fn hard_links(&self, inode: u64, limit: usize) -> Result<Vec<(String, Vec<u64>)>> {
        let _ = (inode, limit);
        Ok(Vec::new())
    }

    /// Whether the zone may have a run fork, now or in its history.
    fn has_run_forks(&self) -> bool {
        false
    }

    /// A quick test whether one of these inodes may be the top of a run fork. `false` is certain.
    fn may_be_run_forks(&self, inodes: &[u64]) -> bool {
        let _ = inodes;
        false
    }

    /// The run forks on a path, given by its inodes, of now or of the past; none if it leads through none.
    async fn run_forks_on(&self, inodes: &[u64]) -> Result<Option<RunForkPath>> {
        let _ = inodes;
        Ok(None)
    }

    /// The numbers that copies of the `originals` can have in the forks on a path. Not all of them exist.
    async fn forked_inodes(&self, path: &[u64], originals: &[u64]) -> Result<Vec<u64>> {
        let _ = (path, originals);
        Ok(Vec::new())
    }
}

/// A path that leads into a [run fork](nexus_api::run_forks).
#[derive(Clone, Debug)]
pub struct RunForkPath {
    /// The inodes of the path, with each inode of a run fork replaced by its original.
    pub originals: Vec<u64>,
    /// For each run fork, outermost first: the index of its top directory in the path, and its maker as `kind:id`.
    pub forks: Vec<(usize, String)>,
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
