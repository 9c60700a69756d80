//! Runs steps as this zone's part of a transaction across zones.

use nexus_kernel::{Durability, Error, Result};
use nexus_service_api::Action;
use serde::{Deserialize, Serialize};

use super::{ATTEMPTS_MAX, Step, TORN_MAX, apply_all, changed, kept_conflicting};
use crate::caller::Caller;
use crate::receipts::Receipt;
use crate::tree::format_with_prepared;
use crate::tx::{Preparation, Tx};
use crate::types::Changed;

/// The digest of the steps in a part's receipt. The request identifies the steps, and the content of
/// a moved file cannot be read again for a retry.
const WORK: u64 = 0;

/// What a zone does with its part of a transaction.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Phase {
    /// Stores the part, and holds it until the zone `decider` has an outcome.
    Prepare { id: String, decider: String },
    /// Commits the part together with the decision, unless the zone's epoch has changed.
    Decide {
        id: String,
        participants: Vec<String>,
        epoch: u64,
    },
    /// Returns the results of an earlier request with the same idempotency key.
    Replay,
}

#[nexus_macros::compile_once]
impl Caller {
    /// Runs a part. The results of a prepared part have the revision 0. Returns `None` if a replay
    /// finds no receipt, or if another phase finds one.
    pub async fn run_part(
        &self,
        steps: &[Step],
        phase: &Phase,
        receipt: Option<&Receipt>,
    ) -> Result<Option<Vec<Changed>>> {
        let preparation = match phase {
            Phase::Replay => return self.replay(receipt).await,
            Phase::Decide { .. } => None,
            Phase::Prepare { id, decider } => {
                let turn = self.tree.prepared.turn().await?;
                Some(Preparation { id, decider, turn })
            }
        };
        for attempt in 0..ATTEMPTS_MAX {
            let (mut tx, mut inos) = (Tx::begin(self, attempt), Vec::new());
            let applied = apply_all(steps, &mut tx, &mut inos).await;
            if let Some(receipt) = receipt {
                if receipt.find(&self.tree).await?.is_some() {
                    return Ok(None);
                }
                receipt.sweep(&self.tree).await;
                tx.receipt = Some(receipt.written(WORK, &inos));
            }
            let warnings = match applied {
                Err(_) if tx.is_torn() && attempt < TORN_MAX => continue,
                applied => applied?,
            };
            check_may_change(&tx, steps).await?;
            tx.check_may_be_part().await?;
            tx.may_be_rewritten = true;
            if !matches!(phase, Phase::Decide { participants, .. } if participants.is_empty()) {
                tx.as_operation("transaction", Vec::new());
            }
            // With this operation, a part that changes nothing is prepared too.
            tx.also(format_with_prepared(self.tree.content.algorithm()));
            if let Phase::Decide {
                id,
                participants,
                epoch,
            } = phase
            {
                tx.decide(id, participants, *epoch).await?;
            }
            if let Some(committed) = tx
                .commit_or_prepare(Durability::Sync, preparation.as_ref())
                .await?
            {
                let results = inos.into_iter().zip(warnings);
                let results = results.map(|(ino, warnings)| changed(&committed, ino, warnings));
                return results
                    .collect::<Result<Vec<_>>>()
                    .map(Some)
                    .map_err(Error::outcome_unknown);
            }
            tokio::task::yield_now().await;
        }
        Err(kept_conflicting())
    }

    async fn replay(&self, receipt: Option<&Receipt>) -> Result<Option<Vec<Changed>>> {
        if let Some(receipt) = receipt
            && let Some(made) = receipt.find(&self.tree).await?
        {
            return made
                .answers(&self.tree, WORK, Durability::Sync)
                .await
                .map(Some);
        }
        Ok(None)
    }
}

/// Keeps a caller who may only read from holding rows. Creating a directory that exists is the only
/// step that needs no right to change anything.
async fn check_may_change(tx: &Tx<'_>, steps: &[Step]) -> Result<()> {
    if let Some(Step::Mkdir { path, .. }) = steps.last()
        && tx.has_no_changes()
    {
        tx.permit(Action::Write, &tx.resolve(path, true).await?)
            .await?;
    }
    Ok(())
}
