//! Wrappers for a change feed that is read through a mount.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use nexus_api::FeedPosition;
use nexus_dispatch::requests::{Feed, FeedBatch};
use nexus_kernel::{Error, Result};
use nexus_types::Record;
use nexus_types::feed::Segment;

/// A feed in which nothing ever changes.
pub(crate) struct Silent(pub FeedPosition);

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

fn take(feed: &mut Box<dyn Feed>) -> Box<dyn Feed> {
    std::mem::replace(feed, Box::new(Silent(FeedPosition::default())))
}

/// Makes a feed apply `change` to each record.
pub(crate) fn rewrite(
    feed: &mut Box<dyn Feed>,
    change: impl Fn(&mut Record) -> Result<()> + Send + 'static,
) {
    let (inner, change) = (take(feed), Box::new(change));
    *feed = Box::new(Rewritten { inner, change });
}

struct Rewritten {
    inner: Box<dyn Feed>,
    change: Box<Rewrite>,
}

type Rewrite = dyn Fn(&mut Record) -> Result<()> + Send;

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
        records.iter_mut().try_for_each(&self.change)?;
        records.retain(|record| !record.changes.is_empty());
        let segment = Arc::new(Segment::new(after, until, records));
        Ok((!segment.records.is_empty()).then(|| FeedBatch::new(segment, None)))
    }
}

type Check = dyn Fn() -> BoxFuture<'static, Result<bool>> + Send;

/// Makes a feed end as soon as `is_unchanged` fails or returns `false`. A feed outlives the request
/// that opened it, so what was true at the mount then is checked again before each batch.
pub(crate) fn guard(
    feed: &mut Box<dyn Feed>,
    is_unchanged: impl Fn() -> BoxFuture<'static, Result<bool>> + Send + 'static,
) {
    let inner = take(feed);
    *feed = Box::new(Guarded {
        position: inner.position(),
        inner,
        is_unchanged: Box::new(is_unchanged),
        unchecked: None,
    });
}

struct Guarded {
    inner: Box<dyn Feed>,
    position: FeedPosition,
    is_unchanged: Box<Check>,
    /// A batch that was read by a call that was cancelled during the check.
    unchecked: Option<FeedBatch>,
}

#[async_trait]
impl Feed for Guarded {
    fn position(&self) -> FeedPosition {
        self.position
    }

    async fn next_within(&mut self, wait: Duration) -> Result<Option<FeedBatch>> {
        if self.unchecked.is_none() {
            self.unchecked = self.inner.next_within(wait).await?;
        }
        if !(self.is_unchanged)().await? {
            return Err(Error::unavailable(
                "the mount was moved, or your groups have changed; start the watch again from its \
                 last position",
            ));
        }
        self.position = self.inner.position();
        Ok(self.unchecked.take())
    }
}
