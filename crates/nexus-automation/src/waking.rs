//! Lets a mounted zone close while automation follows it. The follower closes a quiet feed, and the
//! mounted zone wakes it at the next change, and whenever that zone is opened.
//!
//! ```text
//! followers/ZONE  a zone that may be waiting to be woken
//! ```

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use nexus_fs::{At, FeedQuery, LogQuery, ProgressEdits, Session, Zone};
use nexus_kernel::{Durability, Result, Revision};
use nexus_service_api::Context;
use nexus_service_api::helpers::Backoff;
use parking_lot::Mutex;
use tokio::sync::broadcast;
use tokio::task::JoinSet;

const FOLLOWERS: &str = "followers/";
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// A reader that falls behind by more calls than this wakes up in any case.
const CALLS_MAX: usize = 32;

/// Wakes the automation of the named zone, and returns whether any of it was asleep.
pub(crate) type Wake = dyn Fn(String) -> BoxFuture<'static, Result<bool>> + Send + Sync;

#[derive(nexus_macros::SendSync)]
pub(crate) struct Waking {
    zone: Zone,
    wake: Box<Wake>,
    /// The followers for which a task awaits the next change.
    promised: tokio::sync::Mutex<HashSet<String>>,
    /// `None` after closing.
    tasks: Mutex<Option<JoinSet<()>>>,
    /// The names of the mounted zones that wake this one.
    pub calls: broadcast::Sender<String>,
}

impl Waking {
    pub(crate) fn start(zone: Zone, wake: Box<Wake>) -> Arc<Self> {
        let waking = Arc::new(Self {
            zone,
            wake,
            promised: tokio::sync::Mutex::default(),
            tasks: Mutex::new(Some(JoinSet::new())),
            calls: broadcast::Sender::new(CALLS_MAX),
        });
        waking.spawn(Arc::clone(&waking).wake_all().boxed());
        waking
    }

    pub(crate) async fn close(&self) {
        let tasks = self.tasks.lock().take();
        tasks.unwrap_or_default().shutdown().await;
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        if let Some(tasks) = &mut *self.tasks.lock() {
            while tasks.try_join_next().is_some() {}
            tasks.spawn(task);
        }
    }

    fn files(&self) -> Session {
        self.zone.session(Context::system())
    }

    /// Returns the revision after which a change wakes the follower.
    pub(crate) async fn promise(self: &Arc<Self>, follower: String) -> Result<Revision> {
        let mut promised = self.promised.lock().await;
        let (journal, entry) = (self.zone.journal(), format!("{FOLLOWERS}{follower}"));
        if journal.get(&entry).await?.is_none() {
            let mut edits = ProgressEdits::default();
            edits.put(&entry, Bytes::from_static(b"true"));
            journal.commit(edits, Durability::Sync).await?;
        }
        let (this, revision) = (Arc::clone(self), self.files().revision().await?);
        if promised.insert(follower.clone()) {
            self.spawn(Box::pin(async move {
                // After an error, too, the follower has to look for itself.
                drop(this.next_change(revision).await);
                this.promised.lock().await.remove(&follower);
                this.wake_one(follower).await;
            }));
        }
        Ok(revision)
    }

    /// Passes over the commits that log nothing, such as those of housekeeping.
    async fn next_change(&self, mut after: Revision) -> Result<()> {
        let files = self.files();
        loop {
            let query = LogQuery {
                since: Some(At::Revision(after)),
                limit: 1,
                ..LogQuery::default()
            };
            after = files.wait_for_commit(after).await?;
            let page = files.log(query).await?;
            if !page.records.is_empty() || page.next.is_some() {
                return Ok(());
            }
        }
    }

    async fn wake_all(self: Arc<Self>) {
        loop {
            if let Ok(followers) = self.zone.journal().all(FOLLOWERS).await {
                for (follower, _) in followers {
                    self.spawn(Arc::clone(&self).wake_one(follower).boxed());
                }
                return;
            }
            tokio::time::sleep(PAUSE_MAX).await;
        }
    }

    async fn wake_one(self: Arc<Self>, follower: String) {
        let _keeps_zone_open = self.files().feed(FeedQuery::default()).await;
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        loop {
            match (self.wake)(follower.clone()).await {
                Ok(true) => return,
                Ok(false) => break,
                Err(error) => tracing::debug!(%error, follower, "cannot wake a zone; retrying"),
            }
            tokio::time::sleep(backoff.failed()).await;
        }
        let promised = self.promised.lock().await;
        if !promised.contains(&follower) {
            let mut edits = ProgressEdits::default();
            edits.remove(&format!("{FOLLOWERS}{follower}"));
            // An entry that stays costs one more call.
            drop(self.zone.journal().commit(edits, Durability::Relaxed).await);
        }
    }
}
