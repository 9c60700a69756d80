//! Locks: leases on a file, a directory or a free name.

use std::time::Duration;

use futures::stream::BoxStream;
use nexus_api::{
    AcquireLock, AcquireOptions, ExtendLock, ForceUnlock, Forced, InspectLock, Lease, ListLocks,
    LockState, ReleaseLock, ask,
};
use nexus_kernel::{Durability, Result, Revision};
use nexus_macros::compile_once;

use crate::connection::Client;
use crate::options::{LockQuery, millis};
use crate::paging::all_pages;

#[compile_once]
impl Client {
    /// Asks for a lease on a file or directory, `/a/path` or `ino:42`, or on a free name,
    /// `name:deploy`. Who waits is served in the order of asking; dropping the future leaves
    /// the queue.
    ///
    /// # Errors
    ///
    /// `Conflict`, with who holds it, when the lock is taken until the wait ends; `NotFound`,
    /// `PermissionDenied`, `InvalidArgument`, `LimitExceeded`.
    pub async fn acquire_lock(&self, resource: &str, options: AcquireOptions) -> Result<Lease> {
        self.call(AcquireLock::new(resource, options)).await
    }

    /// Lets a lease hold for `ttl` from now on; never for less long than it did.
    ///
    /// # Errors
    ///
    /// `Conflict` when the lease has ended, `NotFound` when then nobody holds the lock;
    /// `PermissionDenied` for a lease of another principal.
    pub async fn extend_lock(
        &self,
        resource: &str,
        token: u64,
        ttl: Duration,
        durability: Durability,
    ) -> Result<Lease> {
        let ask = ask!(ExtendLock {
            resource: resource.to_owned(),
            token,
            ttl_ms: millis(ttl),
            durability,
        });
        self.call(ask).await
    }

    /// Gives a lease up.
    ///
    /// # Errors
    ///
    /// As [`extend_lock`](Self::extend_lock); who may not read what the lock is on is told no more
    /// than `NotFound` of what others hold.
    pub async fn release_lock(
        &self,
        resource: &str,
        token: u64,
        durability: Durability,
    ) -> Result<Revision> {
        let ask = ask!(ReleaseLock {
            resource: resource.to_owned(),
            token,
            durability,
        });
        Ok(self.call(ask).await?.revision)
    }

    /// Who holds a lock and who waits for it.
    ///
    /// # Errors
    ///
    /// `NotFound` when nobody does; `PermissionDenied`.
    pub async fn inspect_lock(&self, resource: &str) -> Result<LockState> {
        let resource = resource.to_owned();
        self.call(ask!(InspectLock { resource })).await
    }

    /// The locks that somebody holds or waits for.
    #[must_use]
    pub fn list_locks(&self, query: LockQuery) -> BoxStream<'static, Result<LockState>> {
        let ask = ask!(ListLocks { ..query.{path_prefix, holder} });
        all_pages!(self, ask, locks)
    }

    /// Ends leases whoever holds them: one, or all. Those of others take admin rights, unless they
    /// have expired.
    ///
    /// # Errors
    ///
    /// `NotFound` when there is no such lease; `PermissionDenied`.
    pub async fn force_unlock(&self, resource: &str, token: Option<u64>) -> Result<Forced> {
        let resource = resource.to_owned();
        self.call(ask!(ForceUnlock { resource, token })).await
    }
}
