//! Erases the content of an inode's current state without keeping it in the history.

use std::collections::{BTreeMap, BTreeSet};

use nexus_kernel::{Guard, Op, Result, Revision};

use super::Tx;
use crate::keys;
use crate::quota::Load;
use crate::records::InodeRecord;

#[derive(Default)]
pub(super) struct Erased {
    /// The inodes whose content is erased from every state.
    pub inodes: BTreeSet<u64>,
    /// The usage that the erasure removes from the quotas, by inode.
    pub loads: BTreeMap<u64, Load>,
}

#[nexus_macros::declare_send]
impl Tx<'_> {
    /// Empties an inode as if it had been empty since its last change. Returns the previous state
    /// if it has a row. The caller must also erase the inode's history and decrement the reference
    /// counts of the contents.
    pub async fn erase(&mut self, ino: u64) -> Result<Option<(InodeRecord, Revision)>> {
        let algorithm = self.tree().content.algorithm();
        self.load_inode(ino).await?;
        let slot = self.inodes.get_mut(&ino).expect("just loaded");
        self.erased.inodes.insert(ino);
        let Some((base, since)) = &mut slot.base else {
            return Ok(None);
        };
        let before = base.clone();
        *base = before.emptied(algorithm);
        slot.now = slot.now.as_ref().map(|now| now.emptied(algorithm));
        if slot.row.is_some() {
            *self.erased.loads.entry(ino).or_default() +=
                Load::of(Some(&before)) - Load::of(Some(base));
            return Ok(Some((before, *since)));
        }
        if !slot.is_changed() {
            // A fork inherits the origin's history and needs no row, but a follower invalidates its
            // cache by the row keys in a commit.
            self.guards.push(Guard::Absent(keys::inode(ino)));
            self.ops.push(Op::Delete(keys::inode(ino)));
        }
        Ok(None)
    }
}
