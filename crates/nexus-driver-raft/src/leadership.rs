//! [`Leadership`], which gives the leader of a zone its replicated stores for one term.

use std::sync::Arc;

use nexus_kernel::{Error, Metastore, ObjectStore, Result};
use prost::Message;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::error::{not_leading, stopped};
use crate::group::{Proof, Proposal, Term};
use crate::replica::{Replica, UNAPPLIED_BYTES_MAX};
use crate::state::Outcome;
use crate::wire::Command;
use crate::wire::command::What;

mod metastore;
mod objects;

/// One term in which this member leads a zone. No other member changes the stores during the term,
/// so the layers above may cache anything in memory, as on a single node. After the term has ended,
/// the stores return `Unavailable`.
///
/// A change is acknowledged when a quorum has it on disk, even if relaxed durability was requested.
/// Its outcome is unknown only if the term has ended.
/// In async mode, most changes are acknowledged once they are on the leader's disk.
#[derive(Clone)]
pub struct Leadership {
    pub(crate) replica: Replica,
    pub(crate) term: Term,
}

#[nexus_macros::compile_once]
impl Leadership {
    /// Returns the Raft term.
    #[doc(hidden)]
    #[must_use]
    pub fn number(&self) -> u64 {
        self.term.number
    }

    /// Waits until this member learns that it is no longer the leader.
    pub async fn ended(&self) {
        self.term.ended.cancelled().await;
    }

    /// Verifies with a quorum that no other member had become the leader before the call.
    /// Concurrent callers share one round of messages.
    ///
    /// # Errors
    ///
    /// `Unavailable` if the term has ended. Without a quorum, the root zone's term ends within a
    /// second.
    pub async fn confirm(&self) -> Result<()> {
        self.prove(Proof::Quorum).await
    }

    /// Verifies that no other member had become the leader before `then`. No message is sent if a
    /// confirmation or a change that began after `then` has already completed.
    ///
    /// # Errors
    ///
    /// The errors of [`confirm`](Self::confirm).
    pub async fn confirm_since(&self, then: Instant) -> Result<()> {
        self.prove_since(then, Proof::Quorum).await
    }

    /// Works like [`confirm_since`](Self::confirm_since), but the root zone also sends no message
    /// for 300 ms after its last confirmation (a leader lease). The result can be wrong if this
    /// member's clock stops during the lease, as in a suspended virtual machine, or if another
    /// member's clock runs 50% faster.
    ///
    /// # Errors
    ///
    /// The errors of [`confirm`](Self::confirm).
    pub async fn confirm_by_lease(&self, then: Instant) -> Result<()> {
        self.prove_since(then, Proof::Lease).await
    }

    /// Waits until the stores have every entry that this member knows to be committed. It is for
    /// callers that [confirm](Self::confirm_since) leadership afterwards.
    ///
    /// # Errors
    ///
    /// `Unavailable` if the term has ended.
    pub async fn catch_up(&self) -> Result<()> {
        match self.replica.confirmed.is_applied() {
            true => self.lasting(Ok(())),
            false => self.prove(Proof::Later).await,
        }
    }

    async fn prove_since(&self, then: Instant, proof: Proof) -> Result<()> {
        match self.replica.confirmed.is_after(then) {
            true => self.lasting(Ok(())),
            false if self.has_async_lease() => self.catch_up().await,
            false => self.prove(proof).await,
        }
    }

    fn has_async_lease(&self) -> bool {
        self.replica.confirmed.has_async_lease(self.term.number)
    }

    /// Returns whether a rewind could undo an entry, and the zone could afford to lose it.
    fn may_be_early(&self, what: &What) -> bool {
        // The rows of drivers begin with 0xFF. Those of a shared bucket permit deletions there.
        let needs_quorum =
            |key: &[u8]| key.starts_with(&[0xFF]) || self.replica.stores.needs_quorum(key);
        match what {
            What::Transaction(txn) => !txn.operations.iter().any(|it| needs_quorum(&it.key)),
            What::PutBlob(put) => put.if_absent,
            What::DeleteBlob(_) | What::Check(_) => false,
        }
    }

    async fn prove(&self, proof: Proof) -> Result<()> {
        let (term, (reply, answer)) = (self.term.number, oneshot::channel());
        self.replica
            .tell(move |group| group.confirm(term, proof, reply));
        answer.await.map_err(|_| not_leading())
    }

    /// Returns the replicated metastore. It [confirms](Self::confirm) leadership for each
    /// linearizable read, and does not support restores.
    #[must_use]
    pub fn metastore(&self) -> Arc<dyn Metastore> {
        Arc::new(metastore::Replicated::new(self.clone(), true))
    }

    /// Returns the replicated metastore without confirmation of reads. It is for callers that
    /// confirm once before all the reads of a request.
    #[must_use]
    pub fn metastore_unconfirmed(&self) -> Arc<dyn Metastore> {
        Arc::new(metastore::Replicated::new(self.clone(), false))
    }

    /// Returns the replicated object store. Reads are local, and reflect every change acknowledged
    /// in this term.
    #[must_use]
    pub fn objects(&self) -> Arc<dyn ObjectStore> {
        Arc::new(objects::Replicated::new(self.clone(), false))
    }

    /// Returns the replicated object store, but a put is acknowledged only when every voter except
    /// the witnesses has it.
    #[must_use]
    pub fn objects_on_all(&self) -> Arc<dyn ObjectStore> {
        Arc::new(objects::Replicated::new(self.clone(), true))
    }

    /// Returns `read` if the term has not ended, which proves that the read took place within the
    /// term.
    fn lasting<T>(&self, read: Result<T>) -> Result<T> {
        if self.term.ended.is_cancelled() {
            Err(not_leading())
        } else {
            read
        }
    }

    fn check_room(&self) -> Result<()> {
        if self.replica.stores.has_room() {
            return Ok(());
        }
        Err(Error::limit(
            "the leader's disk is nearly full, and the remaining space is reserved for \
             deletions; remove files, prune their history, then run gc",
        ))
    }

    /// Proposes an entry and waits for its outcome. Once the entry has its share of the memory
    /// budget, dropping this future does not cancel the proposal.
    pub(crate) async fn propose(&self, what: What) -> Result<Outcome> {
        let is_early = self.has_async_lease() && self.may_be_early(&what);
        let is_transaction = matches!(what, What::Transaction(_));
        let command = Command { what: Some(what) }.encode_to_vec();
        let bytes = u32::try_from(command.len())
            .unwrap_or(u32::MAX)
            .min(UNAPPLIED_BYTES_MAX);
        let room = Arc::clone(&self.replica.room)
            .acquire_many_owned(bytes)
            .await;
        let (term, (reply, answer)) = (self.term.number, oneshot::channel());
        let proposal = Proposal {
            reply,
            is_early,
            is_transaction,
            _room: self.lasting(room.map_err(|_| stopped()))?,
        };
        let proposed = Instant::now();
        self.replica
            .tell(move |group| group.propose(term, command.into(), proposal));
        match answer.await {
            Ok(Ok(Outcome::Refused(error)) | Err(error)) => Err(error),
            // The lease may have ended while the entry was being stored.
            Ok(Ok(outcome)) if is_early => match self.has_async_lease() {
                true => Ok(outcome),
                false => self
                    .confirm()
                    .await
                    .map(|()| outcome)
                    .map_err(Error::outcome_unknown),
            },
            Ok(Ok(outcome)) => {
                self.replica.confirmed.note(proposed);
                Ok(outcome)
            }
            Err(_) => {
                let message = "this node lost leadership before the change was confirmed; check whether \
                     the change was applied";
                Err(Error::unavailable(message).outcome_unknown())
            }
        }
    }
}
