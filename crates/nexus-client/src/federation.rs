//! [`Federation`]: the client methods that mount zones, and share directories between clusters.

use nexus_api::{
    Invitation, JoinZone, ListMounts, MountFilter, MountZone, Replicated, ReplicationLevel,
    ShareZone, UnmountZone, UnshareZone, WaitForReplication, ZoneMount, ZoneShare, ask,
};
use nexus_kernel::{Result, Revision};
use nexus_macros::compile_once;

use crate::connection::Client;

/// The calls that build one tree out of several zones. [`Client::federation`] returns it.
///
/// ```no_run
/// # async fn example(bob: nexus_client::Client, alice: nexus_client::Client) -> nexus_client::Result<()> {
/// use nexus_api::{Role, ShareZone, ask};
///
/// let share = ask!(ShareZone {
///     path: "/team/specs".to_owned(),
///     role: Role::Editor,
///     url: Some("https://bob.example:2026".to_owned()),
/// });
/// let invited = bob.federation().share(share).await?;
/// alice.federation().join(&invited.invitation, "/partners/specs", "bob").await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Federation<'a>(&'a Client);

impl Client {
    /// Returns how far the zone of a path has replicated its changes up to a revision. It does not wait.
    ///
    /// # Errors
    ///
    /// Returns `Conflict` if a failover has lost the revision.
    pub async fn replication(&self, path: &str, revision: Revision) -> Result<Replicated> {
        let (path, revision, level) = (path.to_owned(), Some(revision.0), ReplicationLevel::Local);
        self.call(ask!(WaitForReplication {
            path,
            revision,
            level
        }))
        .await
    }

    /// Returns the calls for mounts and peers. The less common ones are sent with
    /// [`call`](Self::call).
    #[must_use]
    pub const fn federation(&self) -> Federation<'_> {
        Federation(self)
    }
}

#[compile_once]
impl Federation<'_> {
    /// Shares a directory with another cluster, and returns a one-time invitation.
    ///
    /// # Errors
    ///
    /// Returns `PermissionDenied` unless the caller is an operator who owns the directory, and
    /// `InvalidArgument` if the node has no URL that another cluster can use safely.
    pub async fn share(&self, share: ShareZone) -> Result<Invitation> {
        self.0.call(share).await
    }

    /// Accepts an invitation and mounts its directory at `path`. `peer` is the name that the other
    /// cluster gets here.
    ///
    /// # Errors
    ///
    /// Returns `PermissionDenied` if the invitation was used, has expired or is for another
    /// cluster, `AlreadyExists` if the path is taken, and `Unavailable` if the peer does not answer.
    pub async fn join(&self, invitation: &str, path: &str, peer: &str) -> Result<ZoneMount> {
        let (invitation, path, peer) = (invitation.to_owned(), path.to_owned(), peer.to_owned());
        self.0
            .call(ask!(JoinZone {
                invitation,
                path,
                peer
            }))
            .await
    }

    /// Ends one share, given by its id, or all shares of a directory with peers.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if there is no such share.
    pub async fn unshare(&self, share: &str) -> Result<Vec<ZoneShare>> {
        let share = share.to_owned();
        self.0.call(ask!(UnshareZone { share })).await
    }

    /// Mounts `ZONE:/directory` or `PEER:/directory` at `path`.
    ///
    /// # Errors
    ///
    /// Returns `AlreadyExists` if the path is taken, and `InvalidArgument` for a cycle of mounts.
    pub async fn mount(&self, source: &str, path: &str, read_only: bool) -> Result<ZoneMount> {
        let (source, path) = (source.to_owned(), path.to_owned());
        self.0
            .call(ask!(MountZone {
                source,
                path,
                read_only
            }))
            .await
    }

    /// Removes a mount point. The mounted files are not affected.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the path is not a mount point.
    pub async fn unmount(&self, path: &str) -> Result<ZoneMount> {
        let path = path.to_owned();
        self.0.call(ask!(UnmountZone { path })).await
    }

    /// Lists the mounts that the caller can see, including those inside mounted zones.
    ///
    /// # Errors
    ///
    /// Returns `Unavailable` if the node cannot be reached. A mounted zone that does not answer is
    /// listed with its problem.
    pub async fn mounts(&self) -> Result<Vec<ZoneMount>> {
        self.0.call(ListMounts::default()).await
    }

    /// Returns whether a path is the mount point of anything but a subzone or its part of a fork.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the directory above the path does not exist.
    pub async fn is_border(&self, path: &str) -> Result<bool> {
        let above = path.rfind('/').map(|end| path[..end.max(1)].to_owned());
        // A node without subzones ignores the filter, and so lists all of its mounts.
        let list = ask!(ListMounts {
            path: above,
            unchecked: true,
            only: MountFilter::Borders
        });
        Ok(self
            .0
            .call(list)
            .await?
            .iter()
            .any(|mount| mount.path == path))
    }
}
