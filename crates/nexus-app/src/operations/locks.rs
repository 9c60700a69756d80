//! Handlers for the operations that acquire, extend, release and list locks.

use std::time::Duration;

use nexus_api::{AcquireLock, ExtendLock, ForceUnlock, InspectLock, ListLocks, ReleaseLock};
use nexus_fs::LockQuery;

use super::Table;
use crate::audit::note_wait;
use crate::paging::page_limit;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, request: AcquireLock| async move {
        note_wait(request.wait_ms > 0);
        let granted = call
            .files
            .acquire_lock(&request.resource, request.options()?);
        call.zone()?.until_closing(granted).await
    });
    table.serve(|call, request: ExtendLock| async move {
        let ttl = Duration::from_millis(request.ttl_ms);
        let extended =
            call.files
                .extend_lock(&request.resource, request.token, ttl, request.durability);
        extended.await
    });
    table.serve(|call, request: ReleaseLock| async move {
        let released =
            call.files
                .release_lock(&request.resource, request.token, request.durability);
        released.await.map(Into::into)
    });
    table.serve(|call, request: InspectLock| async move {
        call.files.inspect_lock(&request.resource).await
    });
    table.serve(|call, request: ListLocks| async move {
        let query = LockQuery {
            path_prefix: request.path_prefix,
            holder: request.holder,
            limit: page_limit(request.limit)?,
            cursor: request.cursor,
        };
        call.files.list_locks(query).await
    });
    table.serve(|call, request: ForceUnlock| async move {
        call.files
            .force_unlock(&request.resource, request.token)
            .await
    });
}
