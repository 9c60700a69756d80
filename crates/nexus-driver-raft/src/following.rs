//! The stores of a zone, for a node that reads them while another leads.

use std::sync::Arc;

use nexus_kernel::{Error, Metastore, ObjectStore, Result};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::config::CONFIRM_WITHIN;
use crate::replica::Replica;
use crate::state::View;

mod metastore;
mod objects;

/// This node's replica, which takes no changes but the leader's. Reads of its stores are as new as the node is; who
/// [confirms](Self::confirm) first gets what the leader would answer.
///
/// It ends when its [observer](nexus_kernel::CommitObserver) cannot follow, when a snapshot takes the place of its rows, and
/// with the next one of the same zone.
#[derive(Clone)]
pub struct Following {
    replica: Replica,
    view: Arc<View>,
}

#[nexus_macros::compile_once]
impl Following {
    pub(crate) async fn of(replica: Replica) -> Result<Self> {
        let (reply, answer) = oneshot::channel();
        replica.tell(|group| group.view(reply));
        let view = timeout(CONFIRM_WITHIN, answer)
            .await
            .ok()
            .and_then(Result::ok)
            .ok_or_else(behind)?;
        Ok(Self { replica, view })
    }

    /// Waits until it has.
    pub async fn ended(&self) {
        self.view.ended.cancelled().await;
    }

    /// Waits until the stores have all that was acknowledged when this was called. All who ask at a time share one question to
    /// the leader.
    ///
    /// # Errors
    ///
    /// `Unavailable` if it has ended, if this node leads or knows of no leader, and after half a second.
    pub async fn confirm(&self) -> Result<()> {
        self.lasting(true)?;
        let (reply, answer) = oneshot::channel();
        self.replica.tell(|group| group.confirm_as_follower(reply));
        self.lasting(matches!(timeout(CONFIRM_WITHIN, answer).await, Ok(Ok(()))))
    }

    /// The same as of an earlier moment. It takes no message if a question that was asked after it has been answered.
    ///
    /// # Errors
    ///
    /// As [`confirm`](Self::confirm).
    pub async fn confirm_since(&self, then: Instant) -> Result<()> {
        match self.replica.confirmed.is_after(then) {
            true => self.lasting(true),
            false => self.confirm().await,
        }
    }

    /// It takes each read for a local one.
    #[must_use]
    pub fn metastore(&self) -> Arc<dyn Metastore> {
        Arc::new(metastore::Followed(Arc::clone(&self.view)))
    }

    /// A blob that is missing or damaged can be had from the leader, uncached.
    #[must_use]
    pub fn objects(&self) -> Arc<dyn ObjectStore> {
        Arc::new(objects::Followed {
            own: self.replica.stores.objects(),
            replica: self.replica.clone(),
        })
    }

    fn lasting(&self, is_confirmed: bool) -> Result<()> {
        (is_confirmed && !self.view.ended.is_cancelled())
            .then_some(())
            .ok_or_else(behind)
    }
}

fn behind() -> Error {
    Error::unavailable("this node is behind its leader; ask again")
}

fn read_only() -> Error {
    Error::unsupported("a follower changes nothing; ask the leader")
}
