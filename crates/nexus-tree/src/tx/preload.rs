//! Bulk reads that bypass the caches, for changes that work on rows instead of paths.

use bytes::Bytes;
use nexus_kernel::{Freshness, Result, Revision, Value};

use super::{Slot, Tx};
use crate::forks::is_forked;
use crate::keys;
use crate::records::{self, DentryRecord, InodeRecord};

#[nexus_macros::declare_send]
impl Tx<'_> {
    pub fn has_read_inode(&self, ino: u64) -> bool {
        self.inodes.contains_key(&ino)
    }

    pub fn has_read_name(&self, name: &(u64, String)) -> bool {
        self.dentries.contains_key(name)
    }

    /// Reads inodes and names. The commit is guarded by the state in which each was found.
    pub async fn preload(
        &mut self,
        inos: impl IntoIterator<Item = u64>,
        names: impl IntoIterator<Item = (u64, String)>,
    ) -> Result<()> {
        let inos = inos
            .into_iter()
            .filter(|ino| !self.inodes.contains_key(ino));
        let by_rows = self.view.overlay.is_none();
        let one_by_one = |ino: u64| is_forked(ino) || !by_rows;
        let (forked, inos): (Vec<u64>, Vec<u64>) = inos.partition(|ino| one_by_one(*ino));
        for ino in forked {
            // The inode may exist without a row.
            let found = self.view.inode(ino).await?;
            let base = found.map(|inode| (inode.record.clone(), inode.revision));
            let slot = self.inode_slot(ino, base).await?;
            self.inodes.insert(ino, slot);
        }
        let keys: Vec<Bytes> = inos.iter().map(|ino| keys::inode(*ino)).collect();
        for (ino, found) in inos.into_iter().zip(self.get_many(&keys).await?) {
            let base = found.map(decoded::<InodeRecord>).transpose()?;
            self.inodes.insert(ino, Slot::read(base));
        }
        let names = names.into_iter();
        let names = names.filter(|name| !self.dentries.contains_key(name));
        let (forked, names): (Vec<_>, Vec<_>) = names.partition(|(parent, _)| one_by_one(*parent));
        for (parent, name) in forked {
            self.name(parent, &name).await?;
        }
        let keys = names
            .iter()
            .map(|(parent, name)| keys::dentry(*parent, name));
        let keys: Vec<Bytes> = keys.collect();
        for (name, found) in names.into_iter().zip(self.get_many(&keys).await?) {
            let base = found.map(decoded::<DentryRecord>).transpose()?;
            self.dentries.insert(name, Slot::read(base));
        }
        Ok(())
    }

    /// Returns the stored values of any number of keys, in order.
    pub async fn get_many(&self, keys: &[Bytes]) -> Result<Vec<Option<Value>>> {
        let metastore = &self.tree().metastore;
        let mut values = Vec::with_capacity(keys.len());
        for keys in keys.chunks(metastore.limits().txn_items_max) {
            values.extend(metastore.get_many(keys, Freshness::Linearizable).await?);
        }
        Ok(values)
    }

    /// Returns the stored state of a preloaded inode.
    pub fn stored_inode(&self, ino: u64) -> Option<&(InodeRecord, Revision)> {
        self.inodes.get(&ino)?.base.as_ref()
    }

    /// Returns the stored state of a preloaded name.
    pub fn stored_name(&self, name: &(u64, String)) -> Option<&(DentryRecord, Revision)> {
        self.dentries.get(name)?.base.as_ref()
    }
}

fn decoded<M: prost::Message + Default>(value: Value) -> Result<(M, Revision)> {
    Ok((records::decode(value.bytes)?, value.revision))
}
