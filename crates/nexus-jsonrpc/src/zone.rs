//! The parameters that name a zone.
//!
//! A call reaches its zone by its key and headers, before its body is read. So a parameter can
//! confirm that zone, and a call that names another one is refused.

use nexus_api::ListZones;
use nexus_kernel::{Error, Result};

use crate::call::Call;

/// Every method takes both, and they mean the same.
pub(crate) const PARAMETERS: [&str; 2] = ["zone_id", "tenant_id"];
/// What clients send when their user has named no zone. No zone can have this name.
const UNNAMED: &str = "default";

/// Refuses a parameter that names another zone than the one the call runs in.
pub(crate) fn check(call: &Call, parameter: &str, zone: &str) -> Result<()> {
    if is_current(call, zone) {
        return Ok(());
    }
    Err(Error::unsupported(format!(
        "`{parameter}` names another zone than the one this call runs in; use a key of that zone, or \
         choose it with the header X-Nexus-Zone-ID (in Python, set client.tenant_id)"
    ))
    .with("zone", &call.caller().zone))
}

pub(crate) fn is_current(call: &Call, zone: &str) -> bool {
    zone == call.caller().zone || zone == UNNAMED
}

/// Whether a zone of this name exists and the caller's key opens it.
pub(crate) async fn can_enter(call: &Call, zone: &str) -> bool {
    // Only administrators of the root zone may list the zones.
    let listed = call.run(ListZones::default()).await;
    listed.is_ok_and(|all| all.iter().any(|one| one.name == zone))
}
