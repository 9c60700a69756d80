//! The stores of a zone, for the node that leads it.

use std::sync::Arc;

use nexus_kernel::{Error, Metastore, ObjectStore, Result};
use prost::Message;
use tokio::sync::oneshot;

use crate::error::{not_leading, stopped};
use crate::group::{Proposal, Term};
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
        let (term, (reply, answer)) = (self.term.number, oneshot::channel());
        self.replica.tell(move |group| group.confirm(term, reply));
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
        Arc::new(objects::Replicated::new(self.clone()))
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
        self.replica
            .tell(move |group| group.propose(term, command.into(), proposal));
        match answer.await {
            Ok(Ok(Outcome::Refused(error)) | Err(error)) => Err(error),
            Ok(Ok(outcome)) => Ok(outcome),
            Err(_) => {
                let message = "this node ceased to lead its cluster before the change was confirmed; look whether it was made";
                Err(Error::unavailable(message).outcome_unknown())
            }
        }
    }
}
