//! The scheme for inode numbers in forks.
//!
//! The high bits of an inode number are called its part. Inodes created outside forks have part 0.
//! A fork allocates one new part for each part that can occur in its origin's tree, and an
//! inherited inode keeps the low bits of its original. Each number can therefore be computed from
//! the other without a stored row. An inode created in a fork gets one of the fork's parts. Low
//! bits are allocated only once in a zone, so numbers never collide.

use bytes::Bytes;
use nexus_types::Ino;

/// The number of bits in an inode number below its part.
pub const PART_SHIFT: u32 = Ino::PART_SHIFT;
/// The exclusive upper bound on parts, which keeps inode numbers positive as signed integers.
pub const PARTS_END: u64 = 1 << 23;
/// The number of parts that are cached in memory.
pub const PARTS_KEPT: usize = 4096;

/// The row value of an inode or name that was removed from a fork. It hides the origin's entry.
pub const WHITEOUT: Bytes = Bytes::new();

pub const fn part_of(ino: u64) -> u64 {
    ino >> PART_SHIFT
}

/// Returns whether an inode belongs to a fork, in which case it or its entries can exist without
/// rows.
pub const fn is_forked(ino: u64) -> bool {
    part_of(ino) != 0
}

/// Returns the inode number with the low bits of `ino` and the given part.
pub const fn in_part(part: u64, ino: u64) -> u64 {
    part << PART_SHIFT | ino & ((1 << PART_SHIFT) - 1)
}
