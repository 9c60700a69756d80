//! Interns object names, mapping them to numeric ids and back. All names are concatenated in one
//! string.

use std::hash::BuildHasher;

use hashbrown::{DefaultHashBuilder, HashTable};
use nexus_kernel::Result;

use super::{ObjectId, full};
use crate::schema::KindId;

#[derive(Debug, Default)]
pub(super) struct Names {
    text: String,
    /// The end offset of each name. A name begins where the previous one ends.
    ends: Vec<u32>,
    kinds: Vec<KindId>,
    /// One table for each type, so that the tables of users and groups stay in the CPU cache even
    /// with millions of files. Each id is stored with the hash of its name, so that a table can
    /// grow without reading the names.
    numbers: Vec<HashTable<(u32, ObjectId)>>,
    hasher: DefaultHashBuilder,
}

impl Names {
    pub(super) fn find(&self, kind: KindId, id: &str) -> Option<ObjectId> {
        self.find_hashed(kind, id, self.hash(id))
    }

    fn find_hashed(&self, kind: KindId, id: &str, hash: u32) -> Option<ObjectId> {
        let is_it = |&(other, number): &(u32, ObjectId)| other == hash && self.name(number) == id;
        let found = self.numbers.get(kind.index())?.find(widened(hash), is_it);
        found.map(|(_, number)| *number)
    }

    pub(super) fn number(&mut self, kind: KindId, id: &str) -> ObjectId {
        let hash = self.hash(id);
        if let Some(known) = self.find_hashed(kind, id, hash) {
            return known;
        }
        let number = ObjectId(self.ends.len() as u32);
        self.text.push_str(id);
        self.ends.push(self.text.len() as u32);
        self.kinds.push(kind);
        if self.numbers.len() <= kind.index() {
            self.numbers.resize_with(kind.index() + 1, HashTable::new);
        }
        let table = &mut self.numbers[kind.index()];
        table.insert_unique(widened(hash), (hash, number), |(hash, _)| widened(*hash));
        number
    }

    fn hash(&self, id: &str) -> u32 {
        self.hasher.hash_one(id) as u32
    }

    /// Checks that there is room for this many more names, which total `bytes`.
    pub(super) fn check_room(&self, names: usize, bytes: usize) -> Result<()> {
        let bytes = self.text.len().saturating_add(bytes);
        let names = self.ends.len().saturating_add(names);
        let fits = u32::try_from(bytes).is_ok() && names < ObjectId::UNKNOWN_TOO.0 as usize;
        if fits { Ok(()) } else { Err(full()) }
    }

    pub(super) fn name(&self, id: ObjectId) -> &str {
        let number = id.0 as usize;
        let start = number.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.text[start as usize..self.ends[number] as usize]
    }

    pub(super) fn kind(&self, number: u32) -> KindId {
        self.kinds[number as usize]
    }
}

/// Repeats a 32-bit hash, because the table uses both the lowest and the highest bits of a 64-bit
/// hash.
fn widened(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}
