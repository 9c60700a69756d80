//! Ends a change feed when its reader may no longer pass a mount.

use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use nexus_api::FeedPosition;
use nexus_dispatch::requests::{Feed, FeedBatch, Silent};
use nexus_kernel::{Error, Result};

type Check = dyn Fn() -> BoxFuture<'static, Result<bool>> + Send;

/// Makes a feed end as soon as `is_unchanged` fails or returns `false`. A feed outlives the request
/// that opened it, so what was true at the mount then is checked again before each batch.
pub(crate) fn guard(
    feed: &mut Box<dyn Feed>,
    is_unchanged: impl Fn() -> BoxFuture<'static, Result<bool>> + Send + 'static,
) {
    let inner = std::mem::replace(feed, Box::new(Silent(FeedPosition::default())));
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
