//! Refuses requests that know the inode numbers of a replaced copy of a zone.

use nexus_kernel::{Error, Result};

/// `current` returns the zone's numbering, and whether its mode is being changed. A client must not
/// learn the numbering during the change, when the former copy may still answer.
pub(crate) fn check_numbering(
    request_id: Option<&str>,
    current: impl FnOnce() -> Option<(u64, bool)>,
) -> Result<()> {
    let Some(known) = request_id.and_then(nexus_client::numbering_of) else {
        return Ok(());
    };
    match current().filter(|(current, _)| *current > known) {
        None => Ok(()),
        Some((_, true)) => Err(Error::unavailable(
            "this site's copy of the zone is being replaced; try again",
        )
        .with(nexus_service_api::RETRY_AFTER_MS, 500)),
        Some((current, false)) => Err(Error::conflict(
            "this site's copy of the zone was replaced, so its files have other inode numbers; open \
             them again by path",
        )
        .with(nexus_client::NUMBERING, current)),
    }
}
