//! Handlers for the conflicts between the sites of an eventual zone.

use nexus_api::{ConflictPage, ListConflicts, ResolveConflict};
use nexus_federation::mechanisms::Synchroniser;
use nexus_fs::At;
use nexus_kernel::Error;

use super::{Call, Table};
use crate::paging::page_limit;

/// Returns the zone's synchroniser, if the zone is in eventual mode.
pub(super) fn eventual(call: &Call) -> Option<&dyn Synchroniser> {
    let synchroniser = call.services().ok()?.mechanisms.synchroniser.as_deref();
    synchroniser.filter(|it| it.is_enabled())
}

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, mut request: ListConflicts| async move {
        request.limit = Some(page_limit(request.limit)?);
        call.files.lstat(&request.path, At::Latest).await?;
        match eventual(&call) {
            Some(zone) => zone.conflicts(&call.files, request).await,
            None => Ok(ConflictPage::default()),
        }
    });
    table.serve(|call, request: ResolveConflict| async move {
        let zone = eventual(&call).ok_or_else(|| {
            Error::not_found(
                "the path has no conflict, because its zone is not in eventual mode; see `nexus \
                 conflicts`",
            )
        })?;
        zone.resolve(&call.files, request).await.map(Into::into)
    });
}
