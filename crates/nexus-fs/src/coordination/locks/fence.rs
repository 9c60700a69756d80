//! Fencing: the guards that let a change commit only while the leases it names are held.

use nexus_kernel::{Error, Guard, Kind, Result, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::{Action, FENCES_MAX, Fence};

use super::resource::leased_target;
use super::rows::{lease_key, read_lease};
use crate::caller::Caller;
use crate::session::Session;
use crate::time::format_rfc3339;

/// The start of the resource of an [expiring fence](Session::expiring_fence). Its end follows.
const UNTIL: &str = "until:";

#[compile_once]
impl Session {
    /// Checks the caller's fences for a change at another site, and returns the time until the first
    /// of their leases expires.
    ///
    /// # Errors
    ///
    /// `Conflict` if a lease is not held, and `PermissionDenied` if the caller may not read its
    /// resource.
    #[doc(hidden)]
    pub async fn nanos_left_on_fences(&self) -> Result<i64> {
        let (now, mut first) = (self.zone.now(), i64::MAX);
        for fence in fences_of(&self.caller)? {
            let (_, until) = check_fence(&self.caller, fence, now).await?;
            first = first.min(until.0);
        }
        Ok(first.saturating_sub(self.zone.now().0))
    }
}

impl Session {
    /// Returns a fence that stands for leases at another site, which were found to last `until`.
    #[doc(hidden)]
    #[must_use]
    pub fn expiring_fence(token: u64, until: Timestamp) -> Fence {
        let resource = format!("{UNTIL}{}", until.0).into();
        Fence { token, resource }
    }
}

/// Checks that every lease fencing a request is live at `now`, and returns guards that fail if one
/// of those leases changes.
///
/// # Errors
///
/// `Conflict` if a lease is not held, and `PermissionDenied` if the caller may not read its
/// resource.
pub(crate) async fn fence_guards(caller: &Caller, now: Timestamp) -> Result<Vec<Guard>> {
    let mut guards = Vec::new();
    for fence in fences_of(caller)? {
        guards.extend(check_fence(caller, fence, now).await?.0);
    }
    Ok(guards)
}

fn fences_of(caller: &Caller) -> Result<&[Fence]> {
    let fences = &caller.context.fences;
    if fences.len() > FENCES_MAX {
        return Err(
            Error::limit("a request can have at most 8 fences").with("fences", fences.len())
        );
    }
    Ok(fences)
}

/// Checks that one lease is live at `now`. Returns a guard on its row, if this zone has it, and its
/// expiry.
async fn check_fence(
    caller: &Caller,
    fence: &Fence,
    now: Timestamp,
) -> Result<(Option<Guard>, Timestamp)> {
    let end = fence.resource.strip_prefix(UNTIL);
    if let Some(until) = end.and_then(|it| it.parse().ok()).map(Timestamp) {
        return match now < until {
            true => Ok((None, until)),
            false => Err(Error::conflict(
                "the lease that fences this change may have expired since the zone's home site \
                 confirmed it; try again, with a longer lease",
            )
            .with("token", fence.token)),
        };
    }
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
        let guard = Guard::RevisionIs(lease_key(&target.lock, row.stamp), row.revision);
        return Ok((Some(guard), row.until()));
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
