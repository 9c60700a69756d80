//! This zone's part of a transaction across zones, from its preparation until its outcome is known.
//!
//! A prepared part is an assembled transaction whose guards were checked, and which is stored
//! instead of applied. While it is held, commits that could break one of its guards wait, and so do
//! reads of the rows that it writes. A zone prepares one part at a time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nexus_kernel::{Error, Result, Txn};
use parking_lot::Mutex;
use tokio::sync::{OwnedMutexGuard, watch};
use tokio::time::{Instant, timeout_at};

use crate::cache::Changing;
use crate::content::Pinned;

mod holding;
mod part;
pub mod transactions;

pub use part::is_prepared_row;
pub(crate) use part::{PreparedPart, is_transaction_row};

/// How long a part waits for its coordinator. Its zone then asks the deciding zone for the outcome.
pub const PREPARED_FOR: Duration = Duration::from_secs(10);
/// How long a read or a commit waits for a part.
const WAIT_MAX: Duration = Duration::from_secs(15);
/// The same on a follower, which then forwards the request to the leader.
const FOLLOWER_WAIT_MAX: Duration = Duration::from_secs(2);

/// The exclusive right to prepare a part.
pub(crate) type Turn = Arc<OwnedMutexGuard<()>>;

/// The prepared part of a zone, and the requests that wait for it.
#[derive(Default, nexus_macros::SendSync)]
pub struct Prepared {
    /// Only a follower that is being opened can have several entries.
    held: Mutex<Vec<Held>>,
    /// Lets reads and commits skip the lock while nothing is held.
    is_holding: AtomicBool,
    /// False until the zone is served, because opening a zone must not depend on another zone.
    holds_reads: AtomicBool,
    is_follower: AtomicBool,
    /// Each commit in flight has a receiver.
    in_flight: Mutex<watch::Sender<()>>,
    turn: Arc<tokio::sync::Mutex<()>>,
    /// When the held part must be resolved. Only a task that resolves parts has a receiver.
    due: watch::Sender<Option<Instant>>,
}

struct Held {
    part: Arc<PreparedPart>,
    changing: Changing,
    pinned: Pinned,
    /// Closes when the part is released.
    released: watch::Sender<()>,
    _turn: Option<Turn>,
}

#[nexus_macros::declare_send]
impl Prepared {
    /// Returns whether a part is held.
    pub fn is_holding(&self) -> bool {
        self.is_holding.load(Ordering::Acquire)
    }

    pub(crate) fn part(&self) -> Option<Arc<PreparedPart>> {
        self.held.lock().first().map(|it| Arc::clone(&it.part))
    }

    fn blocker(&self, blocks: impl Fn(&PreparedPart) -> bool) -> Option<watch::Receiver<()>> {
        if !self.is_holding() {
            return None;
        }
        let held = self.held.lock();
        let found = held.iter().find(|it| blocks(&it.part));
        found.map(|it| it.released.subscribe())
    }

    async fn wait(&self, mut released: watch::Receiver<()>, since: Instant) -> Result<()> {
        let is_follower = self.is_follower.load(Ordering::Relaxed);
        let deadline = since
            + if is_follower {
                FOLLOWER_WAIT_MAX
            } else {
                WAIT_MAX
            };
        tokio::select! {
            biased;
            waited = timeout_at(deadline, released.changed()) => waited.map(drop).map_err(|_| undecided()),
            // The zone is not being served, so nothing here will release the part.
            () = self.due.closed(), if !is_follower => Err(undecided()),
        }
    }

    /// Waits for the part that is held now, if it `writes` what is to be read. A later part is
    /// decided after the read began, so the read may be ordered before it.
    pub(crate) async fn admit_read(
        &self,
        writes: impl Fn(&PreparedPart) -> bool + Send,
    ) -> Result<()> {
        match self.blocker(writes) {
            Some(released) if self.holds_reads.load(Ordering::Acquire) => {
                Box::pin(self.wait(released, Instant::now())).await
            }
            _ => Ok(()),
        }
    }

    /// Waits until the whole zone may be read.
    pub async fn admit_read_of_all(&self) -> Result<()> {
        self.admit_read(|_| true).await
    }

    /// Waits until a commit cannot break a guard of a part. The result must be kept until the commit
    /// has ended.
    pub(crate) async fn admit_commit(&self, txn: &Txn) -> Result<watch::Receiver<()>> {
        let mut since = None;
        loop {
            let in_flight = self.in_flight.lock().subscribe();
            let Some(released) = self.blocker(|part| part.conflicts_with(txn)) else {
                return Ok(in_flight);
            };
            drop(in_flight);
            Box::pin(self.wait(released, *since.get_or_insert_with(Instant::now))).await?;
        }
    }

    /// Waits for the commits that were admitted before a part was held.
    pub(crate) async fn drain(&self) {
        let earlier = std::mem::take(&mut *self.in_flight.lock());
        earlier.closed().await;
    }

    pub(crate) async fn turn(&self) -> Result<Turn> {
        let turn = timeout_at(
            Instant::now() + WAIT_MAX,
            Arc::clone(&self.turn).lock_owned(),
        );
        turn.await.map(Arc::new).map_err(|_| undecided())
    }
}

fn undecided() -> Error {
    Error::unavailable(
        "an unfinished change across zones holds these files until its deciding zone answers; try \
         again, and see the node's log for the name of that zone",
    )
}
