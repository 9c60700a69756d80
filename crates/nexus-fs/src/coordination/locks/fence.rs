//! Fencing: the guards that let a change commit only while the leases it names are held.

use nexus_kernel::{Error, Guard, Kind, Result, Timestamp};
use nexus_service_api::{Action, FENCES_MAX, Fence};

use super::resource::leased_target;
use super::rows::{lease_key, read_lease};
use crate::caller::Caller;
use crate::time::format_rfc3339;

/// Checks that every lease fencing a request is live at `now`, and returns guards that fail if one
/// of those leases changes.
///
/// # Errors
///
/// `Conflict` if a lease is not held, and `PermissionDenied` if the caller may not read its
/// resource.
pub(crate) async fn fence_guards(caller: &Caller, now: Timestamp) -> Result<Vec<Guard>> {
    let fences = &caller.context.fences;
    if fences.len() > FENCES_MAX {
        return Err(
            Error::limit("a request can have at most 8 fences").with("fences", fences.len())
        );
    }
    let mut guards = Vec::with_capacity(fences.len());
    for fence in fences {
        guards.push(fence_guard(caller, fence, now).await?);
    }
    Ok(guards)
}

/// Checks that one lease is live at `now`, and returns a guard on its row.
async fn fence_guard(caller: &Caller, fence: &Fence, now: Timestamp) -> Result<Guard> {
    let target = match leased_target(caller, &fence.resource, Action::Read).await {
        Err(error) if error.kind() == Kind::NotFound => {
            return Err(stale(
                fence,
                "nothing exists at this path; name the resource as ino:NUMBER to follow \
                 renames",
            ));
        }
        target => target?,
    };
    let Some(row) = read_lease(&caller.tree, &target.lock, fence.token).await? else {
        return Err(stale(
            fence,
            "the lease was released, has expired or was ended by force",
        ));
    };
    if row.is_live(now) {
        return Ok(Guard::RevisionIs(
            lease_key(&target.lock, fence.token),
            row.revision,
        ));
    }
    Err(stale(fence, "the lease has expired").with("expired", format_rfc3339(row.until())))
}

/// Returns whether a change was refused because a lease that fences it is not held.
pub(crate) fn is_lost_lease_error(error: &Error) -> bool {
    error.kind() == Kind::Conflict && error.fact("token").is_some()
}

fn stale(fence: &Fence, reason: &'static str) -> Error {
    Error::conflict(
        "the lease that fences this change is not held; acquire the lock again and check what \
         has changed",
    )
    .with("resource", crate::path::shown(&fence.resource))
    .with("token", fence.token)
    .with("reason", reason)
}
