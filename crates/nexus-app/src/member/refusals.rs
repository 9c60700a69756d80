//! Passes a zone's audit trail to its next leader. The trail is a local file, so a move would
//! otherwise hide it.

use std::collections::HashSet;

use nexus_api::{ListRefusals, Refusal, ask};
use nexus_kernel::Result;
use nexus_service_api::Context;

use crate::ServedZone;

const PASSED_MAX: usize = 10_000;

/// Returns the most recent refusals, newest first.
pub(super) async fn recent(zone: &ServedZone) -> Result<Vec<Refusal>> {
    zone.services
        .audit()?
        .list(
            &Context::system(),
            ask!(ListRefusals {
                limit: Some(PASSED_MAX)
            }),
        )
        .await
}

/// Adds refusals to the trail. It has some of them if the zone has been here before.
pub(super) async fn adopt(zone: &ServedZone, refusals: Vec<Refusal>) -> Result<()> {
    let (audit, identity) = (zone.services.audit()?, |it: &Refusal| {
        (it.time.0, it.reason.clone())
    });
    let known = audit
        .list(&Context::system(), ListRefusals::default())
        .await?;
    let known: HashSet<_> = known.iter().map(identity).collect();
    for refusal in refusals
        .iter()
        .rev()
        .filter(|it| !known.contains(&identity(it)))
    {
        audit.note(refusal);
        tokio::task::consume_budget().await;
    }
    Ok(())
}
