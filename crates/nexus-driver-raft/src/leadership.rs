//! The stores of a zone, for the node that leads it.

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

/// One term of this node as the leader. While it lasts nobody else changes the stores, so what stands on them may keep
/// anything in memory, as on a single node. Once it has ended, all of them answer `Unavailable`.
///
/// A change is acknowledged when a quorum has it on its disks, however relaxed it was asked for. Its outcome is unknown
/// only if the term has ended.
#[derive(Clone)]
pub struct Leadership {
    pub(crate) replica: Replica,
    pub(crate) term: Term,
}

#[nexus_macros::compile_once]
impl Leadership {
    /// Waits until the node knows that it leads no longer.
    pub async fn ended(&self) {
        self.term.ended.cancelled().await;
    }

    /// Makes sure that no other node had taken over when this was called. All who ask at a time share one round of
    /// messages.
    ///
    /// # Errors
    ///
    /// `Unavailable` when the term has ended, which it does within a second without a quorum.
    pub async fn confirm(&self) -> Result<()> {
        self.prove(Proof::Quorum).await
    }

    /// The same as of an earlier moment. It takes no message if a round or a change that began after it has come through.
    ///
    /// # Errors
    ///
    /// As [`confirm`](Self::confirm).
    pub async fn confirm_since(&self, then: Instant) -> Result<()> {
        self.prove_since(then, Proof::Quorum).await
    }

    /// The same, and in the root zone without a message for 300 ms after that. This is wrong if the clock of this node stands still
    /// meanwhile, as in a virtual machine that is suspended, or that of another runs half as fast again.
    ///
    /// # Errors
    ///
    /// As [`confirm`](Self::confirm).
    pub async fn confirm_by_lease(&self, then: Instant) -> Result<()> {
        self.prove_since(then, Proof::Lease).await
    }

    /// Waits until the stores have all that this node knows to be committed, for who [confirms](Self::confirm_since) afterwards.
    ///
    /// # Errors
    ///
    /// `Unavailable` when the term has ended.
    pub async fn catch_up(&self) -> Result<()> {
        self.prove(Proof::Later).await
    }

    async fn prove_since(&self, then: Instant, proof: Proof) -> Result<()> {
        match self.replica.confirmed.is_after(then) {
            true => self.lasting(Ok(())),
            false => self.prove(proof).await,
        }
    }

    async fn prove(&self, proof: Proof) -> Result<()> {
        let (term, (reply, answer)) = (self.term.number, oneshot::channel());
        self.replica
            .tell(move |group| group.confirm(term, proof, reply));
        answer.await.map_err(|_| not_leading())
    }

    /// Each linearizable read of it is [confirmed](Self::confirm). It refuses to be restored into.
    #[must_use]
    pub fn metastore(&self) -> Arc<dyn Metastore> {
        Arc::new(metastore::Replicated::new(self.clone(), true))
    }

    /// The same without that, for who confirms once before all reads of a request.
    #[must_use]
    pub fn metastore_unconfirmed(&self) -> Arc<dyn Metastore> {
        Arc::new(metastore::Replicated::new(self.clone(), false))
    }

    /// Reads of it are this node's, as of the last change that was acknowledged in this term.
    #[must_use]
    pub fn objects(&self) -> Arc<dyn ObjectStore> {
        Arc::new(objects::Replicated::new(self.clone(), false))
    }

    /// The same, but a put is acknowledged only when all nodes that vote and are no witnesses have it.
    #[must_use]
    pub fn objects_on_all(&self) -> Arc<dyn ObjectStore> {
        Arc::new(objects::Replicated::new(self.clone(), true))
    }

    /// What was read before this was of the term.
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
            "the leader's disk is nearly full, and the rest is kept for what makes room; remove files, let their history go, then run gc",
        ))
    }

    /// Once it has found room, the entry is on its way whatever becomes of this future.
    pub(crate) async fn propose(&self, what: What) -> Result<Outcome> {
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
            _room: self.lasting(room.map_err(|_| stopped()))?,
        };
        let proposed = Instant::now();
        self.replica
            .tell(move |group| group.propose(term, command.into(), proposal));
        match answer.await {
            Ok(Ok(Outcome::Refused(error)) | Err(error)) => Err(error),
            Ok(Ok(outcome)) => {
                self.replica.confirmed.note(proposed);
                Ok(outcome)
            }
            Err(_) => {
                let message = "this node ceased to lead its cluster before the change was confirmed; look whether it was made";
                Err(Error::unavailable(message).outcome_unknown())
            }
        }
    }
}
