//! Handlers for the operations on quotas and storage usage.

use nexus_api::{CheckSpace, ListInodeQuotas, ListQuotas, MeasureStorage, SetQuota};
use nexus_fs::Ino;

use super::Table;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, request: ListQuotas| async move {
        let path = request.path.as_deref().unwrap_or("/");
        call.files.quotas(path).await
    });
    table.serve_message(|call, request: ListInodeQuotas| async move {
        call.files.quotas_of_inode(Ino(request.ino)).await
    });
    table.serve(|call, request: SetQuota| async move { call.files.set_quota(request).await });
    table.serve(
        |call, request: CheckSpace| async move { call.files.check_announced(&request).await },
    );
    table.serve(|call, request: MeasureStorage| async move {
        let path = request.path.as_deref().unwrap_or("/");
        call.files.storage_usage(path).await
    });
}
