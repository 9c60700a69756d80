//! Hands the rule of a record of reads down to subzones. Each zone records its own reads.

use async_trait::async_trait;
use nexus_kernel::Result;
use nexus_service_api::Context;
use serde_json::{Value, json};

use crate::mounts::rules::{Parent, Subzone};
use crate::site::{InheritableRules, Site};
use crate::transport::calls::unreadable;

pub(crate) struct ReadAuditRules;

#[async_trait]
impl InheritableRules for ReadAuditRules {
    fn name(&self) -> &'static str {
        "reads"
    }

    async fn hand_down(&self, parent: &Site, subzone: &Subzone) -> Result<Value> {
        let files = parent.state.files(&Context::system());
        Ok(json!(files.read_audit_on(&subzone.chain)))
    }

    async fn inherit(&self, subzone: &Site, _: &Parent, rules: &Value) -> Result<()> {
        let rule = serde_json::from_value(rules.clone()).map_err(|_| unreadable())?;
        let files = subzone.state.files(&Context::system());
        files.inherit_read_audit(rule).await
    }
}
