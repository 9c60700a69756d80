//! The change feed.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, TryStreamExt};
use nexus_api::{FeedPosition, GetRevision, Record};
use nexus_client::Client;
pub use nexus_client::{WatchQuery, WatchStart};
use nexus_kernel::{Error, Result};
use parking_lot::Mutex;

use super::requests;
use crate::Request;
use crate::remote::with_all_facts;

requests! { forwarded:
    Watch => Box<dyn Feed>: "watch", Read [Zone];
}

/// Opens the change feed.
#[derive(Default)]
pub struct Watch {
    /// Which changes to report, and from where on.
    pub query: WatchQuery,
    /// If given, the request is refused unless this is the caller's zone.
    pub zone: Option<String>,
}

/// The changes of a zone as one caller sees them. Nothing is read until it is asked for, and both waits are cancel safe.
#[async_trait]
pub trait Feed: Send {
    /// Everything up to here was returned or filtered out.
    fn position(&self) -> FeedPosition;

    /// The next changes, if any come within `wait`.
    async fn next_within(&mut self, wait: Duration) -> Result<Option<FeedBatch>>;

    /// Waits for the next changes.
    async fn next(&mut self) -> Result<FeedBatch> {
        loop {
            if let Some(batch) = self.next_within(Duration::from_secs(60)).await? {
                return Ok(batch);
            }
        }
    }
}

/// Some commits, in order.
#[derive(Clone)]
pub struct FeedBatch {
    /// Where to resume after them.
    pub position: FeedPosition,
    /// Copies the commits. With many subscribers, use [`derived`](Self::derived).
    pub records: Arc<dyn Fn() -> Vec<Record> + Send + Sync>,
    /// What `derived` has made, one value of each type. Subscribers that see the same commits share it.
    pub cache: Arc<Mutex<Vec<Arc<dyn Any + Send + Sync>>>>,
}

impl FeedBatch {
    /// Computes a value once for all subscribers. `make` must depend only on the commits, and be the only one for its type.
    pub fn derived<T: Send + Sync + 'static>(&self, make: impl FnOnce(Vec<Record>) -> T) -> Arc<T> {
        // The lock is held while the value is made, because those who wait want the same value.
        let mut cache = self.cache.lock();
        let found = cache.iter().find_map(|it| Arc::clone(it).downcast().ok());
        found.unwrap_or_else(|| {
            let value = Arc::new(make((self.records)()));
            cache.push(Arc::clone(&value) as _);
            value
        })
    }
}

impl Request for Watch {
    fn send(self, client: Client) -> BoxFuture<'static, Result<Box<dyn Feed>>> {
        Box::pin(async move {
            let Self { mut query, zone } = self;
            if zone.is_some() {
                let message = "a forwarded watch cannot check the zone; leave `zone` out";
                return Err(Error::unsupported(message));
            }
            let position = match &query.start {
                WatchStart::Now => client.call(GetRevision::default()).await?.revision.into(),
                WatchStart::After(position) => *position,
                WatchStart::Cursor(name) => client.cursor(name).await?.position,
            };
            query.start = WatchStart::After(position);
            let records = client.watch(query).await?;
            Ok(Box::new(RemoteFeed { position, records }) as Box<dyn Feed>)
        })
    }
}

struct RemoteFeed {
    position: FeedPosition,
    records: BoxStream<'static, Result<Record>>,
}

#[async_trait]
impl Feed for RemoteFeed {
    fn position(&self) -> FeedPosition {
        self.position
    }

    async fn next_within(&mut self, wait: Duration) -> Result<Option<FeedBatch>> {
        let Ok(next) = tokio::time::timeout(wait, self.records.try_next()).await else {
            return Ok(None);
        };
        let ended = || Error::unavailable("the node that has the zone ended the feed; watch again");
        let record = next.map_err(with_all_facts)?.ok_or_else(ended)?;
        self.position = record.revision.into();
        Ok(Some(FeedBatch {
            position: self.position,
            records: Arc::new(move || vec![record.clone()]),
            cache: Arc::default(),
        }))
    }
}
