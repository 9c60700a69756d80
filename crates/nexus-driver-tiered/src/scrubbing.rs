//! Scrubbing, which removes deleted blobs from the remote store immediately. The sweeper, in
//! contrast, waits until more than half of a pack is unused.

use std::collections::HashSet;

use nexus_kernel::Result;

use crate::driver::Core;
use crate::error::not_uploaded;
use crate::index::PackState;

impl Core {
    pub(crate) async fn scrub(&self) -> Result<Vec<String>> {
        self.sync().await?;
        self.finish_uploads().await?;
        let mut stale = self.index.bytes_in_use().await?;
        // Only these packs may hold deleted blobs.
        stale.retain(|(pack, used)| pack.state != PackState::Whole || *used < pack.bytes);
        for (pack, _) in stale.iter().filter(|(_, used)| *used > 0) {
            self.repack(pack).await?;
            // Upload after each pack, so that the copies of its blobs fit on the local disk.
            self.uploaded(self.backlog.request_all_uploads()).await?;
        }
        self.sweep().await?;
        let stale: HashSet<_> = stale.iter().map(|(pack, _)| pack.id).collect();
        let packs = self.index.packs().await?;
        let left = packs.iter().filter(|pack| stale.contains(&pack.id)).count();
        let mut remains = [self.near.scrub().await?, self.far.scrub().await?].concat();
        if left > 0 {
            remains.push(format!(
                "{left} of the packs in the bucket may hold deleted contents, and could not be removed yet"
            ));
        }
        if self.owner_state.protected_bytes > 0 {
            remains.push(
                "contents stored before this node restored or took over its bucket prefix \
                 are protected and remain in the bucket; start the node once with --set \
                 object_keep_adopted=false, then erase again"
                    .into(),
            );
        }
        Ok(remains)
    }

    /// Waits for the uploads in progress, which may have read a blob before it was deleted.
    async fn finish_uploads(&self) -> Result<()> {
        let all = u32::try_from(self.config.uploads_max.max(1)).unwrap_or(u32::MAX);
        let idle = self.uploads.acquire_many(all);
        let idle = self.backlog.progress.timeout(self.config.patience, idle);
        match idle.await {
            Some(Ok(_slots)) => Ok(()),
            _ => Err(not_uploaded(self.config.patience)),
        }
    }
}
