//! The background workers that index new contents: one for plain text, one for documents that need
//! a parser, and one for vectors.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use nexus_documents::{Outline, outline};
use nexus_fs::At;
use nexus_kernel::{Error, Kind, Result};
use nexus_ranking::{Analyzer, Vectors};
use nexus_service_api::Embedder;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{Content, Index, Read, Reading};
use crate::lazy_embedder::{LazyEmbedder, TRY_AGAIN};
use crate::texts::{self, Opened, Text};
use crate::{run_blocking, why};

pub(super) const TEXTS: usize = 0;
const DOCUMENTS: usize = 1;
const VECTORS: usize = 2;

/// The maximum number of files in one batch, and the size at which a batch is full.
const FILES_AT_ONCE: usize = 256;
const BYTES_AT_ONCE: u64 = 1 << 20;
/// The maximum number of texts in one call to a fast model and to a slow model.
const QUICK_AT_ONCE: usize = 1_024;
const SLOW_AT_ONCE: usize = 16;

/// A worker's queue of contents. The newest content is taken first, and contents that no longer
/// belong to any file are dropped.
#[derive(Default)]
pub(super) struct WorkQueue {
    waiting: Mutex<Vec<Weak<Content>>>,
    filled: Notify,
    /// Whether the worker is processing a batch.
    is_busy: AtomicBool,
}

impl WorkQueue {
    pub(super) fn push(&self, content: &Arc<Content>) {
        let mut waiting = self.waiting.lock();
        if waiting.len() == waiting.capacity() {
            waiting.retain(|content| content.strong_count() > 0);
            let alive = waiting.len();
            waiting.reserve(alive);
        }
        waiting.push(Arc::downgrade(content));
        self.filled.notify_one();
    }

    pub(super) fn is_idle(&self) -> bool {
        self.waiting.lock().is_empty() && !self.is_busy.load(Ordering::SeqCst)
    }

    async fn take(&self, most: usize) -> Vec<Arc<Content>> {
        loop {
            self.is_busy.store(true, Ordering::SeqCst);
            let (mut taken, mut bytes) = (Vec::new(), 0);
            while taken.len() < most && bytes < BYTES_AT_ONCE {
                let Some(next) = self.waiting.lock().pop() else {
                    break;
                };
                taken.extend(next.upgrade().inspect(|content| bytes += content.size));
            }
            if !taken.is_empty() {
                taken.reverse();
                return taken;
            }
            self.is_busy.store(false, Ordering::SeqCst);
            self.filled.notified().await;
        }
    }

    /// Queues the contents again, behind all others.
    async fn retry(&self, contents: &[Arc<Content>]) {
        if !contents.is_empty() {
            self.waiting
                .lock()
                .splice(..0, contents.iter().map(Arc::downgrade));
            sleep(TRY_AGAIN / 10).await;
        }
    }
}

pub(super) fn spawn_on(index: &Arc<Index>, tasks: &mut JoinSet<()>) {
    for (queue, at_once) in [(TEXTS, FILES_AT_ONCE), (DOCUMENTS, 1)] {
        let index = Arc::clone(index);
        tasks.spawn(async move {
            let analyzer = Arc::default();
            loop {
                let contents = index.queues[queue].take(at_once).await;
                let again = index.paced(index.read(queue, contents, &analyzer)).await;
                index.queues[queue].retry(&again).await;
            }
        });
    }
    if let Some(model) = index.dependencies.meanings.clone() {
        let index = Arc::clone(index);
        tasks.spawn(async move {
            loop {
                if let Err(error) = index.embed_next(&model).await {
                    tracing::debug!(%error, "cannot compute vectors; will retry");
                    index.progress.send_modify(|_| {});
                    sleep(TRY_AGAIN).await;
                }
            }
        });
    }
}

impl Index {
    /// Reads and indexes the contents. Returns those that must be retried because their store is
    /// unavailable.
    async fn read(
        self: &Arc<Self>,
        queue: usize,
        contents: Vec<Arc<Content>>,
        analyzer: &Arc<Mutex<Analyzer>>,
    ) -> Vec<Arc<Content>> {
        let (mut texts, mut again) = (Vec::new(), Vec::new());
        for content in contents {
            let text = match self.open(&content).await {
                Ok(Opened { format: None, .. }) => Err(None),
                Ok(Opened {
                    format: Some(format),
                    ..
                }) if format.needs_parser() && queue == TEXTS => {
                    self.queues[DOCUMENTS].push(&content);
                    continue;
                }
                Ok(file) => self.texts.of(&self.files, file).await.map_err(Some),
                Err(error) => Err(Some(error)),
            };
            match text {
                Ok(text) => texts.push((content, text)),
                Err(Some(error)) if error.kind() == Kind::Unavailable => again.push(content),
                Err(error) => {
                    _ = content.reading.set(
                        error.map_or(Reading::NoText, |error| Reading::Failed(why(&error).into())),
                    );
                }
            }
        }
        let (index, analyzer) = (Arc::clone(self), Arc::clone(analyzer));
        let all: Vec<_> = texts
            .iter()
            .map(|(content, _)| Arc::clone(content))
            .collect();
        if let Err(error) = run_blocking(move || index.digest(texts, &mut analyzer.lock())).await {
            all.iter()
                .for_each(|content| _ = content.reading.set(Reading::Failed(why(&error).into())));
        }
        again
    }

    fn digest(&self, texts: Vec<(Arc<Content>, Text)>, analyzer: &mut Analyzer) {
        for (content, text) in texts {
            let read = Read::of(&text, analyzer, content.taken.room());
            let _ = content
                .reading
                .set(read.map_or_else(|full| Reading::Failed(why(&full).into()), Reading::Text));
            if self.dependencies.meanings.is_some() && content.read().is_some() {
                self.queues[VECTORS].push(&content);
            }
        }
    }

    /// Opens a content at the path and revision where it was first seen or, if that revision has
    /// been pruned, at its current path.
    async fn open(&self, content: &Arc<Content>) -> Result<Opened> {
        let gone = || Error::not_found("the file's content is no longer stored");
        let same = |file: Opened| {
            if file.etag == content.etag {
                Ok(file)
            } else {
                Err(gone())
            }
        };
        let (path, revision) = &content.origin;
        match texts::open(&self.files, path, At::Revision(*revision))
            .await
            .and_then(same)
        {
            Err(error) if error.kind() == Kind::NotFound => {
                let catalog = self.catalog.read().await;
                let (path, revision) = (catalog.path_of(content).ok_or(error)?, catalog.revision);
                drop(catalog);
                same(texts::open(&self.files, &path, At::Revision(revision)).await?)
            }
            opened => opened,
        }
    }

    async fn embed_next(&self, model: &LazyEmbedder) -> Result<()> {
        let embedder = &**model.embedder().await?;
        self.progress.send_modify(|_| {});
        let mut contents = self.queues[VECTORS]
            .take(if embedder.is_quick() {
                FILES_AT_ONCE
            } else {
                SLOW_AT_ONCE
            })
            .await;
        let mut done = self.paced(self.embed(model, embedder, &contents)).await;
        if done
            .as_ref()
            .is_err_and(|error| error.kind() != Kind::Unavailable)
        {
            // One content in the batch was rejected. Retry each separately to find it.
            done = Ok(());
            for content in contents.iter().filter(|content| !content.is_finished(true)) {
                match self
                    .paced(self.embed(model, embedder, std::slice::from_ref(content)))
                    .await
                {
                    Err(error) if error.kind() != Kind::Unavailable => {
                        _ = content.vectors.set(Err(why(&error).into()));
                    }
                    other => done = done.and(other),
                }
            }
            self.progress.send_modify(|_| {});
        }
        contents.retain(|content| !content.is_finished(true));
        self.queues[VECTORS].retry(&contents).await;
        done
    }

    async fn embed(
        &self,
        model: &LazyEmbedder,
        embedder: &dyn Embedder,
        contents: &[Arc<Content>],
    ) -> Result<()> {
        let (is_stored, dimension) = (!embedder.is_quick(), embedder.dimension());
        let kind = |content: &Content| {
            format!(
                "{} {} {} {dimension}",
                texts::VECTORS,
                content.named.as_str(),
                embedder.model()
            )
        };
        let vectors_of = |content: &Content, bytes: &[u8]| {
            Vectors::from_bytes(bytes, content.read()?.digest.passages(), dimension)
        };
        let (mut new, mut texts) = (Vec::new(), Vec::new());
        for content in contents {
            let kept = if is_stored {
                self.texts.kept(content.etag, &kind(content)).await
            } else {
                None
            };
            match kept.as_deref().and_then(|bytes| vectors_of(content, bytes)) {
                Some(vectors) => Self::hold(content, vectors),
                None => {
                    texts.push(
                        self.texts
                            .of(&self.files, self.open(content).await?)
                            .await?,
                    );
                    new.push((content, kept.unwrap_or_default()));
                }
            }
        }
        let passages = run_blocking(move || passages_of(&texts)).await?;
        let at_once = if is_stored {
            SLOW_AT_ONCE
        } else {
            QUICK_AT_ONCE
        };
        let (contents, mut vectors): (Vec<_>, Vec<_>) = new.into_iter().unzip();
        let done = model.complete(&mut vectors, passages, at_once).await;
        // Vectors cost money, so those that arrived before a failure are stored too. The next
        // attempt resumes after them.
        for (content, bytes) in contents.into_iter().zip(vectors) {
            let complete = vectors_of(content, &bytes);
            if is_stored && !bytes.is_empty() {
                self.texts.keep(content.etag, &kind(content), bytes).await;
            }
            match complete {
                Some(vectors) => Self::hold(content, vectors),
                None if done.is_err() => {}
                None => {
                    return Err(Error::invalid(
                        "the model did not return a vector for every passage",
                    ));
                }
            }
        }
        done
    }

    fn hold(content: &Content, vectors: Vectors) {
        let room = content.taken.room().take(vectors.bytes());
        let _ = content.vectors.set(
            room.map(|room| (vectors, room))
                .map_err(|full| why(&full).into()),
        );
    }
}

/// Returns the passages of all texts, each prefixed with its heading and paired with the index of
/// its text.
fn passages_of(texts: &[Text]) -> Vec<(usize, String)> {
    let mut all = Vec::new();
    for (number, Text { text, format }) in texts.iter().enumerate() {
        let Outline { passages, headings } = outline(text, format.layout());
        all.extend(passages.into_iter().map(|passage| {
            (
                number,
                format!("{}\n{}", headings[passage.section], &text[passage.bytes]),
            )
        }));
    }
    all
}
