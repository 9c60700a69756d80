//! Handlers for the change feed and for the cursors of its consumers.

use std::time::Duration;

use async_trait::async_trait;
use nexus_api::{
    AcknowledgeCursor, CreateCursor, DeleteCursor, FeedPosition, GetCursor, ListCursors,
    RewindCursor, convert,
};
use nexus_dispatch::requests::{Feed, FeedBatch, Watch, WatchStart};
use nexus_fs::{CursorOwner, FeedQuery, FeedStart, Session};
use nexus_kernel::{Result, Revision};
use tokio::time::{Instant, sleep_until};

use super::{Call, Table};
use crate::paging::page_limit;

/// How long a watch rests after a change that the watcher itself has made. More of those usually
/// follow, and sending each by itself costs about as much as making it.
const OWN_CHANGE_PAUSE: Duration = Duration::from_millis(20);

pub(super) fn serve(table: &mut Table) {
    table.handle(watch);
    table.serve(|call, request: CreateCursor| async move {
        let name = request.name.parse()?;
        call.files.create_cursor(&name, request.position).await
    });
    table.serve(|call, request: ListCursors| async move {
        let of = match (request.all, request.owner) {
            (true, _) => CursorOwner::Anyone,
            (false, Some(owner)) => CursorOwner::Principal(owner),
            (false, None) => CursorOwner::Caller,
        };
        let limit = page_limit(request.limit)?;
        call.files
            .cursors(&of, limit, request.cursor.as_deref())
            .await
    });
    table.serve(|call, request: GetCursor| async move {
        call.files.cursor(&request.name.parse()?).await
    });
    table.serve(|call, request: DeleteCursor| async move {
        call.files
            .delete_cursor(&request.name.parse()?)
            .await
            .map(drop)
    });
    table.serve(|call, request: AcknowledgeCursor| async move {
        let name = request.name.parse()?;
        call.files
            .acknowledge(&name, request.position, request.durability)
            .await
    });
    table.serve(|call, request: RewindCursor| async move {
        let name = request.name.parse()?;
        call.files.rewind_cursor(&name, request.position).await
    });
}

async fn watch(call: Call, Watch { query, zone }: Watch) -> Result<Box<dyn Feed>> {
    let kinds = query.kinds.iter().map(|kind| kind.as_str().parse());
    let query = convert!(FeedQuery {
        start: match query.start {
            WatchStart::Now => FeedStart::Now,
            WatchStart::After(position) => FeedStart::After(position),
            WatchStart::Cursor(name) => FeedStart::Cursor(name.parse()?),
        },
        kinds: kinds.collect::<Result<_>>()?,
        zone,
        ..query.{patterns, actor, session, durable}
    });
    Ok(Box::new(LocalFeed {
        feed: call.files.feed(query).await?,
        files: call.files,
        paused_until: None,
        due: Revision::ZERO,
    }))
}

struct LocalFeed {
    feed: nexus_fs::Feed,
    files: Session,
    paused_until: Option<Instant>,
    /// The newest revision at the end of the last pause. The watch does not rest before it is there.
    due: Revision,
}

#[async_trait]
impl Feed for LocalFeed {
    fn position(&self) -> FeedPosition {
        self.feed.position()
    }

    fn is_of_own_zone(&self) -> bool {
        true
    }

    async fn next_within(&mut self, wait: Duration) -> Result<Option<FeedBatch>> {
        if let Some(until) = self.paused_until
            && self.feed.position().revision >= self.due
        {
            sleep_until(until).await;
            self.due = self.files.revision().await?;
        }
        let batch = self.feed.next_within(wait).await?;
        let newest = batch.as_ref().and_then(|batch| batch.records().last());
        let author = newest.and_then(|record| record.request_id.as_deref());
        // A mount makes all its changes under the request id of its watch.
        let is_own = author.is_some() && author == self.files.context().request_id.as_deref();
        self.paused_until = is_own.then(|| Instant::now() + OWN_CHANGE_PAUSE);
        Ok(batch)
    }
}
