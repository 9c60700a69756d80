//! The sweeper, a background task that deletes unused packs and repacks the remaining blobs of
//! mostly unused packs.

use std::sync::Arc;

use nexus_kernel::Result;

use crate::backlog::Stored;
use crate::driver::Core;
use crate::error::damaged;
use crate::index::{PackRow, PackState};

pub(crate) async fn run(core: Arc<Core>) {
    loop {
        tokio::time::sleep(core.config.sweep_every).await;
        if let Err(failure) = core.sweep().await {
            tracing::warn!(%failure, "could not sweep unused packs; the next sweep will retry");
        }
    }
}

impl Core {
    pub(crate) async fn sweep(&self) -> Result<()> {
        let mut dead = Vec::new();
        for (pack, used) in self.index.bytes_in_use().await? {
            match pack.state {
                _ if self.is_protected(pack.id) => {}
                PackState::Unreadable => {}
                PackState::Whole if used > 0 => {
                    if used < pack.bytes / 2 {
                        self.repack(&pack).await?;
                    }
                }
                PackState::Whole | PackState::Abandoned => dead.push(pack.id),
            }
        }
        if dead.is_empty() {
            return Ok(());
        }
        // A crash must not restore index rows that refer to the deleted packs.
        self.index.sync().await?;
        for pack in dead {
            self.check_owner().await?;
            self.far.delete(&pack.key()).await?;
            self.index.forget_pack(pack).await?;
        }
        Ok(())
    }

    /// Queues the blobs of a pack that are still in use for upload in a new pack.
    pub(crate) async fn repack(&self, pack: &PackRow) -> Result<()> {
        let size = self.far.head(&pack.id.key()).await?.size;
        for blob in self.read_table(pack.id, size).await? {
            let key = blob.key()?;
            let _key_lock = self.backlog.lock_key(&key).await;
            let place = self.index.find(&key).await?;
            let Some(place) = place.filter(|place| place.pack == pack.id) else {
                continue;
            };
            if self.backlog.find(&key).is_some() {
                continue;
            }
            let range = place.offset..place.offset + place.size;
            let body = self.far.get(&pack.id.key(), Some(range)).await?.body;
            let copy = Stored {
                number: self.next_number(),
                ..place.stored()
            };
            let copy = self.put_local(&key, copy, body, false).await?;
            if copy.size != place.size {
                self.remove_local(&key, Some(copy)).await;
                return Err(damaged("the pack is truncated").with("pack", pack.id.key()));
            }
            self.backlog.add(&key, copy);
            self.local_cache.forget(&key);
            self.remove_local(&key, Some(place.stored())).await;
        }
        Ok(())
    }
}
