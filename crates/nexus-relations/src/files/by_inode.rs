//! A map keyed by inode number, with a bitmap that rejects most absent keys quickly. Most files
//! have no tuples, and the entries of a directory tend to have nearby inode numbers. Their bits are
//! therefore adjacent in memory, unlike their hash table slots.

use hashbrown::HashMap;

/// At most one in this many bits is set.
const SPARSENESS: usize = 8;

/// An inode number with 4-byte alignment, which avoids padding in the table's entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(C, packed(4))]
struct Packed(u64);

#[derive(Debug)]
pub(super) struct ByInode<T> {
    values: HashMap<Packed, T>,
    /// The bitmap, whose length is a power of two. Every inode in the map has its bit set, but
    /// other inodes may share that bit.
    bits: Vec<u64>,
    /// How many inodes have set their bit, including inodes that were later removed.
    marked: usize,
}

impl<T> ByInode<T> {
    /// Creates a map with capacity for this many inodes.
    pub(super) fn for_about(inodes: usize) -> Self {
        Self {
            values: HashMap::with_capacity(inodes),
            bits: bits_for(inodes + 1),
            marked: 0,
        }
    }

    /// Returns `false` only if the inode is certainly absent.
    pub(super) fn may_have(&self, inode: u64) -> bool {
        let (word, bit) = place(&self.bits, inode);
        self.bits[word] & bit != 0
    }

    pub(super) fn get(&self, inode: u64) -> Option<&T> {
        self.may_have(inode)
            .then(|| self.values.get(&Packed(inode)))?
    }

    pub(super) fn insert(&mut self, inode: u64, value: T) {
        if self.values.insert(Packed(inode), value).is_some() {
            return;
        }
        mark(&mut self.bits, inode);
        self.marked += 1;
        if self.marked * SPARSENESS >= self.bits.len() * 64 {
            self.rebuild_bitmap();
        }
    }

    pub(super) fn remove(&mut self, inode: u64) {
        self.values.remove(&Packed(inode));
    }

    /// Rebuilds the bitmap without the removed inodes, sized for twice the current number of
    /// entries.
    fn rebuild_bitmap(&mut self) {
        self.marked = self.values.len();
        self.values.shrink_to(2 * self.marked);
        self.bits = bits_for(2 * self.marked);
        for inode in self.values.keys() {
            mark(&mut self.bits, inode.0);
        }
    }
}

fn bits_for(inodes: usize) -> Vec<u64> {
    vec![0; (inodes * SPARSENESS).div_ceil(64).next_power_of_two()]
}

#[inline]
fn place(bits: &[u64], inode: u64) -> (usize, u64) {
    ((inode / 64) as usize & (bits.len() - 1), 1 << (inode % 64))
}

fn mark(bits: &mut [u64], inode: u64) {
    let (word, bit) = place(bits, inode);
    bits[word] |= bit;
}

#[cfg(test)]
mod tests;
