//! Retention: how much of history is kept, and where. Needs a key with admin rights.

use nexus_api::{
    CompactReport, ListRetention, RemoveRetention, RetentionLimits, RetentionPolicy, RunRetention,
    SetRetention, ask,
};
use nexus_kernel::Result;
use nexus_macros::compile_once;

use crate::connection::Client;
use crate::options::millis;

#[compile_once]
impl Client {
    /// Sets how much history the paths that match a glob keep.
    ///
    /// # Errors
    ///
    /// `InvalidArgument`, `LimitExceeded`, `PermissionDenied`.
    pub async fn set_retention(
        &self,
        pattern: &str,
        limits: RetentionLimits,
    ) -> Result<RetentionPolicy> {
        let ask = ask!(SetRetention {
            pattern: pattern.to_owned(),
            max_age_ms: limits.max_age.map(millis),
            max_versions: limits.max_versions,
        });
        self.call(ask).await
    }

    /// How much history is kept where, by pattern.
    ///
    /// # Errors
    ///
    /// `PermissionDenied`.
    pub async fn retention(&self) -> Result<Vec<RetentionPolicy>> {
        self.call(ListRetention::default()).await
    }

    /// Removes a policy. What was collected stays collected.
    ///
    /// # Errors
    ///
    /// `NotFound`, `PermissionDenied`.
    pub async fn remove_retention(&self, pattern: &str) -> Result<()> {
        let pattern = pattern.to_owned();
        self.call(ask!(RemoveRetention { pattern })).await.map(drop)
    }

    /// Collects history to the end, or tells what would go.
    ///
    /// # Errors
    ///
    /// `PermissionDenied`, `LimitExceeded` for a dry run over too much.
    pub async fn run_retention(&self, dry_run: bool) -> Result<CompactReport> {
        self.call(ask!(RunRetention { dry_run })).await
    }
}
