//! The methods with which a zone's host and its services use the storage quota.

use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_tree::quota::allowances::Allowances;
use nexus_tree::quota::{DerivedData, Measure};

use crate::zone::Zone;

#[compile_once]
impl Zone {
    /// Sets a storage quota that the zone's own administrators cannot change. It is not stored.
    pub fn impose_storage_quota(&self, bytes: Option<u64>) {
        let meter = &self.shared.quotas.storage;
        meter.change_limits(|limits| limits.imposed = bytes);
    }

    /// Returns the zone's part in the quotas that span subzones.
    #[doc(hidden)]
    #[must_use]
    pub fn allowances(&self) -> Allowances<'_> {
        self.shared.allowances()
    }

    /// Counts derived data as part of the zone's storage. `measure` should not hold the zone.
    pub fn count_as_storage(&self, kind: DerivedData, measure: Measure) {
        self.shared.quotas.storage.include(kind, measure);
    }

    /// Returns the bytes that count against the storage quota, if the zone has one.
    #[must_use]
    pub fn storage_used(&self) -> Option<u64> {
        self.shared.quotas.storage.used()
    }

    /// Returns the zone's limits on live bytes and on storage.
    #[must_use]
    pub fn byte_limits(&self) -> (Option<u64>, Option<u64>) {
        self.shared.byte_limits()
    }

    /// Checks that this many more bytes fit into the storage quota.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` with the fact `quota_storage`.
    pub async fn check_storage(&self, bytes: u64) -> Result<()> {
        self.shared.quotas.storage.check(bytes).await
    }
}
