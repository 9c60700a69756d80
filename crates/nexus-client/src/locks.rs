//! Client methods that acquire, extend, release and inspect advisory locks.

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
    /// Acquires a lease on a file or directory (`/a/path` or `ino:42`), or on an arbitrary name
    /// (`name:deploy`). Waiters are served in order of arrival, and dropping the future leaves the
    /// queue.
    ///
    /// # Errors
    ///
    /// Returns `Conflict`, naming the holder, if the lock is still held when the wait ends. Can
    /// also return `NotFound`, `PermissionDenied`, `InvalidArgument` or `LimitExceeded`.
    pub async fn acquire_lock(&self, resource: &str, options: AcquireOptions) -> Result<Lease> {
        self.call(AcquireLock::new(resource, options)).await
    }

    /// Extends a lease to last for `ttl` from now. A lease is never shortened.
    ///
    /// # Errors
    ///
    /// Returns `Conflict` if the lease has ended, or `NotFound` if in addition nobody holds the
    /// lock. Returns `PermissionDenied` for another principal's lease.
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

    /// Releases a lease.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`extend_lock`](Self::extend_lock). A caller who may not read the
    /// locked resource gets only `NotFound` for the leases of others.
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

    /// Returns the holders and waiters of a lock.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the lock has neither, and `PermissionDenied` if the caller lacks
    /// access.
    pub async fn inspect_lock(&self, resource: &str) -> Result<LockState> {
        let resource = resource.to_owned();
        self.call(ask!(InspectLock { resource })).await
    }

    /// Lists the locks that have holders or waiters.
    #[must_use]
    pub fn list_locks(&self, query: LockQuery) -> BoxStream<'static, Result<LockState>> {
        let ask = ask!(ListLocks { ..query.{path_prefix, holder} });
        all_pages!(self, ask, locks)
    }

    /// Ends one lease or all leases on a lock, regardless of who holds them. Ending another
    /// principal's lease requires admin rights, unless it has expired.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the lease does not exist, and `PermissionDenied` if the caller lacks
    /// the rights.
    pub async fn force_unlock(&self, resource: &str, token: Option<u64>) -> Result<Forced> {
        let resource = resource.to_owned();
        self.call(ask!(ForceUnlock { resource, token })).await
    }
}
