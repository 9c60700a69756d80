//! Handlers for the operations on consistency modes and sites, and for the calls that sites make.

use nexus_api::GetZoneStatus;
use nexus_dispatch::requests::Raw;
use nexus_federation::Site;
use nexus_kernel::{Error, Result};
use nexus_proto::v1::SiteReply;

use super::{Call, Table};
use crate::errors::stopping;

/// Returns the zone of a request that waits for other sites.
fn site(call: &Call) -> Result<Site> {
    crate::audit::note_wait(true);
    call.zone()?.site()
}

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, request: GetZoneStatus| async move {
        site(&call)?.zone_status(call.context(), request.zone).await
    });
    table.serve(|call, request| async move {
        site(&call)?
            .set_consistency(call.context().clone(), request)
            .await
    });
    table.serve(|call, request| async move {
        site(&call)?
            .share_replica(call.context().clone(), request)
            .await
    });
    table.serve(|call, request| async move {
        site(&call)?
            .join_replica(call.context().clone(), request)
            .await
    });
    table.serve(|call, request| async move {
        site(&call)?
            .remove_site(call.context().clone(), request)
            .await
    });
    table.serve(|call, request| async move {
        let site = site(&call)?;
        call.zone()?
            .until_closing(site.wait_for_replication(call.context(), request))
            .await
    });
    table.serve_message(|call, Raw(request)| async move {
        let body = site(&call)?.enrol(request).await?;
        Ok(Raw(SiteReply {
            body,
            ..SiteReply::default()
        }))
    });
    table.serve_message(|call, Raw(message)| async move {
        let (site, closing) = (site(&call)?, &call.zone()?.app.closing);
        let reply = closing
            .run_until_cancelled(site.receive(call.context(), message))
            .await;
        reply
            .ok_or_else(stopping)
            .map_err(Error::outcome_unknown)?
            .map(Raw)
    });
}
