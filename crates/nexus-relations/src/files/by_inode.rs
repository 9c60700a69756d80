//! A map by inode number that is quick to say no. Most files have no tuples, and the entries of a directory tend to
//! have numbers close together: their bits here are neighbours in memory, which their places in a hash table are not.

use hashbrown::HashMap;

/// At most one bit in so many is set.
const SPARSENESS: usize = 8;

/// An inode number that asks for no gap before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(C, packed(4))]
struct Packed(u64);

#[derive(Debug)]
pub(super) struct ByInode<T> {
    values: HashMap<Packed, T>,
    /// A power of two of words. An inode that has a value has its bit set; others may share it.
    bits: Vec<u64>,
    /// How many inodes have set their bit, removed ones too.
    marked: usize,
}

impl<T> ByInode<T> {
    /// With room for so many.
    pub(super) fn for_about(inodes: usize) -> Self {
        Self {
            values: HashMap::with_capacity(inodes),
            bits: bits_for(inodes + 1),
            marked: 0,
        }
    }

    /// `false` is certain.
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
            self.mark_anew();
        }
    }

    pub(super) fn remove(&mut self, inode: u64) {
        self.values.remove(&Packed(inode));
    }

    /// Forgets the removed inodes, and leaves room for as many as there are.
    fn mark_anew(&mut self) {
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
