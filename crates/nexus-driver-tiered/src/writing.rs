//! Storing and deleting.
//!
//! Contents of a key are numbered in the order in which they replace each other, and the start goes by
//! these numbers. So one change of a key follows the other, and each has what it needs at hand.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use nexus_kernel::{ByteStream, Durability, ObjectKey, PutMode, PutOptions, PutOutcome, Result};
use tokio::sync::oneshot;

use crate::backlog::Stored;
use crate::config::Acknowledge;
use crate::driver::Core;
use crate::ending::ToItsEnd;
use crate::error::{falls_behind, not_uploaded, superseded};
use crate::nearby::unnamed;

/// More of a body is not held in memory.
const GATHERED_BYTES_MAX: usize = 8 << 20;

const RELAXED: PutOptions = PutOptions {
    mode: PutMode::Overwrite,
    durability: Durability::Relaxed,
};

type Told = Option<oneshot::Receiver<()>>;

impl Core {
    pub(crate) async fn store(
        self: &Arc<Self>,
        key: &ObjectKey,
        body: ByteStream,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        self.check_writable().await?;
        if options.mode == PutMode::IfAbsent {
            // Spares the body, and sees a delete that is on its way as done.
            drop(self.backlog.turn(key).await);
            if self.find(key).await?.is_some() {
                return self.taken(key, options).await;
            }
        }
        if !self.backlog.has_room(&self.config).await {
            return Err(falls_behind(self.config.patience));
        }
        let body = self.gather(body).await?;
        let turn = self.backlog.turn(key).await;
        let (core, name) = (Arc::clone(self), key.clone());
        // Once begun it goes on, though its caller may not, and the next change of the key waits for it.
        let placed = ToItsEnd::new(async move {
            let _turn = turn;
            core.place(&name, body, options).await
        });
        let (outcome, told) = placed.await?;
        if outcome == PutOutcome::AlreadyExists {
            return self.taken(key, options).await;
        }
        self.uploaded(told).await?;
        Ok(outcome)
    }

    /// A body that nobody waits for any more.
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
                // What is open outlives this.
                self.near.delete(&name).await?;
                return Ok(body);
            }
        }
        Ok(stream::iter(pieces).boxed())
    }

    /// For who has the turn of the key.
    async fn place(
        &self,
        key: &ObjectKey,
        body: ByteStream,
        options: PutOptions,
    ) -> Result<(PutOutcome, Told)> {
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
        // What waits may be durable nearby, as all is that a start has found, and then goes only for
        // something that is, too.
        let durable_near = waiting.is_some() || durable && !far;
        let stored = self.put_nearby(key, stored, body, durable_near).await?;
        self.backlog.add(key, stored);
        self.nearby.forget(key);
        for earlier in [place.map(|place| place.stored()), waiting] {
            self.remove_nearby(key, earlier).await;
        }
        let told = (durable && far).then(|| self.backlog.ask(key)).flatten();
        Ok((PutOutcome::Stored { size: stored.size }, told))
    }

    /// Stores a content nearby, for who has the turn of its key.
    pub(crate) async fn put_nearby(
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
            Ok(PutOutcome::AlreadyExists) => unreachable!("it was to be replaced"),
            Err(error) => {
                // Some of these are there all the same.
                self.remove_nearby(key, Some(stored)).await;
                Err(error)
            }
        }
    }

    /// The answer to a put that found its key taken.
    async fn taken(&self, key: &ObjectKey, options: PutOptions) -> Result<PutOutcome> {
        if options.durability == Durability::Sync && self.backlog.find(key).is_some() {
            if self.needs_upload(key) {
                self.uploaded(self.backlog.ask(key)).await?;
            } else {
                self.near.sync().await?;
            }
        }
        Ok(PutOutcome::AlreadyExists)
    }

    /// Waits until the far store has what somebody asked for.
    pub(crate) async fn uploaded(
        &self,
        asked: impl IntoIterator<Item = oneshot::Receiver<()>>,
    ) -> Result<()> {
        let patience = self.config.patience;
        let all = futures::future::join_all(asked);
        let mut is_superseded = self.tenure.is_superseded.subscribe();
        let all = tokio::select! {
            biased;
            all = self.backlog.progress.timeout(patience, all) => all,
            _ = is_superseded.wait_for(|is| *is) => return Err(superseded().outcome_unknown()),
        };
        let all = all.ok_or_else(|| not_uploaded(patience))?;
        if all.iter().any(Result::is_err) {
            // It was deleted, and what it had replaced may not come back.
            self.index.sync().await?;
        }
        Ok(())
    }

    pub(crate) async fn delete(self: &Arc<Self>, key: &ObjectKey) -> Result<bool> {
        self.check_writable().await?;
        if !self.tenure.protected.is_empty()
            && let Some(place) = self.index.find(key).await?
            && self.is_protected(place.pack)
        {
            return Ok(false);
        }
        let turn = self.backlog.turn_to_delete(key).await;
        let (core, key) = (Arc::clone(self), key.clone());
        let removal = ToItsEnd::new(async move {
            let _turn = turn;
            core.remove(&key).await
        });
        removal.await
    }

    /// For who has the turn to delete the key.
    async fn remove(&self, key: &ObjectKey) -> Result<bool> {
        self.nearby.forget(key);
        let place = self.index.remove(key).await?;
        let waiting = self.backlog.find(key);
        if waiting.is_some() {
            // Else a crash could bring back what came before the one that waits.
            self.index.sync_removals().await?;
        }
        self.backlog.remove(key);
        for stored in [place.map(|place| place.stored()), waiting] {
            self.remove_nearby(key, stored).await;
        }
        Ok(place.is_some() || waiting.is_some())
    }

    /// Removes a content nearby that must not be found there by a later start. If that fails,
    /// [`sync`](Self::sync) has to do it.
    pub(crate) async fn remove_nearby(&self, key: &ObjectKey, stored: Option<Stored>) {
        let Some(name) = stored.map(|stored| stored.name(key)) else {
            return;
        };
        match self.near.delete(&name).await {
            Ok(_) => self.removals.note(),
            Err(failure) => {
                tracing::warn!(%failure, "a blob that is of no use stays nearby for now");
                self.leftovers.lock().push(name);
            }
        }
    }

    /// Makes everything durable that was done before.
    pub(crate) async fn sync(&self) -> Result<()> {
        let waiting = match self.config.acknowledge {
            Acknowledge::Far => self.backlog.ask_all(),
            Acknowledge::Near => self.backlog.ask_nameless(),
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
