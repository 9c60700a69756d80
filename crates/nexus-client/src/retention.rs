//! Client methods that manage retention policies. They require admin rights.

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
    /// Sets how much history is kept for the paths that match a glob.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` for an invalid pattern or limit, `LimitExceeded` if there are too
    /// many policies, and `PermissionDenied` without admin rights.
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

    /// Lists the retention policies, ordered by pattern.
    ///
    /// # Errors
    ///
    /// Returns `PermissionDenied` without admin rights.
    pub async fn retention(&self) -> Result<Vec<RetentionPolicy>> {
        self.call(ListRetention::default()).await
    }

    /// Removes a retention policy. History that was already deleted is not restored.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if no policy has this pattern, and `PermissionDenied` without admin
    /// rights.
    pub async fn remove_retention(&self, pattern: &str) -> Result<()> {
        let pattern = pattern.to_owned();
        self.call(ask!(RemoveRetention { pattern })).await.map(drop)
    }

    /// Deletes all history that the policies no longer keep. A dry run only counts it.
    ///
    /// # Errors
    ///
    /// Returns `PermissionDenied` without admin rights, and `LimitExceeded` if a dry run would
    /// cover too much history.
    pub async fn run_retention(&self, dry_run: bool) -> Result<CompactReport> {
        self.call(ask!(RunRetention { dry_run })).await
    }
}
