//! Encodes the inode numbers that the kernel sees for past states and virtual directories.
//!
//! | bits | meaning |
//! | --- | --- |
//! | 63 | set if the inode is not part of the current state |
//! | 40 to 62 | the number of the state and part; 0 for the other virtual entries |
//! | 0 to 39 | the low 40 bits of the inode's number in that state |
//!
//! Inodes in a fork also use the bits above the low 40. Those bits identify a *part* of the state,
//! and each part that is accessed gets a separate state number.

use nexus_types::Ino;

const PAST: u64 = 1 << 63;
const INO_BITS: u32 = Ino::PART_SHIFT;
const INO_MAX: u64 = (1 << INO_BITS) - 1;
/// The low bits of the first inode number in `/__sys__`. `.nexus` and `.nexus/at` use the numbers
/// below it.
const FIRST_SYSTEM: u64 = 3;
/// The low bits of the first inode number in `.nexus/conflicts`.
const FIRST_CONFLICT: u64 = 1 << 20;
/// The largest state number.
pub(crate) const STATE_MAX: u32 = (1 << (63 - INO_BITS)) - 1;

/// The meaning of an inode number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Node {
    Present,
    /// A virtual directory that leads to past states.
    VirtualDir(VirtualDir),
    Past(StateNumber, Ino),
    /// `/__sys__` or an entry below it, identified by its index among the paths that were looked
    /// up.
    System(usize),
    /// `.nexus/conflicts`, an entry below it or the link to it, identified in the same way.
    Conflict(usize),
}

/// Identifies one part of a past state. Ranges from 1 to [`STATE_MAX`].
pub(super) type StateNumber = u32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VirtualDir {
    /// `.nexus`.
    Top,
    /// `.nexus/at`.
    Points,
}

impl Node {
    pub(super) fn of(ino: Ino) -> Self {
        if ino.0 & PAST == 0 {
            return Self::Present;
        }
        let state = ((ino.0 & !PAST) >> INO_BITS) as u32;
        let ino = Ino(ino.0 & INO_MAX);
        match state {
            0 if ino == Ino::ROOT => Self::VirtualDir(VirtualDir::Top),
            0 if ino.0 < FIRST_SYSTEM => Self::VirtualDir(VirtualDir::Points),
            0 if ino.0 < FIRST_CONFLICT => Self::System((ino.0 - FIRST_SYSTEM) as usize),
            0 => Self::Conflict((ino.0 - FIRST_CONFLICT) as usize),
            state => Self::Past(state, ino),
        }
    }
}

impl VirtualDir {
    pub(super) const fn ino(self) -> Ino {
        match self {
            Self::Top => Ino(PAST | Ino::ROOT.0),
            Self::Points => Ino(PAST | 2),
        }
    }
}

/// Returns the high bits of an inode number, which identify its part.
pub(crate) fn part_of(ino: Ino) -> u32 {
    u32::try_from(ino.0 >> INO_BITS).expect("the high 24 bits fit in a u32")
}

/// Combines a part with the low bits of `ino` to give the inode's number within its state.
pub(crate) fn in_part(part: u32, ino: Ino) -> Ino {
    Ino((u64::from(part) << INO_BITS) | (ino.0 & INO_MAX))
}

/// Returns the inode number that the kernel sees for an inode of the given state.
pub(super) fn ino_of(state: StateNumber, ino: Ino) -> Ino {
    Ino(PAST | in_part(state, ino).0)
}

/// Returns the inode number that the kernel sees for a [`Node::System`].
pub(super) const fn system_ino(index: usize) -> Ino {
    Ino(PAST | (FIRST_SYSTEM + index as u64))
}

/// Returns the inode number that the kernel sees for a [`Node::Conflict`].
pub(super) const fn conflict_ino(index: usize) -> Ino {
    Ino(PAST | (FIRST_CONFLICT + index as u64))
}

#[cfg(test)]
mod tests;
