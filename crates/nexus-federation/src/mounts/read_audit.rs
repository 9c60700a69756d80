//! Hands the rule of a record of reads down to subzones, and on to a restored zone. Each zone records
//! its own reads.

use async_trait::async_trait;
use nexus_api::{ReadAudit, SetReadAudit, ask};
use nexus_fs::ReadAuditRule;
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::Context;
use serde_json::{Value, json};

use crate::mounts::rules::{Parent, Subzone};
use crate::site::{InheritableRules, Site};
use crate::transport::calls::unreadable;
use crate::transport::messages::Replaced;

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

/// Returns the rules that are in force, except the one from the parent zone.
fn own_rules(audits: Vec<ReadAudit>) -> Vec<ReadAuditRule> {
    let own = audits.into_iter().filter(|it| !it.stopped && !it.inherited);
    own.map(|it| ReadAuditRule {
        keep_ms: it.keep_ms,
        max_bytes: it.max_bytes,
        stopped: false,
        path: it.path,
    })
    .collect()
}

#[compile_once]
impl Site {
    /// Adds the records of reads to the description of this zone, which a restore will replace.
    pub(super) async fn note_read_audits(&self, replaced: &mut Replaced) -> Result<()> {
        let files = self.state.files(&Context::system());
        let audits = files.read_audits("/").await?;
        replaced.had_recorded_reads = audits.iter().any(|it| it.bytes > 0);
        replaced.read_audits = own_rules(audits);
        Ok(())
    }

    /// Goes on recording the reads that the replaced zone recorded, and returns what is lost.
    pub(super) async fn keep_read_audits(&self, replaced: &Replaced) -> Result<Vec<String>> {
        let (files, mut lost) = (self.state.files(&Context::system()), Vec::new());
        let restored = own_rules(files.read_audits("/").await?);
        for rule in &replaced.read_audits {
            let request = ask!(SetReadAudit {
                path: rule.path.clone(),
                keep_ms: Some(rule.keep_ms),
                max_bytes: Some(rule.max_bytes)
            });
            if !restored.contains(rule)
                && let Err(error) = files.set_read_audit(&request).await
            {
                lost.push(format!(
                    "the reads of {} are no longer recorded ({}); see `nexus --zone {} audit list`",
                    rule.path,
                    error.message(),
                    self.state.name
                ));
            }
        }
        if replaced.had_recorded_reads {
            lost.push(
                "the record of reads has lost any entries that are newer than the backup"
                    .to_owned(),
            );
        }
        Ok(lost)
    }
}
