//! [`Following`], which gives a follower read-only access to its local stores of a zone.

use std::sync::Arc;

use nexus_kernel::{Error, Metastore, ObjectStore, Result};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::config::CONFIRM_WITHIN;
use crate::replica::Replica;
use crate::state::View;

mod metastore;
mod objects;

/// A follower's read-only replica of a zone, which changes only as the leader's entries are
/// applied. Reads may be stale. A read that follows [`confirm`](Self::confirm) returns what the
/// leader would return.
///
/// It ends when its [observer](nexus_kernel::CommitObserver) cannot follow a commit, when a
/// snapshot replaces its rows, or when another `Following` is created for the same zone.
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

    /// Returns whether this `Following` has ended.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.view.ended.is_cancelled()
    }

    /// Waits until this `Following` has ended.
    pub async fn ended(&self) {
        self.view.ended.cancelled().await;
    }

    /// Waits until the stores have every change that was acknowledged before the call. Concurrent
    /// callers share one read-index request to the leader.
    ///
    /// # Errors
    ///
    /// `Unavailable` if this `Following` has ended, if this member is the leader or knows of no
    /// leader, or after half a second.
    pub async fn confirm(&self) -> Result<()> {
        self.lasting(true)?;
        let (reply, answer) = oneshot::channel();
        self.replica.tell(|group| group.confirm_as_follower(reply));
        self.lasting(matches!(timeout(CONFIRM_WITHIN, answer).await, Ok(Ok(()))))
    }

    /// Waits until the stores have every change that was acknowledged before `then`. No message is
    /// sent if a read-index request that began after `then` has already completed.
    ///
    /// # Errors
    ///
    /// The errors of [`confirm`](Self::confirm).
    pub async fn confirm_since(&self, then: Instant) -> Result<()> {
        match self.replica.confirmed.is_after(then) {
            true => self.lasting(true),
            false => self.confirm().await,
        }
    }

    /// Returns the read-only metastore. It serves every read locally, whatever freshness is
    /// requested.
    #[must_use]
    pub fn metastore(&self) -> Arc<dyn Metastore> {
        Arc::new(metastore::Followed(Arc::clone(&self.view)))
    }

    /// Returns the read-only object store. An uncached read fetches the leader's copy of a blob,
    /// for when the local copy is missing or damaged.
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
    Error::unavailable("this node is lagging behind the leader; retry the request")
}

fn read_only() -> Error {
    Error::unsupported("a follower is read-only; send changes to the leader")
}
