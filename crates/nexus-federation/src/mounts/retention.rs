//! Hands the retention policies down to subzones.

use async_trait::async_trait;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use nexus_kernel::Result;
use nexus_service_api::Context;
use nexus_service_api::guest::mount_ended;
use serde_json::Value;

use crate::mounts::rules::{Parent, Subzone};
use crate::site::{InheritableRules, Site};
use crate::transport::calls::unreadable;

pub(crate) struct RetentionRules;

#[async_trait]
impl InheritableRules for RetentionRules {
    fn name(&self) -> &'static str {
        "retention"
    }

    async fn hand_down(&self, parent: &Site, subzone: &Subzone) -> Result<Value> {
        let files = parent.state.files(&Context::system());
        let point = *subzone.chain.last().ok_or_else(mount_ended)?;
        let policies = files.retention_for_subzone(&subzone.path, point).await?;
        Ok(policies.map(|it| BASE64_STANDARD.encode(it)).into())
    }

    async fn inherit(&self, subzone: &Site, _: &Parent, rules: &Value) -> Result<()> {
        let policies = rules.as_str().map(|it| BASE64_STANDARD.decode(it));
        let policies = policies.transpose().map_err(|_| unreadable())?;
        let files = subzone.state.files(&Context::system());
        files.inherit_retention(policies).await
    }
}
