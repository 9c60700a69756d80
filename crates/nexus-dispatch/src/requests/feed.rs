//! The request that opens the change feed, and the `Feed` trait that it returns.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, TryStreamExt};
use nexus_api::{FeedPosition, GetRevision, Record};
use nexus_client::Client;
pub use nexus_client::{WatchQuery, WatchStart};
use nexus_kernel::{Error, Result};
pub use nexus_types::feed::FeedBatch;
use nexus_types::feed::Segment;

use super::requests;
use crate::Request;

requests! { forwarded:
    Watch => Box<dyn Feed>: "watch", Read [Zone];
}

/// Opens the change feed.
#[derive(Default)]
pub struct Watch {
    /// The filters and the starting position.
    pub query: WatchQuery,
    /// If given, the request is refused unless this is the caller's zone.
    pub zone: Option<String>,
}

/// The changes of a zone that are visible to one caller. Changes are read only on demand, and both
/// `next` methods are cancel safe.
#[async_trait]
pub trait Feed: Send {
    /// Returns the position up to which all changes have been returned or filtered out.
    fn position(&self) -> FeedPosition;

    /// Returns whether the feed reads the caller's own zone on this node, and not through a mount.
    fn is_of_own_zone(&self) -> bool {
        false
    }

    /// Returns the next changes, or `None` if none arrive within `wait`.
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

impl Request for Watch {
    fn send(self, client: Client) -> BoxFuture<'static, Result<Box<dyn Feed>>> {
        Box::pin(async move {
            let Self { mut query, zone } = self;
            if zone.is_some() {
                let message = "a forwarded watch cannot check the zone; omit `zone`";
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
        let ended = || {
            Error::unavailable(
                "the node that hosts the zone closed the change feed; start the watch again",
            )
        };
        let record = next?.ok_or_else(ended)?;
        let (after, until) = (self.position.whole_until(), record.revision);
        let segment = Segment::new(after, until, vec![record.try_into()?]);
        self.position = until.into();
        Ok(Some(FeedBatch::new(Arc::new(segment), None)))
    }
}
