//! Validation of the JSON-RPC parameters that name a zone.
//!
//! A call is routed to its zone by its key and headers, before its body is read. A parameter can
//! therefore only confirm that zone, and a call that names another zone is rejected.

use nexus_api::ListZones;
use nexus_kernel::{Error, Result};

use crate::call::Call;

/// Every method accepts both parameters, which have the same meaning.
pub(crate) const PARAMETERS: [&str; 2] = ["zone_id", "tenant_id"];
/// What clients send when their user has named no zone. No zone can have this name.
const UNNAMED: &str = "default";

/// Rejects a parameter that names a zone other than the one in which the call runs.
pub(crate) fn check(call: &Call, parameter: &str, zone: &str) -> Result<()> {
    if is_current(call, zone) {
        return Ok(());
    }
    Err(Error::unsupported(format!(
        "`{parameter}` names another zone than the one this call runs in; use a key of \
         that zone, or select the zone with the header X-Nexus-Zone-ID (in Python, set \
         client.tenant_id)"
    ))
    .with("zone", &call.caller().zone))
}

pub(crate) fn is_current(call: &Call, zone: &str) -> bool {
    zone == call.caller().zone || zone == UNNAMED
}

/// Returns whether a zone with this name exists and the caller's key can access it.
pub(crate) async fn can_enter(call: &Call, zone: &str) -> bool {
    // Only administrators of the root zone may list the zones.
    let listed = call.run(ListZones::default()).await;
    listed.is_ok_and(|all| all.iter().any(|one| one.name == zone))
}
