//! How far consumers of the change feed have come.

use nexus_api::{
    AcknowledgeCursor, CreateCursor, DeleteCursor, GetCursor, ListCursors, RewindCursor,
};
use nexus_fs::CursorOwner;

use super::Table;
use crate::paging::page_limit;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, ask: CreateCursor| async move {
        let name = ask.name.parse()?;
        call.files.create_cursor(&name, ask.position).await
    });
    table.serve(|call, ask: ListCursors| async move {
        let of = match (ask.all, ask.owner) {
            (true, _) => CursorOwner::Anyone,
            (false, Some(owner)) => CursorOwner::Principal(owner),
            (false, None) => CursorOwner::Caller,
        };
        let limit = page_limit(ask.limit)?;
        call.files.cursors(&of, limit, ask.cursor.as_deref()).await
    });
    table.serve(|call, ask: GetCursor| async move { call.files.cursor(&ask.name.parse()?).await });
    table.serve(|call, ask: DeleteCursor| async move {
        call.files.delete_cursor(&ask.name.parse()?).await.map(drop)
    });
    table.serve(|call, ask: AcknowledgeCursor| async move {
        let name = ask.name.parse()?;
        call.files
            .acknowledge(&name, ask.position, ask.durability)
            .await
    });
    table.serve(|call, ask: RewindCursor| async move {
        let name = ask.name.parse()?;
        call.files.rewind_cursor(&name, ask.position).await
    });
}
