//! The storage of forks. A fork is a copy-on-write copy of a directory at a given revision, which
//! changes independently of its origin.
//!
//! A name or inode in a fork that has no row of its own is inherited from the origin at the fork's
//! base revision ([`shown`]). Its inode number identifies the original ([`parts`]). The first
//! change writes a row, as in ZFS clones, Btrfs snapshots and overlayfs, and a removal writes a
//! whiteout, as in overlayfs. [`pins`] keep the history that a fork needs readable. An update
//! advances the base ([`epochs`]).

mod bases;
pub mod epochs;
pub mod known;
pub mod numbers;
pub mod parts;
pub mod pins;
pub mod rows;
mod runs;
pub mod shown;

pub use bases::{Baseline, Epoch, UpdateRecord};
pub use numbers::{PART_SHIFT, PARTS_KEPT, WHITEOUT, in_part, is_forked, part_of};
pub use parts::{Part, PartRecord};
