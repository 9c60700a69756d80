//! Handlers for the operations on the record of reads.

use nexus_api::{ListReadAudits, ListReads, SetReadAudit};
use nexus_federation::Feature;
use nexus_kernel::{Error, Result};

use super::Table;
use crate::local::Call;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, request: SetReadAudit| async move {
        if !request.stop {
            check_members_observe_reads(&call).await?;
        }
        call.files.set_read_audit(&request).await
    });
    table.serve(|call, request: ListReadAudits| async move {
        call.files
            .read_audits(request.path.as_deref().unwrap_or("/"))
            .await
    });
    table
        .serve(|call, request: ListReads| async move { call.files.recorded_reads(&request).await });
}

/// Refuses a rule that would keep an older member from opening the zone.
pub(super) async fn check_members_observe_reads(call: &Call) -> Result<()> {
    call.files.check_administers().await?;
    // Both came with the same release as subzones.
    if let Some(member) = call
        .zone()
        .ok()
        .and_then(|zone| zone.services.member.as_ref())
        && member.has_older_member(Feature::Subzones).await
    {
        return Err(Error::unsupported(
            "a member of the cluster runs a version without records of reads and `bulk-read` hooks; upgrade it first",
        ));
    }
    Ok(())
}
