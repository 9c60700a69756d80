//! Handlers for the change feed and for the cursors of its consumers.

use std::time::Duration;

use async_trait::async_trait;
use nexus_api::{
    AcknowledgeCursor, CreateCursor, DeleteCursor, FeedPosition, GetCursor, ListCursors,
    RewindCursor, convert,
};
use nexus_dispatch::requests::{Feed, FeedBatch, Watch, WatchStart};
use nexus_fs::{CursorOwner, FeedQuery, FeedStart};
use nexus_kernel::Result;

use super::{Call, Table};
use crate::paging::page_limit;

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
    Ok(Box::new(LocalFeed(call.files.feed(query).await?)))
}

struct LocalFeed(nexus_fs::Feed);

#[async_trait]
impl Feed for LocalFeed {
    fn position(&self) -> FeedPosition {
        self.0.position()
    }

    async fn next_within(&mut self, wait: Duration) -> Result<Option<FeedBatch>> {
        self.0.next_within(wait).await
    }
}
