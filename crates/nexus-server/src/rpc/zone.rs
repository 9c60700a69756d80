//! The parameters that name a zone.
//!
//! A call reaches its zone by its key and headers, before its body is read. So a parameter can
//! confirm that zone, and a call that names another one is refused.

use nexus_kernel::{Error, Result};
use nexus_service_api::Rights;

use super::call::Call;

/// Every method takes both, and they mean the same.
pub(super) const PARAMETERS: [&str; 2] = ["zone_id", "tenant_id"];
/// What clients send when their user has named no zone. No zone can have this name.
const UNNAMED: &str = "default";

/// Refuses a parameter that names another zone than the one the call runs in.
pub(super) fn check(call: &Call, parameter: &str, zone: &str) -> Result<()> {
    if is_current(call, zone) {
        return Ok(());
    }
    Err(Error::unsupported(format!(
        "`{parameter}` names another zone than the one this call runs in; use a key of that zone, or \
         choose it with the header X-Nexus-Zone-ID (in Python, set client.tenant_id)"
    ))
    .with("zone", &call.context.principal.zone))
}

pub(super) fn is_current(call: &Call, zone: &str) -> bool {
    zone == call.context.principal.zone || zone == UNNAMED
}

/// Whether a zone of this name exists and the caller's key opens it.
pub(super) async fn can_enter(call: &Call, zone: &str) -> bool {
    match call.shared.zones() {
        Ok((_, zones)) if call.context.principal.rights == Rights::Admin => {
            let listed = zones.list(&call.context).await;
            listed.is_ok_and(|all| all.iter().any(|one| one.name == zone))
        }
        _ => false,
    }
}
