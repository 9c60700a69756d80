//! What the features of a zone stand on, and what each keeps in memory.

use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use tokio::sync::Semaphore;

use crate::config::ZoneConfig;
use crate::feed::tail::Tail;
use crate::file_locks::table::FileLocks;
use crate::handles::open_inodes::OpenInodes;
use crate::locks::memory::LocksInMemory;
use crate::mounted::registry::MountedStores;
use crate::path_locks::PathLocks;
use crate::retained::RetainedContents;
use crate::retention::memory::RetentionInMemory;
use crate::tree::Tree;
use crate::undo::held::HeldTrees;
use crate::uploads::turns::Turns;

/// The tree, and what each feature keeps in memory.
#[derive(nexus_macros::SendSync)]
pub(crate) struct Shared {
    pub tree: Arc<Tree>,
    pub config: ZoneConfig,
    pub handles: Arc<OpenInodes>,
    /// Paths of files that are being made from what they were.
    pub rewriting: PathLocks,
    pub locks: LocksInMemory,
    /// What programs that use mounts have locked.
    pub file_locks: FileLocks,
    pub retention: RetentionInMemory,
    /// A place for each export that may be under way.
    pub exports: Arc<Semaphore>,
    /// Says which unused blobs a backup still needs.
    pub retained: OnceLock<Arc<dyn RetainedContents>>,
    /// Deleted trees that are not to be cleared away now.
    pub held_trees: HeldTrees,
    /// Who is at an upload.
    pub uploads: Turns,
    /// The newest changes, for those who follow them.
    pub tail: Tail,
    /// Stores of others that are mounted, if any may be.
    pub mounted: OnceLock<Arc<MountedStores>>,
}

impl Deref for Shared {
    type Target = Tree;

    fn deref(&self) -> &Tree {
        &self.tree
    }
}
