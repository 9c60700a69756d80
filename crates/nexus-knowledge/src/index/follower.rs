//! The background tasks that apply a zone's changes to the catalog and purge unused search data,
//! and the throttle that makes indexing yield to writers.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use nexus_fs::NameChange;
use nexus_kernel::{Result, Revision};
use tokio::time::{Instant, sleep};

use super::Index;
use super::catalog::Edit;

/// Changes are collected for this long and then applied as a batch, unless a query is waiting.
const TICK: Duration = Duration::from_millis(20);
/// Writers count as busy at this many commits per tick.
const BUSY: u64 = 20;
/// While writers are busy, the indexer pauses `REST` times as long as it has worked, up to
/// `REST_MAX`.
const REST: u32 = 40;
const REST_MAX: Duration = Duration::from_secs(10);
const AFTER_FAILURE: Duration = Duration::from_secs(1);
const SWEEP_EVERY: Duration = Duration::from_secs(24 * 60 * 60);

pub(super) async fn follow(index: Arc<Index>) {
    let mut reached = None;
    loop {
        match step(&index, reached).await {
            Ok(revision) => reached = Some(revision),
            Err(error) => {
                tracing::warn!(%error, "cannot update the search index");
                index
                    .progress
                    .send_modify(|progress| progress.problem = Some(crate::why(&error)));
                sleep(AFTER_FAILURE).await;
            }
        }
    }
}

async fn step(index: &Index, after: Option<Revision>) -> Result<Revision> {
    if let Some(after) = after {
        index.files.changed(after).await?;
        index.yield_to_writers(REST_MAX).await;
    }
    let mut names = index.files.names_since(after).await?;
    let (revision, mut edits, mut lack) = (names.revision, Vec::new(), None);
    while let Some(change) = names.changes.try_next().await? {
        match change {
            NameChange::Gone(path, with_all_below) => edits.push(Edit::Gone(path, with_all_below)),
            NameChange::Directory(path, ino) if !index.skips(&path) => {
                edits.push(Edit::Directory(path, ino));
            }
            NameChange::File(path, named) if !index.skips(&path) => {
                match index.file(&index.dependencies.room, &path, revision, named) {
                    Ok(file) => edits.push(Edit::File(path, file)),
                    Err(full) => lack = Some(crate::why(&full)),
                }
            }
            _ => {}
        }
    }
    let mut catalog = index.catalog.write().await;
    let gone: Vec<_> = edits
        .into_iter()
        .filter_map(|edit| catalog.apply(edit))
        .collect();
    (catalog.revision, catalog.lack) = (revision, lack.or(catalog.lack.take()));
    catalog.erase_again();
    drop((catalog, gone));
    index
        .progress
        .send_modify(|progress| (progress.revision, progress.problem) = (Some(revision), None));
    Ok(revision)
}

/// Periodically removes stored texts and vectors that no longer belong to any file.
pub(super) async fn sweep(index: Arc<Index>) {
    while index.progress.borrow().revision.is_none() {
        sleep(AFTER_FAILURE).await;
    }
    loop {
        if let Err(error) = index.sweep_store().await {
            tracing::warn!(%error, "cannot purge unused texts and vectors from the search cache");
        }
        sleep(SWEEP_EVERY).await;
    }
}

impl Index {
    /// Removes stored texts and vectors that no indexed content uses. The catalog must be complete.
    pub(super) async fn sweep_store(&self) -> Result<()> {
        let used: HashSet<_> = self
            .contents
            .lock()
            .iter()
            .filter(|(_, content)| content.strong_count() > 0)
            .map(|((etag, _), _)| *etag)
            .collect();
        self.texts.sweep(move |etag| used.contains(&etag)).await
    }

    pub(super) fn skips(&self, path: &str) -> bool {
        path.split('/').any(|name| {
            self.dependencies
                .skipped
                .iter()
                .any(|skipped| skipped == name)
        })
    }

    /// Pauses for one tick, and then for as long as writers are busy, up to `most`. Returns at once
    /// if a query is waiting.
    async fn yield_to_writers(&self, most: Duration) {
        let until = Instant::now() + most;
        let mut before = self.newest().await;
        while self.progress.receiver_count() == 0 && Instant::now() < until {
            tokio::select! {
                () = sleep(TICK) => {}
                () = self.hurry.notified() => continue,
            }
            let now = self.newest().await;
            if now.saturating_sub(std::mem::replace(&mut before, now)) < BUSY {
                return;
            }
        }
    }

    /// Runs `work`, and then pauses if writers were busy in the meantime.
    pub(super) async fn paced<T>(&self, work: impl Future<Output = T>) -> T {
        let (began, before) = (Instant::now(), self.newest().await);
        let done = work.await;
        self.progress.send_modify(|_| {});
        let (took, commits) = (began.elapsed(), self.newest().await.saturating_sub(before));
        if commits > 1 && commits as f64 >= BUSY as f64 * took.div_duration_f64(TICK) {
            self.yield_to_writers((took * REST).min(REST_MAX)).await;
        }
        done
    }

    async fn newest(&self) -> u64 {
        self.files.revision().await.unwrap_or_default().0
    }
}
