//! The background task that uploads the backlog to the remote store in packs.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use nexus_kernel::{
    ByteStream, Durability, Error, Kind, ObjectKey, PutMode, PutOptions, PutOutcome, Result,
};
use nexus_service_api::helpers::Backoff;
use parking_lot::Mutex;

use crate::backlog::Stored;
use crate::driver::Core;
use crate::index::PackState;
use crate::pack::{self, PackId, Packed};

/// Uploads packs until the store is closed.
pub(crate) async fn run(core: Arc<Core>) {
    // Blobs accumulate while no upload slot is free. No slot is held while there is nothing to
    // upload, because closing the store waits for all slots before it closes the semaphore.
    while core.uploads.acquire().await.is_ok() {
        let blobs = core.backlog.next(&core.config).await;
        let Ok(slot) = Arc::clone(&core.uploads).acquire_owned().await else {
            return;
        };
        let core = Arc::clone(&core);
        tokio::spawn(async move {
            core.upload(&blobs).await;
            drop(slot);
        });
    }
}

impl Core {
    /// Uploads blobs, retrying until it succeeds or the store closes. The blobs have been
    /// acknowledged, or a caller is waiting for them.
    async fn upload(self: &Arc<Self>, blobs: &[(ObjectKey, Stored)]) {
        let mut backoff = Backoff::new(self.config.pause, self.config.pause * 30);
        // Only the first attempt extends the writers' timeout, because repeated failures are not
        // progress.
        let mut first = Some(self.backlog.progress.clone());
        while !self.uploads.is_closed() {
            let progress = first.take().unwrap_or_default();
            let outcome = progress.watch(self.upload_once(blobs)).await;
            self.counters.note_attempt(&outcome);
            let Err(failure) = outcome else {
                return;
            };
            let blobs = blobs.len();
            tracing::warn!(%failure, blobs, "an upload to the bucket failed; the blobs stay in the local cache and will \
                 be retried");
            tokio::time::sleep(backoff.failed()).await;
        }
    }

    async fn upload_once(self: &Arc<Self>, blobs: &[(ObjectKey, Stored)]) -> Result<()> {
        let waiting = blobs
            .iter()
            .filter(|(key, stored)| self.backlog.still_waits(key, stored.number));
        let waiting: Vec<_> = waiting.cloned().collect();
        if waiting.is_empty() {
            return Ok(());
        }
        self.check_writable().await?;
        let pack = PackId(self.next_number());
        self.announce(pack).await?;
        let packed = Arc::default();
        let body = self.body(waiting, Arc::clone(&packed));
        let options = PutOptions {
            mode: PutMode::IfAbsent,
            durability: Durability::Sync,
        };
        let upload = async {
            let outcome = self.far.put(&pack.key(), body, options).await?;
            // If another node took over before the pack arrived, that node would delete the pack.
            self.check_owner().await.map(|()| outcome)
        };
        match upload.await {
            Ok(PutOutcome::Stored { size }) => self.counters.uploaded(size),
            Ok(PutOutcome::AlreadyExists) => {
                return Err(Error::conflict(
                    "another node is storing packs at this bucket prefix; give each node \
                     its own prefix",
                )
                .with("pack", pack.key()));
            }
            Err(error) => {
                self.index.set_pack(pack, PackState::Abandoned, 0).await?;
                return Err(error);
            }
        }
        let packed = std::mem::take(&mut *packed.lock());
        self.index_pack(pack, &packed).await;
        Ok(())
    }

    /// Streams the bytes of a pack. Omits blobs that have since been replaced, and blobs that the
    /// local cache has lost.
    fn body(&self, blobs: Vec<(ObjectKey, Stored)>, packed: Arc<Mutex<Vec<Packed>>>) -> ByteStream {
        let near = Arc::clone(&self.near);
        let body = async_stream::try_stream! {
            let mut offset = 0;
            for (key, stored) in blobs {
                let mut blob = match near.get(&stored.name(&key), None).await {
                    Err(error) if error.kind() == Kind::NotFound => continue,
                    Err(failure) if failure.kind() == Kind::Corrupt => {
                        tracing::error!(%failure, %key, "cannot upload a blob that is damaged in the local cache");
                        continue;
                    }
                    opened => opened?,
                };
                packed.lock().push(Packed {
                    key: key.to_string(),
                    number: stored.number,
                    offset,
                    size: stored.size,
                    modified: stored.modified.0,
                });
                offset += stored.size;
                while let Some(piece) = blob.body.try_next().await? {
                    yield piece;
                }
            }
            let table = pack::table(&packed.lock());
            yield table;
        };
        let body: futures::stream::BoxStream<'static, Result<Bytes>> = body.boxed();
        body
    }

    /// Adds an uploaded pack to the index and removes its blobs from the backlog. Blobs that were
    /// replaced or deleted meanwhile count as unused. Retries until the index is durable, because
    /// recovery discards a pack that the index does not have.
    async fn index_pack(self: &Arc<Self>, pack: PackId, packed: &[Packed]) {
        let keyed = packed
            .iter()
            .filter_map(|blob| Some((blob.key().ok()?, blob.stored())));
        let keyed: Vec<_> = keyed.collect();
        while !self.uploads.is_closed() {
            // Serialise index updates, because two packs may hold different contents of the same
            // key.
            let guard = self.indexing.lock().await;
            let indexing = self.backlog.begin_indexing(&keyed);
            let numbers = indexing.blobs.iter().map(|(_, stored)| stored.number);
            let numbers: HashSet<_> = numbers.collect();
            let used = packed.iter().filter(|blob| numbers.contains(&blob.number));
            let used: Vec<_> = used.collect();
            let noted = async {
                self.index.add_pack(pack, packed, &used).await?;
                self.index.sync().await
            };
            let Err(failure) = noted.await else {
                for (key, stored) in self.backlog.mark_indexed(&indexing.blobs) {
                    self.add_to_cache(key, stored);
                }
                return;
            };
            drop((indexing, guard));
            tracing::warn!(%failure, pack = %pack.key(), "could not add a pack to the index; retrying");
            tokio::time::sleep(self.config.pause).await;
        }
    }
}
