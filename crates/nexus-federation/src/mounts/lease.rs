//! The side of the [topology lock](crate::mounts::topology) that holds it.
//!
//! A zone that makes a mount holds the lock as a lease, which it loses if it falls silent or the root
//! zone changes its node. Safety does not depend on time: the holder writes the mount's row and the
//! reference, and creates the mount point only after [`TopologyLease::confirm`] has succeeded. Every
//! later holder therefore sees the row and the reference of each mount that comes to exist.

use std::time::Duration;

use nexus_kernel::{Error, Result};
use nexus_service_api::RETRY_AFTER_MS;
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::site::Site;
use crate::transport::calls::RootCall;

const RENEW_EVERY: Duration = Duration::from_secs(2);

/// A lease on the topology lock, which is renewed until this value is dropped.
pub(crate) struct TopologyLease<'a> {
    site: &'a Site,
    id: String,
    _held: oneshot::Sender<()>,
}

impl TopologyLease<'_> {
    /// Checks that nobody else has held the lock since the lease was granted.
    pub(crate) async fn confirm(&self) -> Result<()> {
        if self.site.renew_lease(&self.id).await? {
            return Ok(());
        }
        Err(Error::unavailable(
            "the mount was not made, because the root zone moved or was out of reach meanwhile; try again",
        )
        .with(RETRY_AFTER_MS, 1))
    }
}

impl Site {
    /// Keeps other mounts from being added, and zones from being destroyed, while the lease lasts.
    pub(crate) async fn lock_topology(&self) -> Result<TopologyLease<'_>> {
        let (id, (held, dropped)) = (self.state.random(), oneshot::channel());
        // The task starts first, so that it also releases a lease whose response was lost.
        tokio::spawn(self.clone().keep_lease(id.clone(), dropped));
        let lock = || RootCall::Lock { lease: id.clone() };
        while !self.call_root::<bool>(lock()).await? {}
        Ok(TopologyLease {
            site: self,
            id,
            _held: held,
        })
    }

    async fn renew_lease(&self, id: &str) -> Result<bool> {
        let lease = id.to_owned();
        self.call_root(RootCall::Renew { lease }).await
    }

    async fn keep_lease(self, lease: String, dropped: oneshot::Receiver<()>) {
        let renewing = async {
            loop {
                sleep(RENEW_EVERY).await;
                // A lost lease is reported by `confirm`.
                _ = self.renew_lease(&lease).await;
            }
        };
        tokio::select! {
            biased;
            _ = dropped => {}
            () = renewing => {}
        }
        if let Err(error) = self.call_root::<()>(RootCall::Unlock { lease }).await {
            tracing::debug!(
                ?error,
                "cannot release the topology lock; its lease will expire"
            );
        }
    }
}
