//! The in-memory search index of a zone: a [catalog](catalog) of paths, and the terms and vectors
//! of each distinct [content](content).
//!
//! One task [follows](follower) the operation log and updates the catalog. Three [workers](workers)
//! process new contents. They index plain text, parse documents and compute vectors separately, so
//! that slow work does not delay fast work. A query uses a [view](view) of the catalog that
//! contains only the files that its caller may read.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use nexus_documents::Format;
use nexus_fs::{At, Erased, Etag, NamedFile, Session};
use nexus_kernel::{Result, Revision};
use nexus_ranking::Name;
use parking_lot::Mutex;
use tokio::sync::{Notify, RwLock, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::Dependencies;
use crate::budget::MemoryBudget;
use crate::texts::Texts;

mod catalog;
mod content;
mod erasing;
mod follower;
mod view;
mod workers;

#[cfg(test)]
mod tests;

pub(crate) use catalog::File;
pub(crate) use content::{Content, Read, Reading};
pub(crate) use view::{DirectoryView, View, VisibleFile};

use catalog::Catalog;
use workers::WorkQueue;

/// The memory charged for a file in the catalog, in addition to its name and its content.
const FILE_BYTES: usize = 2 * size_of::<File>();

#[derive(nexus_macros::SendSync)]
pub(crate) struct Index {
    /// The zone's files, accessed with system privileges.
    pub files: Session,
    pub dependencies: Dependencies,
    pub texts: Texts,
    catalog: Arc<RwLock<Catalog>>,
    /// The known contents, keyed by hash and by the format that the file name suggests.
    contents: Mutex<HashMap<(Etag, Format), Weak<Content>>>,
    queues: [WorkQueue; 3],
    /// Updated whenever the index makes progress. Only waiting queries hold a receiver.
    progress: watch::Sender<Progress>,
    hurry: Notify,
    /// Notified when a query encounters an expired memory.
    pub has_expired: Notify,
}

#[derive(Default)]
struct Progress {
    /// The catalog's revision, or `None` until the catalog has been built.
    revision: Option<Revision>,
    /// The error that prevents the catalog from advancing, if any.
    problem: Option<String>,
    /// When indexing started.
    began: Option<Instant>,
}

/// How long a query waits for the index to catch up.
#[derive(Clone, Copy)]
pub(crate) enum WaitPolicy {
    /// Wait briefly, which is enough for a file that the caller has just written. The wait is
    /// longer just after indexing has started.
    Usual,
    /// Wait up to this long for text to be indexed, but not for vectors.
    Words(Duration),
    /// Wait up to this long for both text and vectors, even from a slow model.
    All(Duration),
}

impl WaitPolicy {
    const MOMENT: Duration = Duration::from_millis(250);
    const AT_FIRST: Duration = Duration::from_secs(10);
    const MOST: Duration = Duration::from_secs(60 * 60);

    pub(crate) fn of(wait_ms: Option<u64>) -> Self {
        wait_ms.map_or(Self::Usual, |wait| {
            Self::All(Duration::from_millis(wait).min(Self::MOST))
        })
    }
}

impl Index {
    pub(crate) fn new(files: Session, dependencies: Dependencies, texts: Texts) -> Self {
        Self {
            files,
            dependencies,
            texts,
            catalog: Arc::default(),
            contents: Mutex::default(),
            queues: Default::default(),
            progress: watch::Sender::default(),
            hurry: Notify::new(),
            has_expired: Notify::new(),
        }
    }

    pub(crate) fn spawn_on(self: &Arc<Self>, tasks: &mut JoinSet<()>) {
        self.progress
            .send_modify(|progress| progress.began = Some(Instant::now()));
        tasks.spawn(follower::follow(Arc::clone(self)));
        tasks.spawn(follower::sweep(Arc::clone(self)));
        workers::spawn_on(self, tasks);
    }

    /// Waits for the index, and returns a view of the files at or below `paths` that the caller may
    /// read.
    pub(crate) async fn look(
        &self,
        files: &Session,
        paths: &[String],
        at: &At,
        policy: WaitPolicy,
    ) -> Result<View> {
        let (now, began) = (Instant::now(), self.progress.borrow().began);
        let deadline = match policy {
            WaitPolicy::Words(wait) | WaitPolicy::All(wait) => now + wait,
            WaitPolicy::Usual if !matches!(at, At::Latest | At::AtLeast(_)) => {
                now + WaitPolicy::AT_FIRST
            }
            WaitPolicy::Usual => {
                (began.unwrap_or(now) + WaitPolicy::AT_FIRST).max(now + WaitPolicy::MOMENT)
            }
        };
        let revision = files.revision_at(at).await?;
        if !matches!(at, At::Latest | At::AtLeast(_)) {
            let view = self.view_at_revision(files, paths, revision).await?;
            self.wait_for(
                view.unfinished(self.awaits_vectors(policy)),
                policy,
                deadline,
            )
            .await;
            return Ok(view);
        }
        self.wait(deadline, |progress| {
            progress.revision >= Some(revision) || progress.problem.is_some()
        })
        .await;
        let view = self.view(files, paths).await?;
        // Check the queues in the order in which contents pass through them, so that none is
        // missed.
        if self.queues.iter().all(WorkQueue::is_idle) {
            return Ok(view);
        }
        let unfinished = view.unfinished(self.awaits_vectors(policy));
        if unfinished.is_empty() {
            return Ok(view);
        }
        // Release the read lock, so that the catalog can advance during the wait.
        drop(view);
        self.wait_for(unfinished, policy, deadline).await;
        self.view(files, paths).await
    }

    fn awaits_vectors(&self, policy: WaitPolicy) -> bool {
        let works = self
            .dependencies
            .meanings
            .as_ref()
            .filter(|model| model.problem().is_none());
        works.is_some_and(|model| match policy {
            WaitPolicy::Usual => model.opened().is_none_or(|embedder| embedder.is_quick()),
            WaitPolicy::Words(_) => false,
            WaitPolicy::All(_) => true,
        })
    }

    async fn wait_for(
        &self,
        mut contents: Vec<Arc<Content>>,
        policy: WaitPolicy,
        deadline: Instant,
    ) {
        self.wait(deadline, |_| {
            let with_vectors = self.awaits_vectors(policy);
            while contents
                .pop_if(|content| content.is_finished(with_vectors))
                .is_some()
            {}
            contents.is_empty()
        })
        .await;
    }

    async fn wait(&self, deadline: Instant, mut is_done: impl FnMut(&Progress) -> bool) {
        let mut progress = self.progress.subscribe();
        if !is_done(&progress.borrow()) {
            self.hurry.notify_one();
            // A timeout is not an error, because the response reports what is not indexed yet.
            let _ = timeout_at(deadline, progress.wait_for(is_done)).await;
        }
    }

    /// Creates the catalog entry of a file. An unknown content is queued to be read from `path` at
    /// `revision`.
    fn file(
        &self,
        room: &Arc<MemoryBudget>,
        path: &str,
        revision: Revision,
        named: NamedFile,
    ) -> Result<File> {
        let name = path.rsplit('/').next().unwrap_or(path);
        let taken = room.take(FILE_BYTES + name.len())?;
        let key = (named.etag, Format::by_name(name));
        let mut contents = self.contents.lock();
        let content = match contents.get(&key).and_then(Weak::upgrade) {
            Some(known) => known,
            None => {
                let new = Arc::new(Content::new(
                    key,
                    named.size,
                    (path.into(), revision),
                    room,
                )?);
                if contents.len() == contents.capacity() {
                    contents.retain(|_, content| content.strong_count() > 0);
                    let alive = contents.len();
                    contents.reserve(alive);
                }
                contents.insert(key, Arc::downgrade(&new));
                self.queues[workers::TEXTS].push(&new);
                new
            }
        };
        Ok(File {
            ino: named.ino,
            modified: named.modified,
            name: Name::of(name),
            content,
            _room: taken,
        })
    }

    /// Drops everything that was derived from an erased file. This is needed because the operation
    /// log records only one of the file's paths.
    pub(crate) async fn forget(&self, erased: &Erased) -> Result<()> {
        self.catalog.write().await.erase(erased.clone());
        self.texts.forget(&erased.contents).await
    }
}
