//! Finds out whether the node still has the relaxed changes that it has acknowledged. A crash can
//! lose them, and a later sync would succeed without them.
//!
//! The volume's locker exists only in the node's memory. If it is still valid after a sync, the
//! node has not restarted, and the changes are durable. Otherwise the operation log shows which of
//! their commits have survived, because a revision is never reused.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use nexus_client::{At, Client, Inodes, LogQuery, RelaxedChanges};
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_types::Ino;
use parking_lot::{Mutex, MutexGuard};

use crate::locks::Locks;
use crate::losses::Losses;
use crate::retry::with_retries;

/// How long after a change the volume syncs by itself.
const SYNC_AFTER: Duration = Duration::from_secs(30);
/// The most changes that are remembered one by one. The volume syncs at half that number.
const CHANGES_MAX: usize = 1 << 17;
const LOG_PAGE: u32 = 1000;

/// The changes of a volume that are not known to be durable.
#[derive(nexus_macros::SendSync)]
pub(crate) struct Unsynced {
    client: Client,
    /// `None` if the node is too old to have lockers.
    locks: Option<Arc<Locks>>,
    patience: Duration,
    state: Mutex<State>,
    losses: Mutex<Losses>,
    /// Held while changes are checked, so that no other sync returns before a loss is known.
    checking: tokio::sync::Mutex<()>,
    this: Weak<Self>,
}

#[derive(Default)]
struct State {
    changes: VecDeque<Change>,
    /// The number of the newest change.
    newest: u64,
    /// The commits up to this one need no check. A flush that changes nothing names such a commit.
    checked: Revision,
    /// The newest revision that the volume has heard of.
    reached: Revision,
    is_sync_planned: bool,
}

#[derive(Clone, Copy)]
struct Change {
    number: u64,
    ino: Ino,
    /// If this is `None`, the change counts as lost once its locker has ended.
    revision: Option<Revision>,
    /// The volume's locker when the change was acknowledged.
    locker: Option<u64>,
}

impl Unsynced {
    /// `began` is a revision before the volume's first change.
    pub(crate) fn new(
        client: Client,
        locks: Option<Arc<Locks>>,
        patience: Duration,
        began: Revision,
    ) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            client,
            locks,
            patience,
            state: Mutex::new(State {
                checked: began,
                ..State::default()
            }),
            losses: Mutex::default(),
            checking: tokio::sync::Mutex::default(),
            this: Weak::clone(this),
        })
    }

    /// Returns a client whose relaxed changes are noted here.
    pub(crate) fn watching(self: &Arc<Self>, inodes: Inodes) -> Inodes {
        inodes.telling(Arc::<Self>::clone(self))
    }

    /// Returns a revision that is at least that of every removal and rename which has returned.
    pub(crate) fn newest_revision(&self) -> Revision {
        self.state.lock().reached
    }

    pub(crate) fn losses(&self) -> MutexGuard<'_, Losses> {
        self.losses.lock()
    }

    /// Makes all changes that the node has durable.
    pub(crate) async fn sync(&self) -> Result<()> {
        with_retries(self.patience, |_| self.client.sync())
            .await
            .map(drop)
    }

    /// Syncs, and reports the losses that concern a directory.
    pub(crate) async fn sync_directory(&self) -> Result<()> {
        let synced = self.check_after(Box::pin(self.sync())).await;
        self.losses().report_to_directory().and(synced)
    }

    /// Awaits a call that syncs, and [reports](Losses::report_to_file) the losses that concern a file.
    pub(crate) async fn sync_file(
        &self,
        ino: Ino,
        seen: &Mutex<u64>,
        sync: BoxFuture<'_, Result<()>>,
    ) -> Result<()> {
        let synced = self.check_after(sync).await;
        let reported = self.losses().report_to_file(ino, &mut seen.lock());
        reported.and(synced)
    }

    /// Awaits a call that syncs, and then finds out which earlier changes are lost. In the other
    /// order, a crash between the two would go unnoticed.
    async fn check_after(&self, sync: BoxFuture<'_, Result<()>>) -> Result<()> {
        let end = self.state.lock().newest;
        sync.await?;
        let _checking = self.checking.lock().await;
        let is_due = |change: &Change| change.number <= end;
        let changes = {
            let state = self.state.lock();
            Vec::from_iter(state.changes.iter().copied().take_while(is_due))
        };
        let lost = Box::pin(self.lost_among(&changes)).await?;
        if !lost.is_empty() {
            let error = Error::unavailable(
                "the node crashed before it was durable; check the files and write them again",
            );
            tracing::error!(
                changes = lost.len(),
                "the node has lost changes that programs were already told of, and fsync reports that"
            );
            self.losses().add(error, lost.iter().copied());
        }
        let mut state = self.state.lock();
        state.changes.retain(|change| !is_due(change));
        if lost.is_empty() {
            let revisions = changes.iter().filter_map(|change| change.revision);
            state.checked = revisions.fold(state.checked, Revision::max);
        }
        Ok(())
    }

    /// Returns the inodes of the changes that the node may not have.
    async fn lost_among(&self, changes: &[Change]) -> Result<Vec<Ino>> {
        let Some(locks) = self.locks.as_ref().filter(|_| !changes.is_empty()) else {
            return Ok(Vec::new());
        };
        let valid = Some(with_retries(self.patience, |_| locks.keep_alive()).await?);
        let mut doubtful = changes.to_vec();
        doubtful.retain(|change| change.locker != valid);
        let revisions = doubtful.iter().filter_map(|it| it.revision).collect();
        let logged = self.logged_among(revisions).await?;
        doubtful.retain(|change| change.revision.is_none_or(|it| !logged.contains(&it)));
        Ok(doubtful.iter().map(|change| change.ino).collect())
    }

    /// Returns the revisions that the operation log shows.
    async fn logged_among(&self, mut sought: BTreeSet<Revision>) -> Result<BTreeSet<Revision>> {
        let mut logged = BTreeSet::new();
        while let Some(first) = sought.first().copied() {
            let query = LogQuery {
                since: Some(At::revision(Revision(first.0 - 1))),
                limit: LOG_PAGE,
                ..LogQuery::default()
            };
            let read = |_| self.client.log(query.clone());
            let page = match with_retries(self.patience, read).await {
                Ok(page) => page,
                Err(error) if error.kind() == Kind::Unavailable => return Err(error),
                Err(error) => {
                    tracing::warn!(%error, "cannot read the log, so recent changes count as lost");
                    break;
                }
            };
            let revisions = page.records.iter().map(|record| record.revision);
            logged.extend(revisions.filter(|it| sought.contains(it)));
            let last = page
                .records
                .last()
                .map_or(first, |it| it.revision.max(first));
            sought.retain(|it| page.next.is_some() && *it > last);
        }
        Ok(logged)
    }

    /// Syncs once in the background. After a failure, the changes wait for the next sync.
    fn sync_in(&self, delay: Duration) {
        let this = Weak::clone(&self.this);
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            let Some(this) = this.upgrade() else { return };
            {
                let mut state = this.state.lock();
                state.is_sync_planned = false;
                if state.changes.is_empty() {
                    return;
                }
            }
            if let Err(error) = this.check_after(Box::pin(this.sync())).await {
                tracing::debug!(%error, "cannot make the recent changes durable yet");
            }
        });
    }
}

impl RelaxedChanges for Unsynced {
    fn acknowledged(&self, ino: u64, revision: Option<Revision>) {
        let locker = self.locks.as_ref().and_then(|locks| locks.current());
        let mut guard = self.state.lock();
        let state = &mut *guard;
        if revision.is_some_and(|it| it <= state.checked) {
            return;
        }
        state.newest += 1;
        state.changes.push_back(Change {
            number: state.newest,
            ino: Ino(ino),
            revision,
            locker,
        });
        if state.changes.len() > CHANGES_MAX
            && let Some(oldest) = state.changes.pop_front()
            && let Some(next) = state.changes.front_mut()
        {
            // The next change stands for both, under the locker that ends first.
            (next.locker, next.revision) = (oldest.locker, None);
        }
        if state.changes.len() == CHANGES_MAX / 2 {
            self.sync_in(Duration::ZERO);
        } else if !std::mem::replace(&mut state.is_sync_planned, true) {
            self.sync_in(SYNC_AFTER);
        }
    }

    fn reached(&self, revision: Revision) {
        let mut state = self.state.lock();
        state.reached = state.reached.max(revision);
    }
}

impl fmt::Debug for Unsynced {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Unsynced").finish_non_exhaustive()
    }
}
