//! Forks as rows: a directory as of a revision at another place, where it changes by itself.
//!
//! A name or an inode of a fork without a row of its own is what the origin has there as of the
//! fork's base ([`shown`]); its number tells which that is ([`parts`]). The first change of one
//! writes its row, as copying on the first write does in ZFS clones, Btrfs snapshots and overlayfs,
//! from which the whiteouts are, too. What a fork needs of the past stays readable by [`pins`].

pub mod known;
pub mod numbers;
pub mod parts;
pub mod pins;
mod runs;
pub mod shown;

pub use numbers::{PART_SHIFT, PARTS_KEPT, WHITEOUT, in_part, is_forked, part_of};
pub use parts::{Part, PartRecord};
