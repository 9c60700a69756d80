//! Continues a file's history when another file replaces it. Most programs save by writing a new
//! file and renaming it over the old one, and users regard the result as the old file's next
//! version.

use nexus_kernel::Result;

use super::Tx;
use crate::records::{MoveRecord, Replaced};

#[nexus_macros::declare_send]
impl Tx<'_> {
    /// Makes `ino` the next version of the file `of`, whose name it takes. If `ino` has no custom
    /// metadata, it also takes over that file's metadata.
    pub async fn take_place(&mut self, ino: u64, of: u64) -> Result<()> {
        self.inode(of).await?;
        if let Some(replaced) = self.as_replaced(of) {
            self.inode_mut(ino).await?.follow(replaced);
        }
        self.take_metadata(ino, of).await
    }

    /// Describes a file as a predecessor. The file must have been read. Returns `None` if it has no
    /// history before this transaction.
    pub(crate) fn as_replaced(&self, ino: u64) -> Option<Replaced> {
        let slot = self.inodes.get(&ino)?;
        let now = slot.now.as_ref()?;
        match &slot.base {
            // A file that takes a name and loses it again in the same transaction leaves no version
            // there.
            Some((was, since)) if was.follows == now.follows => {
                Some(Replaced::new(ino, was, *since))
            }
            _ => now.follows,
        }
    }

    /// Records in the last state of a removed inode that its file continues in another zone.
    pub(crate) fn note_departure(&mut self, record: Box<MoveRecord>) {
        if let Some(slot) = self.inodes.get_mut(&record.of)
            && let Some(last) = slot.now.as_mut().or(slot.base.as_mut().map(|it| &mut it.0))
        {
            last.moved_to = Some(record);
        }
    }

    async fn take_metadata(&mut self, ino: u64, of: u64) -> Result<()> {
        let keys = self.metadata_keys(of).await?.clone();
        if keys.is_empty() || !self.metadata_keys(ino).await?.is_empty() {
            return Ok(());
        }
        for key in keys {
            let value = self.metadata(of, &key).await?.cloned();
            self.set_metadata(ino, &key, value).await?;
        }
        Ok(())
    }
}
