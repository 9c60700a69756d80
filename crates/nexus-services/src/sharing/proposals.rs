//! Hides the forks of [proposals](nexus_api::proposal_paths) from everybody who has not entered them,
//! including administrators.

use nexus_api::proposal_paths::{contains, id_of, split};
use nexus_service_api::{Principal, PrincipalKind};

/// Returns whether a path is in a proposal that is closed to the caller. A guest's access to a subfork
/// depends on the mount that it came through.
pub(super) fn is_closed(who: &Principal, path: &str) -> bool {
    who.kind != PrincipalKind::System
        && match id_of(path) {
            Some(id) => who.entered_proposal() != Some(id),
            None => who.guest().is_none() && contains(path),
        }
}

/// Returns whether listings leave a path out. None shows the top directory of a proposal.
pub(super) fn is_unlisted(who: &Principal, path: &str) -> bool {
    is_closed(who, path) || split(path).is_some_and(|(top, _)| top == path)
}
