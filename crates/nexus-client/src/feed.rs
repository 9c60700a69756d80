//! Client methods that watch the change feed and manage its cursors.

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

/// The number of cursors requested per page.
const CURSORS_PAGE: usize = 500;

#[compile_once]
impl Client {
    /// Streams the zone's commits as they happen, without gaps. The stream ends only with an error.
    /// To resume, watch again after the last record received.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` for an invalid pattern or a future position, `NotFound` for an
    /// unknown cursor or a position whose changes are no longer retained, and `LimitExceeded` if
    /// too many feeds are open.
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
        self.note_left_out(answer.metadata());
        let records = answer.into_inner();
        Ok(Box::pin(
            records.map(|record| received(record.map_err(from_status)?)),
        ))
    }

    /// Creates a cursor at the given position, or at the current end of the feed. Administrators
    /// can write the name as `OWNER/NAME` to create a cursor for another principal.
    ///
    /// # Errors
    ///
    /// Returns `AlreadyExists` if the cursor exists, and `LimitExceeded` if the owner has too many
    /// cursors.
    pub async fn create_cursor(&self, name: &str, at: Option<FeedPosition>) -> Result<Cursor> {
        let ask = ask!(CreateCursor {
            name: name.to_owned(),
            position: at,
        });
        self.call(ask).await
    }

    /// Returns a cursor with its position.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the cursor does not exist.
    pub async fn cursor(&self, name: &str) -> Result<Cursor> {
        let name = name.to_owned();
        self.call(ask!(GetCursor { name })).await
    }

    /// Lists cursors, ordered by owner and name.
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

    /// Advances a cursor to record that all changes up to a position have been handled.
    ///
    /// # Errors
    ///
    /// Returns `Conflict` if the cursor is already past the position, and `NotFound` if it does not
    /// exist.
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

    /// Moves a cursor backwards or forwards to any position whose changes are still retained.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the cursor does not exist or the changes are no longer retained.
    pub async fn rewind_cursor(&self, name: &str, to: FeedPosition) -> Result<Cursor> {
        let ask = ask!(RewindCursor {
            name: name.to_owned(),
            position: to,
            durability: Durability::Sync,
        });
        self.call(ask).await
    }

    /// Deletes a cursor.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the cursor does not exist.
    pub async fn delete_cursor(&self, name: &str) -> Result<()> {
        let name = name.to_owned();
        self.call(ask!(DeleteCursor { name })).await
    }
}
