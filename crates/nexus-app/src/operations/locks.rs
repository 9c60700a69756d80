//! Handlers for the operations that acquire, extend, release and list locks.

use std::time::Duration;

use nexus_api::{AcquireLock, ExtendLock, ForceUnlock, InspectLock, ListLocks, ReleaseLock};
use nexus_fs::LockQuery;

use super::Table;
use crate::audit::note_wait;
use crate::paging::page_limit;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, ask: AcquireLock| async move {
        note_wait(ask.wait_ms > 0);
        let granted = call.files.acquire_lock(&ask.resource, ask.options()?);
        call.zone()?.until_closing(granted).await
    });
    table.serve(|call, ask: ExtendLock| async move {
        let ttl = Duration::from_millis(ask.ttl_ms);
        let extended = call
            .files
            .extend_lock(&ask.resource, ask.token, ttl, ask.durability);
        extended.await
    });
    table.serve(|call, ask: ReleaseLock| async move {
        let released = call
            .files
            .release_lock(&ask.resource, ask.token, ask.durability);
        released.await.map(Into::into)
    });
    table.serve(
        |call, ask: InspectLock| async move { call.files.inspect_lock(&ask.resource).await },
    );
    table.serve(|call, ask: ListLocks| async move {
        let query = LockQuery {
            path_prefix: ask.path_prefix,
            holder: ask.holder,
            limit: page_limit(ask.limit)?,
            cursor: ask.cursor,
        };
        call.files.list_locks(query).await
    });
    table.serve(|call, ask: ForceUnlock| async move {
        call.files.force_unlock(&ask.resource, ask.token).await
    });
}
