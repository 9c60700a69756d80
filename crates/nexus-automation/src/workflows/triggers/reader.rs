//! Reads the change feed for the workflow engine, one change at a time.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use nexus_fs::{
    At, Feed, FeedBatch, FeedPosition, FeedQuery, FeedStart, LogQuery, Record, Session,
};
use nexus_kernel::{Error, Result};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use crate::context::ZoneContext;
use crate::position::open_feed;
use crate::workflows::arrivals::{Arrivals, Logged};
use crate::workflows::trees::if_readable;

pub(super) struct Reader {
    /// Reads the feed in a separate task, so that the engine's other work never interrupts a read.
    task: AbortOnDropHandle<()>,
    batches: mpsc::Receiver<Result<Item>>,
    current: Option<Result<Item>>,
    /// Where the reader started. It is later than requested if retention has removed changes.
    pub start: FeedPosition,
}

/// A place in a batch: a change, the end of a record or the end of the batch.
pub(super) struct Item {
    batch: FeedBatch,
    /// The arrivals of each record in the batch.
    arrivals: Arc<[Arrivals]>,
    record_at: usize,
    change_at: usize,
}

impl Item {
    /// Waits for the feed's next batch, and returns its first item.
    async fn read(feed: &mut Feed, system: &Session) -> Result<Self> {
        let (batch, mut arrivals) = (feed.next().await?, Vec::new());
        for record in batch.records() {
            let mut whole = None;
            // A feed that resumes within a commit omits its earlier changes.
            if record
                .changes
                .first()
                .is_some_and(|first| first.sequence > 0)
            {
                let query = LogQuery {
                    until: Some(At::Revision(record.revision)),
                    newest_first: true,
                    limit: 1,
                    ..LogQuery::default()
                };
                whole = if_readable(system.log(query).await)?
                    .and_then(|mut page| page.records.pop())
                    .filter(|whole| whole.revision == record.revision);
            }
            arrivals.push(Arrivals::of(whole.as_ref().unwrap_or(record)));
        }
        Ok(Self {
            batch,
            arrivals: arrivals.into(),
            record_at: 0,
            change_at: 0,
        })
    }

    pub(super) fn record(&self) -> Option<&Record> {
        self.batch.records().get(self.record_at)
    }

    pub(super) fn change(&self) -> Option<Logged<'_>> {
        let record = self.record()?;
        Some(Logged {
            record,
            arrivals: &self.arrivals[self.record_at],
            change: record.changes.get(self.change_at)?,
        })
    }

    /// Returns the position after this item.
    pub(super) fn position(&self) -> FeedPosition {
        match self.change() {
            Some(Logged { record, change, .. }) => {
                FeedPosition::within(record.revision, change.sequence)
            }
            None => self
                .record()
                .map_or(self.batch.position(), |record| record.revision.into()),
        }
    }

    fn successor(&self) -> Option<Self> {
        let (record_at, change_at) = match self.change_at < self.record()?.changes.len() {
            true => (self.record_at, self.change_at + 1),
            false => (self.record_at + 1, 0),
        };
        Some(Self {
            batch: self.batch.clone(),
            arrivals: Arc::clone(&self.arrivals),
            record_at,
            change_at,
        })
    }
}

impl Reader {
    pub(super) async fn open(context: &ZoneContext, after: FeedPosition) -> Result<Self> {
        let query = FeedQuery {
            start: FeedStart::After(after),
            ..FeedQuery::default()
        };
        let system = context.system();
        let mut feed = open_feed(&system, query).await?.0.with_reviews();
        let start = feed.position();
        let (sender, batches) = mpsc::channel(2);
        let task = tokio::spawn(async move {
            while sender
                .send(Item::read(&mut feed, &system).await)
                .await
                .is_ok()
            {}
        });
        Ok(Self {
            task: AbortOnDropHandle::new(task),
            batches,
            current: None,
            start,
        })
    }

    pub(super) async fn stop(self) {
        self.task.abort();
        drop(self.task.await);
    }

    fn take_batch(&mut self) {
        if self.current.is_none()
            && let Ok(batch) = self.batches.try_recv()
        {
            self.current = Some(batch);
        }
    }

    /// Is ready when [`next`](Self::next) has an item or an error.
    pub(super) fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.current.is_none() {
            let ended = || Err(Error::unavailable("the change feed has ended"));
            let batch = ready!(self.batches.poll_recv(context)).unwrap_or_else(ended);
            self.current = Some(batch);
        }
        Poll::Ready(())
    }

    /// Returns the next item, if one is buffered.
    pub(super) fn next(&mut self) -> Result<Option<Item>> {
        self.take_batch();
        let item = self.current.take().transpose()?;
        self.current = item.as_ref().and_then(Item::successor).map(Ok);
        Ok(item)
    }

    /// Makes the change that [`next`](Self::next) has just returned the next item again.
    pub(super) fn put_back(&mut self, item: Item) {
        self.current = Some(Ok(item));
    }

    /// Returns the time of the batch that is being read, if there is one.
    pub(super) fn time(&mut self) -> Option<i64> {
        self.take_batch();
        let item = self.current.as_ref()?.as_ref().ok()?;
        Some(item.batch.records().first()?.time.0)
    }
}
