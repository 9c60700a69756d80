//! Guests: users and agents that enter a zone through a mount.
//!
//! A guest's id is `@HOME/ID`, where `HOME` is the name of a zone on the same node or `peer.NAME`
//! for another cluster. The groups that it has at home are named in the same way. No local user or
//! agent can have such an id.

use nexus_api::MOUNT_ENDED;
use nexus_kernel::Error;

use crate::{Delegation, Revocation};

/// The group of all users and agents of a zone, as other zones name it after `@HOME/`.
pub const EVERYONE: &str = "+everyone";
/// The group of a zone's administrators, as other zones name it after `@HOME/`.
pub const ADMINS: &str = "+admins";
/// The prefix that distinguishes the name of a peer from that of a zone.
pub const PEER: &str = "peer.";

/// The prefix of a home at a site that has joined a zone as a replica: `site.NAME` is the root zone
/// of that site, and `site.NAME.ZONE` is any other of its zones.
pub const SITE: &str = "site.";

/// The terms on which a caller from another zone is admitted. A guest has only the roles that were
/// granted to it or its groups, and only at or below the mounted directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Guest {
    /// The zone or peer that holds the mount.
    pub from: String,
    /// The inode of the mounted directory.
    pub directory: u64,
    /// The guest's groups at home, each as `@HOME/NAME`.
    pub groups: Vec<String>,
    /// The delegation through which the guest received its rights at home.
    pub delegation: Option<Delegation>,
    /// Whether the mount is read-only.
    pub read_only: bool,
    /// The number of mounts that the request has crossed.
    pub depth: usize,
    /// Revoked when the mount ends.
    pub mount: Revocation,
    /// Revoked with the guest's key at home, if that is on this node.
    pub key: Revocation,
}

/// Returns the name that `id` of the zone or peer `home` has elsewhere.
#[must_use]
pub fn qualify(home: &str, id: &str) -> String {
    ["@", home, "/", id].concat()
}

/// Splits a guest's id into its home and its id there. Returns `None` for a local id.
#[must_use]
pub fn split(id: &str) -> Option<(&str, &str)> {
    id.strip_prefix('@')?.split_once('/')
}

/// Returns the error for a request through a mount that was unmounted or revoked.
#[must_use]
pub fn mount_ended() -> Error {
    Error::denied(
        "this mount has ended, because it was unmounted or its share was revoked; remove the \
         mount point with `nexus zones unmount`, and mount it again if you still need it (after a \
         revocation, its owner must share it again first)",
    )
    .with(MOUNT_ENDED, true)
}
