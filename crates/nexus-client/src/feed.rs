//! What happens, as it happens.

use futures::stream::{BoxStream, StreamExt};
use nexus_api::{
    AcknowledgeCursor, CreateCursor, Cursor, CursorOwner, DeleteCursor, FeedPosition, GetCursor,
    ListCursors, Record, Retry, RewindCursor, ask,
};
use nexus_kernel::{Durability, Result};
use nexus_macros::compile_once;
use nexus_proto::{Field, v1};

use crate::call::received;
use crate::connection::Client;
use crate::error::from_status;
use crate::options::{WatchQuery, WatchStart};
use crate::paging::all_pages;

/// Cursors asked for at once.
const CURSORS_PAGE: usize = 500;

#[compile_once]
impl Client {
    /// The zone's commits as they happen, without a gap. Ends only with an error; go on after the
    /// last that came.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a pattern that is none and for a position that is still to come,
    /// `NotFound` for a cursor that there is not and for a position whose changes are kept no
    /// longer, `LimitExceeded` when as many feeds are open as may be.
    pub async fn watch(&self, query: WatchQuery) -> Result<BoxStream<'static, Result<Record>>> {
        let (after, cursor) = match query.start {
            WatchStart::Now => (None, None),
            WatchStart::After(position) => (Some(position), None),
            WatchStart::Cursor(name) => (None, Some(name)),
        };
        let kinds = query.kinds.into_iter().map(Field::give);
        let request = v1::WatchRequest {
            patterns: query.patterns,
            after: after.map(|position| position.revision.0),
            after_sequence: after.and_then(|position| position.sequence),
            cursor,
            kinds: kinds.collect(),
            actor: query.actor,
            session: query.session,
            zone: None,
            durable: query.durable,
            in_parts: false,
        };
        let request = &request;
        let begin = |client: Self| async move {
            client
                .files()
                .watch(request.clone())
                .await
                .map_err(from_status)
        };
        let answer = Box::pin(self.retrying(Retry::Always, || true, begin)).await?;
        let records = answer.into_inner();
        Ok(Box::pin(
            records.map(|record| received(record.map_err(from_status)?)),
        ))
    }

    /// Makes a cursor at a position, or where the feed is now. It is named `NAME`, or
    /// `OWNER/NAME` for another principal's, which takes admin rights.
    ///
    /// # Errors
    ///
    /// `AlreadyExists` when there is one, `LimitExceeded` when the owner has as many as it may.
    pub async fn create_cursor(&self, name: &str, at: Option<FeedPosition>) -> Result<Cursor> {
        let ask = ask!(CreateCursor {
            name: name.to_owned(),
            position: at,
        });
        self.call(ask).await
    }

    /// How far a consumer has come.
    ///
    /// # Errors
    ///
    /// `NotFound` if there is no such cursor.
    pub async fn cursor(&self, name: &str) -> Result<Cursor> {
        let name = name.to_owned();
        self.call(ask!(GetCursor { name })).await
    }

    /// Cursors, by owner and name.
    #[must_use]
    pub fn cursors(&self, of: CursorOwner) -> BoxStream<'static, Result<Cursor>> {
        let (owner, all) = match of {
            CursorOwner::Caller => (None, false),
            CursorOwner::Principal(owner) => (Some(owner), false),
            CursorOwner::Anyone => (None, true),
        };
        let limit = Some(CURSORS_PAGE);
        all_pages!(self, ask!(ListCursors { owner, all, limit }), cursors)
    }

    /// Notes that everything up to a position has been handled.
    ///
    /// # Errors
    ///
    /// `Conflict` when the cursor is further than that, `NotFound` if there is none.
    pub async fn acknowledge(
        &self,
        name: &str,
        until: FeedPosition,
        durability: Durability,
    ) -> Result<Cursor> {
        let ask = ask!(AcknowledgeCursor {
            name: name.to_owned(),
            position: until,
            durability,
        });
        self.call(ask).await
    }

    /// Takes a cursor back, or forward, to any position whose changes are kept.
    ///
    /// # Errors
    ///
    /// `NotFound` if there is no such cursor, or the changes are kept no longer.
    pub async fn rewind_cursor(&self, name: &str, to: FeedPosition) -> Result<Cursor> {
        let ask = ask!(RewindCursor {
            name: name.to_owned(),
            position: to,
            durability: Durability::Sync,
        });
        self.call(ask).await
    }

    /// Forgets how far a consumer has come.
    ///
    /// # Errors
    ///
    /// `NotFound` if there is no such cursor.
    pub async fn delete_cursor(&self, name: &str) -> Result<()> {
        let name = name.to_owned();
        self.call(ask!(DeleteCursor { name })).await
    }
}
