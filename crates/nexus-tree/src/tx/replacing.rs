//! Files that take the place of others. Most programs save by writing a new file and renaming it over
//! the old one: to who goes by names, that is the old file's next version.

use nexus_kernel::Result;

use super::Tx;
use crate::records::Replaced;

#[nexus_macros::declare_send]
impl Tx<'_> {
    /// Lets a file go on the history of another whose name it gets, as its next version. It takes over
    /// the custom metadata too, if it has none.
    pub async fn take_place(&mut self, ino: u64, of: u64) -> Result<()> {
        self.inode(of).await?;
        if let Some(replaced) = self.as_replaced(of) {
            self.inode_mut(ino).await?.follow(replaced);
        }
        self.take_metadata(ino, of).await
    }

    /// A file as one to follow, which must have been read; none if it has been nothing before this
    /// transaction.
    fn as_replaced(&self, ino: u64) -> Option<Replaced> {
        let slot = self.inodes.get(&ino)?;
        let now = slot.now.as_ref()?;
        match &slot.base {
            // What takes a place only to lose it leaves no version there.
            Some((was, since)) if was.follows == now.follows => {
                Some(Replaced::new(ino, was, *since))
            }
            _ => now.follows,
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
