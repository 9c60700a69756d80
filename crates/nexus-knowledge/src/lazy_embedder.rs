//! A lazily opened embedding model. Search keeps working while the model is slow to load, missing
//! or unreachable.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_ranking::{Meaning, Vectors};
use nexus_service_api::Embedder;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};

/// How long to wait after a failure before calling the model again.
pub(crate) const TRY_AGAIN: Duration = Duration::from_secs(10);
/// How long a search waits for the vector of its query.
const QUERY_WITHIN: Duration = Duration::from_secs(5);

type Open = dyn Fn() -> BoxFuture<'static, Result<Arc<dyn Embedder>>> + Send + Sync;

/// An [`Embedder`] that is opened on first use. If opening fails, the next use tries again.
pub struct LazyEmbedder {
    open: Box<Open>,
    embedder: OnceCell<Arc<dyn Embedder>>,
    failure: Mutex<Option<(Instant, String)>>,
}

#[compile_once]
impl LazyEmbedder {
    /// Creates a lazy embedder, without calling `open`.
    pub fn new(
        open: impl Fn() -> BoxFuture<'static, Result<Arc<dyn Embedder>>> + Send + Sync + 'static,
    ) -> Self {
        Self {
            open: Box::new(open),
            embedder: OnceCell::new(),
            failure: Mutex::default(),
        }
    }

    /// Returns the embedder, and opens it if necessary.
    ///
    /// # Errors
    ///
    /// Returns the error from opening the embedder.
    pub async fn embedder(&self) -> Result<&Arc<dyn Embedder>> {
        let opened = self
            .embedder
            .get_or_try_init(|| async {
                (self.open)().await.inspect(|_| *self.failure.lock() = None)
            })
            .await;
        opened.inspect_err(|error| self.failed(error))
    }

    pub(crate) fn opened(&self) -> Option<&Arc<dyn Embedder>> {
        self.embedder.get()
    }

    /// Returns the error of the most recent call to the model, if that call failed.
    pub(crate) fn problem(&self) -> Option<String> {
        self.failure.lock().as_ref().map(|(_, why)| why.clone())
    }

    async fn embed(&self, texts: Vec<String>) -> Result<Vec<Vec<f32>>> {
        self.noted(self.embedder().await?.embed(texts).await)
    }

    fn noted<T>(&self, vectors: Result<T>) -> Result<T> {
        match &vectors {
            Err(error) if error.kind() == Kind::Unavailable => self.failed(error),
            _ => *self.failure.lock() = None,
        }
        vectors
    }

    /// Appends the vectors that each text still lacks to its entry in `vectors`. `passages` are all passages in
    /// order, each with the index of its text. After an error, `vectors` holds all that arrived before it.
    pub(crate) async fn complete(
        &self,
        vectors: &mut [&mut Vec<u8>],
        mut passages: Vec<(usize, String)>,
        at_once: usize,
    ) -> Result<()> {
        let mut one = Vec::new();
        Vectors::append(&mut one, &vec![0.0; self.embedder().await?.dimension()]);
        let mut wanted = vec![0; vectors.len()];
        for (text, _) in &passages {
            wanted[*text] += one.len();
        }
        for (bytes, wanted) in vectors.iter_mut().zip(wanted) {
            // Discard stored bytes that cannot be a prefix of the text's vectors, because they are
            // damaged.
            if bytes.len() > wanted || bytes.len() % one.len() != 0 {
                bytes.clear();
            }
        }
        let mut passed = vec![0; vectors.len()];
        passages.retain(|(text, _)| {
            passed[*text] += one.len();
            passed[*text] > vectors[*text].len()
        });
        let mut passages = passages.into_iter().peekable();
        while passages.peek().is_some() {
            let (texts, some): (Vec<usize>, Vec<String>) = passages.by_ref().take(at_once).unzip();
            for (text, vector) in texts.into_iter().zip(self.embed(some).await?) {
                Vectors::append(vectors[text], &vector);
            }
        }
        Ok(())
    }

    /// Returns the vector of a query, or the reason why it cannot be computed.
    pub(crate) async fn of_query(&self, query: &str) -> Result<Meaning, String> {
        if let Some((_, why)) = self
            .failure
            .lock()
            .as_ref()
            .filter(|(when, _)| when.elapsed() < TRY_AGAIN)
        {
            return Err(why.clone());
        }
        let embedding =
            async { self.noted(self.embedder().await?.embed_query(query.to_owned()).await) };
        let vector = timeout(QUERY_WITHIN, embedding).await.unwrap_or_else(|_| {
            let late = Error::unavailable("the model did not respond within 5 seconds");
            self.failed(&late);
            Err(late)
        });
        vector
            .map(|vector| Meaning::new(&vector))
            .map_err(|error| crate::why(&error))
    }

    fn failed(&self, error: &Error) {
        if self
            .failure
            .lock()
            .replace((Instant::now(), crate::why(error)))
            .is_none()
        {
            tracing::warn!(%error, "the embedding model failed; search is using keywords only");
        }
    }
}
