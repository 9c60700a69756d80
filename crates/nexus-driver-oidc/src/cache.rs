//! Caches the identity provider's discovery document and signing keys, and decides when to fetch
//! them again.

use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Error, Result, Timestamp};
use nexus_service_api::Clock;
use parking_lot::RwLock;
use reqwest::Client;
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::discovery::{ProviderMetadata, discover};
use crate::error::again;

/// After this age, the cached data is refreshed in the background while callers keep using it.
pub(crate) const FRESH: Duration = Duration::from_secs(5 * 60);
/// After this age, the cached data is not used. This bounds how long a withdrawn signing key is
/// trusted.
pub(crate) const AGE_MAX: Duration = Duration::from_secs(60 * 60);
/// The minimum interval between two fetches, whatever tokens arrive.
pub(crate) const PAUSE: Duration = Duration::from_secs(10);

/// The end time and the result of the last fetch.
type LastReading = Option<(Timestamp, Result<Arc<ProviderMetadata>>)>;

pub(crate) struct Cache {
    issuer: String,
    http: Client,
    clock: Arc<dyn Clock>,
    known: RwLock<Option<(Timestamp, Arc<ProviderMetadata>)>>,
    /// Locked during a fetch, so that all waiting callers share one response.
    last: Arc<Mutex<LastReading>>,
}

impl Cache {
    pub(crate) fn new(issuer: String, http: Client, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self {
            issuer,
            http,
            clock,
            known: RwLock::default(),
            last: Arc::default(),
        })
    }

    /// Returns the provider's metadata. Waits for a fetch only if the cache is empty or too old.
    pub(crate) async fn get(self: &Arc<Self>) -> Result<Arc<ProviderMetadata>> {
        let known = self.known.read().clone();
        let Some((at, published)) = known.filter(|(at, _)| self.age(*at) < AGE_MAX) else {
            return self.newest().await;
        };
        if self.age(at) >= FRESH
            && let Ok(last) = Arc::clone(&self.last).try_lock_owned()
            && self.recent(&last).is_none()
        {
            tokio::spawn(Arc::clone(self).read(last));
        }
        Ok(published)
    }

    /// Fetches the metadata, or returns the last result if it is less than [`PAUSE`] old.
    pub(crate) async fn newest(self: &Arc<Self>) -> Result<Arc<ProviderMetadata>> {
        let last = Arc::clone(&self.last).lock_owned().await;
        if let Some(outcome) = self.recent(&last) {
            return shared(outcome);
        }
        // The fetch runs in its own task. Otherwise callers that disconnect would cancel it and
        // start one fetch after another.
        let reading = tokio::spawn(Arc::clone(self).read(last));
        reading.await.map_err(|why| {
            Error::unavailable("the request to the identity provider was interrupted; try again")
                .because(why)
        })?
    }

    async fn read(
        self: Arc<Self>,
        mut last: OwnedMutexGuard<LastReading>,
    ) -> Result<Arc<ProviderMetadata>> {
        let outcome = discover(&self.http, &self.issuer).await.map(Arc::new);
        let now = self.clock.now();
        match &outcome {
            Ok(published) => *self.known.write() = Some((now, Arc::clone(published))),
            Err(error) => tracing::warn!(
                issuer = self.issuer,
                ?error,
                "cannot fetch the identity provider's signing keys"
            ),
        }
        *last = Some((now, shared(&outcome)));
        outcome
    }

    fn recent<'a>(&self, last: &'a LastReading) -> Option<&'a Result<Arc<ProviderMetadata>>> {
        let (at, outcome) = last.as_ref()?;
        (self.age(*at) < PAUSE).then_some(outcome)
    }

    /// Returns the absolute distance from now, so that setting the clock back cannot keep old data
    /// fresh.
    fn age(&self, at: Timestamp) -> Duration {
        Duration::from_nanos(self.clock.now().0.abs_diff(at.0))
    }
}

fn shared(outcome: &Result<Arc<ProviderMetadata>>) -> Result<Arc<ProviderMetadata>> {
    outcome.as_ref().map(Arc::clone).map_err(again)
}
