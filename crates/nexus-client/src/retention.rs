//! Client methods that manage retention policies. They require admin rights.

use nexus_api::{
    CompactReport, ListRetention, RemoveRetention, RetentionLimits, RetentionPolicy, RunRetention,
    SetRetention, Thinning, ask,
};
use nexus_kernel::{Error, Result};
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
        self.set_thinning_retention(pattern, limits, Thinning::default())
            .await
    }

    /// Like [`set_retention`](Self::set_retention), and also thins out the history that is within
    /// the limits.
    ///
    /// # Errors
    ///
    /// As [`set_retention`](Self::set_retention), and `Unsupported` if the node is too old to thin
    /// history.
    pub async fn set_thinning_retention(
        &self,
        pattern: &str,
        limits: RetentionLimits,
        keep: Thinning,
    ) -> Result<RetentionPolicy> {
        let ask = ask!(SetRetention {
            pattern: pattern.to_owned(),
            max_age_ms: limits.max_age.map(millis),
            max_versions: limits.max_versions,
            keep,
        });
        let policy = self.call(ask).await?;
        if policy.keep != keep {
            return Err(Error::unsupported(
                "the node is too old to thin history, and set the policy without those rules; \
                 upgrade the node and set the policy again",
            ));
        }
        Ok(policy)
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
