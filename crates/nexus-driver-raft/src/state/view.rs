//! `View`, through which a follower reads its rows while the state machine applies entries to them.

use std::sync::{Arc, OnceLock};

use nexus_kernel::{Commit, CommitObserver, Metastore, MetastoreSnapshot, Op, Result, Txn};
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use super::State;
use crate::async_rows::SKIPPED;
use crate::wire::Failovers;

pub(crate) struct View {
    pub(crate) rows: Arc<dyn Metastore>,
    /// Cancelled before `rows` is changed by anything that the observer has not followed.
    pub(crate) ended: CancellationToken,
    /// A snapshot of the rows when the view ended, which reads in progress continue on. It is unset
    /// if the store could not take a snapshot.
    pub(crate) last: OnceLock<Arc<dyn MetastoreSnapshot>>,
    /// The lock is held during each commit, so that a new observer misses none.
    pub(crate) observer: Mutex<Option<Arc<dyn CommitObserver>>>,
}

impl Drop for State {
    /// Ends the view, because a stopped replica may be erased or replaced.
    fn drop(&mut self) {
        if let Some(view) = self.view.upgrade() {
            view.ended.cancel();
        }
    }
}

impl State {
    /// Creates a view and ends the previous one.
    pub(crate) async fn view(&mut self) -> Arc<View> {
        self.end_view().await;
        let view = Arc::new(View {
            rows: self.rows(),
            ended: CancellationToken::new(),
            last: OnceLock::new(),
            observer: Mutex::default(),
        });
        self.view = Arc::downgrade(&view);
        // No reader may see a revision that a failover is skipping.
        let failovers = Failovers::read(&*self.rows).await;
        if failovers.is_ok_and(|it| it.skips(self.revision())) {
            self.end_view().await;
        }
        view
    }

    pub(super) async fn end_view(&mut self) {
        if let Some(view) = std::mem::take(&mut self.view).upgrade() {
            if let Ok(last) = self.rows.snapshot().await {
                view.last.get_or_init(|| last);
            }
            view.ended.cancel();
        }
    }

    pub(super) async fn commit_in_view(&mut self, txn: Txn) -> Result<Commit> {
        if txn
            .ops
            .iter()
            .any(|op| matches!(op, Op::Put(key, _) if key[..] == *SKIPPED))
        {
            self.end_view().await;
        }
        let Some(view) = self.view.upgrade() else {
            return self.rows.commit(txn).await;
        };
        let observer = view.observer.lock().await;
        let after = observer.as_ref().map(|observer| observer.before(&txn.ops));
        if let Some(None) = after {
            self.end_view().await;
        }
        let commit = self.rows.commit(txn).await;
        if let Some(after) = after.flatten() {
            after(match commit {
                Ok(Commit::Applied(revision)) => Some(revision),
                _ => None,
            });
        }
        commit
    }
}
