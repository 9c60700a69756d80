//! Tells what a transaction's commit would change. Each pair has the old state and then the new one.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::Tx;
use crate::records::InodeRecord;

type ChangedName = ((u64, String), [Option<u64>; 2]);

impl Tx<'_> {
    /// Returns each name that leads to another inode than before, as its directory and text.
    pub fn changed_names(&self) -> Vec<ChangedName> {
        let mut changed = Vec::new();
        for (name, slot) in &self.dentries {
            let old = slot.base.map(|(entry, _)| entry.ino);
            let new = slot.now.map(|entry| entry.ino);
            if old != new {
                changed.push((name.clone(), [old, new]));
            }
        }
        changed
    }

    /// Returns the inodes whose records or metadata change.
    pub fn changed_inodes(&self) -> BTreeSet<u64> {
        let records = self.inodes.iter().filter(|(_, slot)| slot.is_changed());
        let values = self.metadata.iter().filter(|(_, slot)| slot.is_changed());
        let records = records.map(|(ino, _)| *ino);
        records.chain(values.map(|((ino, _), _)| *ino)).collect()
    }

    /// Returns the states of an inode, if this transaction has read or created it.
    pub fn inode_states(&self, ino: u64) -> Option<[Option<&InodeRecord>; 2]> {
        let slot = self.inodes.get(&ino)?;
        let old = slot.base.as_ref().map(|(record, _)| record);
        Some([old, slot.now.as_ref()])
    }

    /// Returns the metadata values of an inode that change, by key.
    pub fn changed_metadata(&self, ino: u64) -> Vec<(String, [Option<Bytes>; 2])> {
        let range = (ino, String::new())..(ino + 1, String::new());
        let mut changed = Vec::new();
        for ((_, key), slot) in self.metadata.range(range) {
            if slot.is_changed() {
                let old = slot.base.as_ref().map(|(value, _)| value.clone());
                changed.push((key.clone(), [old, slot.now.clone()]));
            }
        }
        changed
    }
}
