//! Puts, deletes and flushes of the tiered store.
//!
//! The contents of a key are numbered in the order in which they replace each other, and recovery
//! depends on these numbers. Changes to one key are therefore serialised by a lock, and a put
//! receives its whole body before it takes the lock.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use nexus_kernel::{ByteStream, Durability, ObjectKey, PutMode, PutOptions, PutOutcome, Result};
use nexus_store_api::RunToCompletion;
use tokio::sync::oneshot;

use crate::backlog::Stored;
use crate::config::Acknowledge;
use crate::driver::Core;
use crate::error::{backlog_full, not_uploaded, superseded};
use crate::local_cache::unnamed;

/// The largest body that is buffered in memory. A larger body is spooled to the local cache.
const GATHERED_BYTES_MAX: usize = 8 << 20;

const RELAXED: PutOptions = PutOptions {
    mode: PutMode::Overwrite,
    durability: Durability::Relaxed,
};

type UploadWaiter = Option<oneshot::Receiver<()>>;

impl Core {
    pub(crate) async fn store(
        self: &Arc<Self>,
        key: &ObjectKey,
        body: ByteStream,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        self.check_writable().await?;
        if options.mode == PutMode::IfAbsent {
            // This check avoids reading the body. Taking the lock first waits for any pending
            // delete.
            drop(self.backlog.lock_key(key).await);
            if self.find(key).await?.is_some() {
                return self.taken(key, options).await;
            }
        }
        if !self.backlog.has_room(&self.config).await {
            return Err(backlog_full(self.config.patience));
        }
        let body = self.gather(body).await?;
        let key_lock = self.backlog.lock_key(key).await;
        let (core, name) = (Arc::clone(self), key.clone());
        // Once started, the put completes even if its caller is cancelled. The key's next change
        // waits for it.
        let placed = RunToCompletion::new(async move {
            let _key_lock = key_lock;
            core.place(&name, body, options).await
        });
        let (outcome, told) = placed.await?;
        if outcome == PutOutcome::AlreadyExists {
            return self.taken(key, options).await;
        }
        self.uploaded(told).await?;
        Ok(outcome)
    }

    /// Receives a whole body, and returns a stream that no longer depends on the sender.
    async fn gather(&self, mut body: ByteStream) -> Result<ByteStream> {
        let (mut pieces, mut size) = (Vec::new(), 0);
        while let Some(piece) = body.try_next().await? {
            size += piece.len();
            pieces.push(Ok(piece));
            if size > GATHERED_BYTES_MAX {
                let name = unnamed(self.next_number());
                let whole = stream::iter(pieces).chain(body).boxed();
                self.near.put(&name, whole, RELAXED).await?;
                let body = self.near.get(&name, None).await?.body;
                // The open stream stays readable after the blob is deleted.
                self.near.delete(&name).await?;
                return Ok(body);
            }
        }
        Ok(stream::iter(pieces).boxed())
    }

    /// Stores a new content of a key. The caller must hold the key's lock.
    async fn place(
        &self,
        key: &ObjectKey,
        body: ByteStream,
        options: PutOptions,
    ) -> Result<(PutOutcome, UploadWaiter)> {
        let (waiting, place) = (self.backlog.find(key), self.index.find(key).await?);
        if options.mode == PutMode::IfAbsent && (waiting.is_some() || place.is_some()) {
            return Ok((PutOutcome::AlreadyExists, None));
        }
        let durable = options.durability == Durability::Sync;
        let far = self.needs_upload(key);
        let stored = Stored {
            number: self.next_number(),
            size: 0,
            modified: self.clock.now(),
        };
        // A content in the backlog may be durable locally, as every recovered content is. It may
        // then be replaced only by a content that is also durable.
        let durable_near = waiting.is_some() || durable && !far;
        let stored = self.put_local(key, stored, body, durable_near).await?;
        self.backlog.add(key, stored);
        self.local_cache.forget(key);
        for earlier in [place.map(|place| place.stored()), waiting] {
            self.remove_local(key, earlier).await;
        }
        let told = (durable && far)
            .then(|| self.backlog.request_upload(key))
            .flatten();
        Ok((PutOutcome::Stored { size: stored.size }, told))
    }

    /// Writes a content to the local cache. The caller must hold the key's lock.
    pub(crate) async fn put_local(
        &self,
        key: &ObjectKey,
        stored: Stored,
        body: ByteStream,
        durable: bool,
    ) -> Result<Stored> {
        let options = PutOptions {
            durability: match durable {
                true => Durability::Sync,
                false => Durability::Relaxed,
            },
            ..RELAXED
        };
        match self.near.put(&stored.name(key), body, options).await {
            Ok(PutOutcome::Stored { size }) => Ok(Stored { size, ..stored }),
            Ok(PutOutcome::AlreadyExists) => unreachable!("the put overwrites"),
            Err(error) => {
                // A failed put may still have stored the content.
                self.remove_local(key, Some(stored)).await;
                Err(error)
            }
        }
    }

    /// Returns the outcome of a put whose key already exists. A durable put first waits until the
    /// existing blob is durable.
    async fn taken(&self, key: &ObjectKey, options: PutOptions) -> Result<PutOutcome> {
        if options.durability == Durability::Sync && self.backlog.find(key).is_some() {
            if self.needs_upload(key) {
                self.uploaded(self.backlog.request_upload(key)).await?;
            } else {
                self.near.sync().await?;
            }
        }
        Ok(PutOutcome::AlreadyExists)
    }

    /// Waits until the requested uploads have reached the remote store.
    pub(crate) async fn uploaded(
        &self,
        asked: impl IntoIterator<Item = oneshot::Receiver<()>>,
    ) -> Result<()> {
        let patience = self.config.patience;
        let all = futures::future::join_all(asked);
        let mut is_superseded = self.owner_state.is_superseded.subscribe();
        let all = tokio::select! {
            biased;
            all = self.backlog.progress.timeout(patience, all) => all,
            _ = is_superseded.wait_for(|is| *is) => return Err(superseded().outcome_unknown()),
        };
        let all = all.ok_or_else(|| not_uploaded(patience))?;
        if all.iter().any(Result::is_err) {
            // A blob was deleted instead. Flush the index, so that a crash cannot restore its
            // earlier content.
            self.index.sync().await?;
        }
        Ok(())
    }

    pub(crate) async fn delete(self: &Arc<Self>, key: &ObjectKey) -> Result<bool> {
        self.check_writable().await?;
        if !self.owner_state.protected.is_empty()
            && let Some(place) = self.index.find(key).await?
            && self.is_protected(place.pack)
        {
            return Ok(false);
        }
        let key_lock = self.backlog.lock_key_for_delete(key).await;
        let (core, key) = (Arc::clone(self), key.clone());
        let removal = RunToCompletion::new(async move {
            let _key_lock = key_lock;
            core.remove(&key).await
        });
        removal.await
    }

    /// Removes a key. The caller must hold the key's lock for deletion.
    async fn remove(&self, key: &ObjectKey) -> Result<bool> {
        self.local_cache.forget(key);
        let place = self.index.remove(key).await?;
        let waiting = self.backlog.find(key);
        if waiting.is_some() {
            // Otherwise a crash could restore the content that preceded the one in the backlog.
            self.index.sync_removals().await?;
        }
        self.backlog.remove(key);
        for stored in [place.map(|place| place.stored()), waiting] {
            self.remove_local(key, stored).await;
        }
        Ok(place.is_some() || waiting.is_some())
    }

    /// Removes from the local cache a content that must not be recovered after a restart. If that
    /// fails, [`sync`](Self::sync) retries it.
    pub(crate) async fn remove_local(&self, key: &ObjectKey, stored: Option<Stored>) {
        let Some(name) = stored.map(|stored| stored.name(key)) else {
            return;
        };
        match self.near.delete(&name).await {
            Ok(_) => self.removals.note(),
            Err(failure) => {
                tracing::warn!(%failure, "could not remove an obsolete blob from the local cache; the next flush \
                     will retry");
                self.leftovers.lock().push(name);
            }
        }
    }

    /// Makes all earlier changes durable.
    pub(crate) async fn sync(&self) -> Result<()> {
        let waiting = match self.config.acknowledge {
            Acknowledge::Far => self.backlog.request_all_uploads(),
            Acknowledge::Near => self.backlog.request_nameless_uploads(),
        };
        self.uploaded(waiting).await?;
        loop {
            let Some(name) = self.leftovers.lock().last().cloned() else {
                break;
            };
            self.near.delete(&name).await?;
            self.leftovers.lock().retain(|left| *left != name);
        }
        self.near.sync().await?;
        self.index.sync().await
    }
}
