//! The index of a zone, in memory: a [catalog](catalog) of its names, and for each [content](content) what its text says.
//!
//! One task [follows](follower) the log and keeps the catalog. Three [workers](workers) read what is new in it: texts,
//! documents and vectors, so that the slow ones hold up nothing. A question [sees](sight) the part of the catalog that its
//! asker may, and nothing else is looked at.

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

use crate::Means;
use crate::room::Room;
use crate::texts::Texts;

mod catalog;
mod content;
mod erasing;
mod follower;
mod sight;
mod workers;

#[cfg(test)]
mod tests;

pub(crate) use catalog::File;
pub(crate) use content::{Content, Read, Reading};
pub(crate) use sight::{Seen, Shelf, Sight};

use catalog::Catalog;
use workers::Lane;

/// What a file takes in the catalog, beside its name and its content.
const FILE_BYTES: usize = 2 * size_of::<File>();

#[derive(nexus_macros::SendSync)]
pub(crate) struct Index {
    /// As the system sees them.
    pub files: Session,
    pub means: Means,
    pub texts: Texts,
    catalog: Arc<RwLock<Catalog>>,
    /// By their hash and what their name suggests.
    contents: Mutex<HashMap<(Etag, Format), Weak<Content>>>,
    lanes: [Lane; 3],
    /// Changes whenever something is done. Only who waits has a receiver.
    progress: watch::Sender<Progress>,
    hurry: Notify,
    /// A memory was seen whose time is over.
    pub has_expired: Notify,
}

#[derive(Default)]
struct Progress {
    /// That of the catalog, once there is one.
    revision: Option<Revision>,
    /// Why the catalog gets no further.
    problem: Option<String>,
    /// Since when texts are first being read.
    began: Option<Instant>,
}

/// How long a question waits for the index.
#[derive(Clone, Copy)]
pub(crate) enum Patience {
    /// A moment, which is enough for what the asker has just written; longer when the index begins.
    Usual,
    /// For texts.
    Words(Duration),
    /// For slow vectors too.
    All(Duration),
}

impl Patience {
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
    pub(crate) fn new(files: Session, means: Means, texts: Texts) -> Self {
        Self {
            files,
            means,
            texts,
            catalog: Arc::default(),
            contents: Mutex::default(),
            lanes: Default::default(),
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

    /// What the caller may read at or below these paths, none of them below another.
    pub(crate) async fn look(
        &self,
        files: &Session,
        paths: &[String],
        at: &At,
        patience: Patience,
    ) -> Result<Sight> {
        let (now, began) = (Instant::now(), self.progress.borrow().began);
        let deadline = match patience {
            Patience::Words(wait) | Patience::All(wait) => now + wait,
            Patience::Usual if !matches!(at, At::Latest | At::AtLeast(_)) => {
                now + Patience::AT_FIRST
            }
            Patience::Usual => {
                (began.unwrap_or(now) + Patience::AT_FIRST).max(now + Patience::MOMENT)
            }
        };
        let revision = files.revision_at(at).await?;
        if !matches!(at, At::Latest | At::AtLeast(_)) {
            let sight = self.sight_of_the_past(files, paths, revision).await?;
            self.wait_for(
                sight.unfinished(self.awaits_vectors(patience)),
                patience,
                deadline,
            )
            .await;
            return Ok(sight);
        }
        self.wait(deadline, |progress| {
            progress.revision >= Some(revision) || progress.problem.is_some()
        })
        .await;
        let sight = self.sight(files, paths).await?;
        // In the order in which contents go through them.
        if self.lanes.iter().all(Lane::is_idle) {
            return Ok(sight);
        }
        let unfinished = sight.unfinished(self.awaits_vectors(patience));
        if unfinished.is_empty() {
            return Ok(sight);
        }
        // The catalog goes on meanwhile.
        drop(sight);
        self.wait_for(unfinished, patience, deadline).await;
        self.sight(files, paths).await
    }

    fn awaits_vectors(&self, patience: Patience) -> bool {
        let works = self
            .means
            .meanings
            .as_ref()
            .filter(|model| model.problem().is_none());
        works.is_some_and(|model| match patience {
            Patience::Usual => model.opened().is_none_or(|embedder| embedder.is_quick()),
            Patience::Words(_) => false,
            Patience::All(_) => true,
        })
    }

    async fn wait_for(
        &self,
        mut contents: Vec<Arc<Content>>,
        patience: Patience,
        deadline: Instant,
    ) {
        self.wait(deadline, |_| {
            let with_vectors = self.awaits_vectors(patience);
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
            // The answer says what it lacks.
            let _ = timeout_at(deadline, progress.wait_for(is_done)).await;
        }
    }

    /// The entry of a file. A content that is new is read soon, from that path as of that revision.
    fn file(
        &self,
        room: &Arc<Room>,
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
                self.lanes[workers::TEXTS].push(&new);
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

    /// Lets go of all that was made of an erased file. The log names only one of its places.
    pub(crate) async fn forget(&self, erased: &Erased) -> Result<()> {
        self.catalog.write().await.erase(erased.clone());
        self.texts.forget(&erased.contents).await
    }
}
