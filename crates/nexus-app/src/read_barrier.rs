//! The read barrier that a request must pass on a cluster member, whose in-memory state of a zone
//! may be out of date, and the consistency level that the request needs.

use std::time::Duration;

use async_trait::async_trait;
use nexus_api::STALE_MAX;
use nexus_kernel::Result;
use tokio::time::Instant;

/// A check that runs for each request on a node whose in-memory state of the zone is valid only as
/// long as the other members confirm it.
#[async_trait]
pub trait ConsistencyCheck: Send + Sync + 'static {
    /// Waits until a request that has arrived by now may be served.
    async fn pass(&self) -> Result<()>;

    /// Waits until a request that had arrived by the given time may be served.
    async fn pass_since(&self, _then: Instant) -> Result<()> {
        self.pass().await
    }

    /// Waits until a change may be attempted. Its response must still [pass](Self::pass_since) the
    /// barrier before it is sent.
    async fn pass_for_now(&self) -> Result<()> {
        self.pass().await
    }
}

/// The consistency level of one request, which decides how it passes the read barrier.
#[derive(Clone, Copy)]
pub struct ConsistencyLevel {
    /// The response must reflect everything that was acknowledged before this time.
    since: Instant,
    /// A change passes the barrier after it has finished. After a commit, that needs no further
    /// message between members.
    is_change: bool,
}

tokio::task_local! {
    static REQUESTED: ConsistencyLevel;
}

impl ConsistencyLevel {
    /// Runs a request so that this level applies to every zone with replicas at other sites that it
    /// enters, also through a mount.
    #[doc(hidden)]
    pub async fn apply_to<T>(self, request: impl Future<Output = T>) -> T {
        REQUESTED.scope(self.through(), request).await
    }

    /// Returns the level that [applies](Self::apply_to) to the current request.
    pub(crate) fn requested() -> Self {
        REQUESTED
            .try_with(|level| *level)
            .unwrap_or_else(|_| Self::now())
    }

    /// Returns the level at which the response reflects everything that was acknowledged before
    /// now.
    pub fn now() -> Self {
        Self {
            since: Instant::now(),
            is_change: false,
        }
    }

    /// Returns the level for a request that only commits a change.
    pub fn of_change() -> Self {
        Self {
            is_change: true,
            ..Self::now()
        }
    }

    /// Returns the level for a read that may be stale by up to `age`.
    pub fn behind_by(age: Duration) -> Self {
        let now = Instant::now();
        Self {
            since: now.checked_sub(age.min(STALE_MAX)).unwrap_or(now),
            is_change: false,
        }
    }

    /// Returns the level to use at the barrier of a zone in which the request commits nothing.
    pub fn through(self) -> Self {
        Self {
            is_change: false,
            ..self
        }
    }

    /// Waits until the request may start.
    pub async fn enter(self, barrier: &dyn ConsistencyCheck) -> Result<()> {
        match self.is_change {
            true => barrier.pass_for_now().await,
            false => barrier.pass_since(self.since).await,
        }
    }

    /// Returns whether the finished response may be sent. A change is checked only at this point.
    pub async fn may_leave(self, barrier: &dyn ConsistencyCheck) -> bool {
        !self.is_change || barrier.pass_since(self.since).await.is_ok()
    }
}
