//! Remembers the keys that write in a proposal beside its own, such as those of sub-agents, so that a
//! reviewer learns when one of them stops working.

use std::collections::BTreeSet;

use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::state::ProposalRecord;
use crate::site::Site;

const WRITERS_MAX: usize = 1_000;

#[compile_once]
impl Site {
    /// Records the caller's key before its change, which has been [admitted](Self::begin_change).
    pub(super) async fn note_writer(&self, who: &Context, id: &str) -> Result<()> {
        let Some(key) = who.principal.key_id.as_deref().filter(|key| *key != id) else {
            return Ok(());
        };
        let (records, system) = (&self.state.proposals.records, Context::system());
        if self.state.is_read_only || records.find(id)?.writers.contains(key) {
            return Ok(());
        }
        let with_key = || {
            let mut record = ProposalRecord::clone(&*records.find(id)?);
            record.writers.insert(key.to_owned());
            if record.writers.len() > WRITERS_MAX {
                return Err(Error::limit(
                    "nothing was changed, because 1,000 keys have written in this proposal; use one of \
                     them, or have the proposal accepted or rejected",
                ));
            }
            Ok(record)
        };
        records.put(&system, id, with_key).await.map(drop)
    }

    /// Forgets the writers of a proposal that has no changes. The caller [holds](Self::hold_proposal) it.
    pub(super) async fn forget_writers(&self, id: &str) {
        if let Err(error) = Box::pin(self.clear_writers(id)).await {
            tracing::warn!(zone = self.state.name, id, %error, "cannot forget a proposal's writers; its next decision does");
        }
    }

    async fn clear_writers(&self, id: &str) -> Result<()> {
        let (records, system) = (&self.state.proposals.records, Context::system());
        if records.find(id)?.writers.is_empty() {
            return Ok(());
        }
        let _paused = self.pause_author(id).await?;
        if self.proposal_is_empty(id).await? {
            let record = ProposalRecord {
                writers: BTreeSet::new(),
                ..ProposalRecord::clone(&*records.find(id)?)
            };
            records.put(&system, id, || Ok(record)).await?;
        }
        Ok(())
    }

    /// Returns a warning that names the writers whose keys no longer work.
    pub(super) async fn writers_warning(&self, id: &str) -> Result<Option<String>> {
        let Some(record) = self.state.proposals.records.get(id) else {
            return Ok(None);
        };
        let mut ended = Vec::new();
        for key in &record.writers {
            if self.key_warning(key).await?.is_some() {
                ended.push(key.as_str());
            }
        }
        Ok((!ended.is_empty()).then(|| {
            format!(
                "These keys have written in the proposal, and were revoked or have expired: {}.",
                ended.join(", ")
            )
        }))
    }
}
