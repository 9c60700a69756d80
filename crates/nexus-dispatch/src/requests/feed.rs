//! The request that opens the change feed, and the `Feed` trait that it returns.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, TryStreamExt};
use nexus_api::crossing::{Outward, Rewriter};
use nexus_api::{At, FeedPosition, Record};
use nexus_client::Client;
pub use nexus_client::{WatchQuery, WatchStart};
use nexus_kernel::{Error, Kind, Result};
pub use nexus_types::feed::FeedBatch;
use nexus_types::feed::Segment;

use super::requests;
use crate::Request;

requests! { forwarded:
    Watch => Box<dyn Feed>: "watch", Read
        [Zone; CrossesAndNames, rooted_globs(query.patterns), names(query.actor); copied by |_| None];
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
                WatchStart::Now => end_of_feed(&client, query.patterns.first()).await?,
                WatchStart::After(position) => *position,
                WatchStart::Cursor(name) => client.cursor(name).await?.position,
            };
            query.start = WatchStart::After(position);
            let records = client.watch(query).await?;
            Ok(Box::new(RemoteFeed { position, records }) as Box<dyn Feed>)
        })
    }
}

/// Returns the newest position of the zone that a pattern is in, which may be beyond further mounts.
async fn end_of_feed(client: &Client, pattern: Option<&String>) -> Result<FeedPosition> {
    let (mut zone, mut path) = (client.clone(), String::new());
    for name in pattern
        .map_or("", String::as_str)
        .split_terminator('/')
        .skip(1)
    {
        path = format!("{path}/{}", name.replace('\\', ""));
        match client.lstat(&path, At::latest()).await {
            Ok(stat) if stat.mount => zone = zone.through_mount(stat.ino),
            Ok(_) => {}
            Err(error) if error.kind() == Kind::Unavailable => return Err(error),
            Err(_) => break,
        }
    }
    Ok(zone.revision().await?.into())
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

/// A feed in which nothing ever changes.
pub struct Silent(pub FeedPosition);

#[async_trait]
impl Feed for Silent {
    fn position(&self) -> FeedPosition {
        self.0
    }

    async fn next_within(&mut self, wait: Duration) -> Result<Option<FeedBatch>> {
        tokio::time::sleep(wait).await;
        Ok(None)
    }
}

impl Outward for Box<dyn Feed> {
    fn outward(&mut self, rewriter: &Arc<dyn Rewriter>) -> Result<()> {
        let inner = std::mem::replace(self, Box::new(Silent(FeedPosition::default())));
        let rewriter = Arc::clone(rewriter);
        *self = Box::new(Rewritten { inner, rewriter });
        Ok(())
    }
}

struct Rewritten {
    inner: Box<dyn Feed>,
    rewriter: Arc<dyn Rewriter>,
}

#[async_trait]
impl Feed for Rewritten {
    fn position(&self) -> FeedPosition {
        self.inner.position()
    }

    async fn next_within(&mut self, wait: Duration) -> Result<Option<FeedBatch>> {
        let after = self.inner.position().whole_until();
        let Some(batch) = self.inner.next_within(wait).await? else {
            return Ok(None);
        };
        let (until, mut records) = (batch.position().revision, batch.into_records());
        records.outward(&self.rewriter)?;
        records.retain(|record| !record.changes.is_empty());
        let segment = Arc::new(Segment::new(after, until, records));
        Ok((!segment.records.is_empty()).then(|| FeedBatch::new(segment, None)))
    }
}
