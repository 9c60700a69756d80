//! Forks: writable copy-on-write copies of a directory as of a revision, which change independently
//! of their origin.
//!
//! Creating a fork writes a few rows, whatever the size of the directory. A name or inode of a fork
//! that has no row of its own is inherited: it is read from the origin as of the fork's base
//! revision ([`shown`]). The high bits of an inode number, called its *part*, identify the fork,
//! and the low bits identify the inode of the origin ([`parts`]). The first change to an inherited
//! name or inode writes its row, like copy-on-write in ZFS clones, Btrfs snapshots and overlayfs.
//! As in overlayfs, a removal leaves a whiteout.

mod create;
mod merge;
mod mounts;
mod past;
mod proposals;
mod release;
mod rollback;
mod runs;

pub use merge::{
    MERGE_CHANGES_MAX, MERGE_LINE_STEPS_MAX, MERGE_TEXT_BYTES_MAX, MergeChange, MergeChangeKind,
    MergeConflict, MergeConflictKind, MergeOptions, MergeReport, MergeStrategy,
};
pub(crate) use merge::{Merged, merge_texts, steps_to_compare};
pub(crate) use nexus_tree::forks::{Part, PartRecord, WHITEOUT, is_forked, part_of};
pub(crate) use release::release_fork;

#[cfg(test)]
mod tests;
