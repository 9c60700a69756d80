//! What a request has to pass on a member of a cluster, whose memory of a zone may be behind.

use std::time::Duration;

use async_trait::async_trait;
use nexus_api::STALE_MAX;
use nexus_kernel::Result;
use tokio::time::Instant;

/// Asked about each request, by a node whose memory of the zone holds only as long as the other nodes agree.
#[async_trait]
pub trait Gate: Send + Sync + 'static {
    /// Whether a request that has arrived by now may be answered.
    async fn pass(&self) -> Result<()>;

    /// The same of one that had arrived by then.
    async fn pass_since(&self, _then: Instant) -> Result<()> {
        self.pass().await
    }

    /// Whether a change may be tried whose answer will have to [pass](Self::pass_since).
    async fn pass_for_now(&self) -> Result<()> {
        self.pass().await
    }
}

/// How one request passes.
#[derive(Clone, Copy)]
pub struct Passage {
    /// Its answer has to know of all that was acknowledged before this.
    since: Instant,
    /// A change is asked about when it is done, which after a commit takes no message.
    is_change: bool,
}

impl Passage {
    /// The answer must know of everything that was acknowledged before now.
    pub fn now() -> Self {
        Self {
            since: Instant::now(),
            is_change: false,
        }
    }

    /// For a request that does nothing but commit.
    pub fn of_change() -> Self {
        Self {
            is_change: true,
            ..Self::now()
        }
    }

    /// For a read that may be out of date by this much.
    pub fn behind_by(age: Duration) -> Self {
        let now = Instant::now();
        Self {
            since: now.checked_sub(age.min(STALE_MAX)).unwrap_or(now),
            is_change: false,
        }
    }

    /// For the gate of a zone in which the request commits nothing.
    pub fn through(self) -> Self {
        Self {
            is_change: false,
            ..self
        }
    }

    /// Waits until the request may be started.
    pub async fn enter(self, gate: &dyn Gate) -> Result<()> {
        match self.is_change {
            true => gate.pass_for_now().await,
            false => gate.pass_since(self.since).await,
        }
    }

    /// Whether the answer that has been made may be sent. A change is checked only now.
    pub async fn may_leave(self, gate: &dyn Gate) -> bool {
        !self.is_change || gate.pass_since(self.since).await.is_ok()
    }
}
