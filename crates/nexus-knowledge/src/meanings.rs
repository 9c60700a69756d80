//! The model that makes vectors, which may be slow to load, missing or away.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use nexus_kernel::{Error, Kind, Result};
use nexus_ranking::Meaning;
use nexus_service_api::Embedder;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};

/// A model that has failed is left alone for so long.
pub(crate) const TRY_AGAIN: Duration = Duration::from_secs(10);
/// How long a search waits for the vector of its query.
const QUERY_WITHIN: Duration = Duration::from_secs(5);

type Open = dyn Fn() -> BoxFuture<'static, Result<Arc<dyn Embedder>>> + Send + Sync;

/// An [`Embedder`] that is opened when it is first needed, and again until that works.
pub struct Meanings {
    open: Box<Open>,
    embedder: OnceCell<Arc<dyn Embedder>>,
    failure: Mutex<Option<(Instant, String)>>,
}

impl Meanings {
    /// Does not call `open` yet.
    pub fn new(
        open: impl Fn() -> BoxFuture<'static, Result<Arc<dyn Embedder>>> + Send + Sync + 'static,
    ) -> Self {
        Self {
            open: Box::new(open),
            embedder: OnceCell::new(),
            failure: Mutex::default(),
        }
    }

    /// The model.
    ///
    /// # Errors
    ///
    /// What opening it answers.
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

    /// Why it failed when it was last asked.
    pub(crate) fn problem(&self) -> Option<String> {
        self.failure.lock().as_ref().map(|(_, why)| why.clone())
    }

    pub(crate) async fn embed(&self, texts: Vec<String>) -> Result<Vec<Vec<f32>>> {
        let vectors = self.embedder().await?.embed(texts).await;
        match &vectors {
            Err(error) if error.kind() == Kind::Unavailable => self.failed(error),
            _ => *self.failure.lock() = None,
        }
        vectors
    }

    /// Or why there is none.
    pub(crate) async fn of_query(&self, query: &str) -> Result<Meaning, String> {
        if let Some((_, why)) = self
            .failure
            .lock()
            .as_ref()
            .filter(|(when, _)| when.elapsed() < TRY_AGAIN)
        {
            return Err(why.clone());
        }
        let vectors = timeout(QUERY_WITHIN, self.embed(vec![query.to_owned()]))
            .await
            .unwrap_or_else(|_| {
                let late = Error::unavailable("the model did not answer within 5 seconds");
                self.failed(&late);
                Err(late)
            });
        vectors
            .map(|vectors| Meaning::new(&vectors.concat()))
            .map_err(|error| crate::why(&error))
    }

    fn failed(&self, error: &Error) {
        if self
            .failure
            .lock()
            .replace((Instant::now(), crate::why(error)))
            .is_none()
        {
            tracing::warn!(%error, "search goes by words alone");
        }
    }
}
