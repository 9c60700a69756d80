//! A zone's part in transactions across zones, which the layer above the filesystem coordinates.

use std::sync::Arc;

use nexus_kernel::{Durability, Result};
use nexus_macros::compile_once;
pub use nexus_tree::metadata::TAG;
pub use nexus_tree::prepared::PREPARED_FOR;
pub use nexus_tree::prepared::transactions::{MAY_RESTART, Transactions};
pub use nexus_tree::records::{FileId, MoveRecord};
pub use nexus_tree::steps::{Move, Phase, Transfer};

use crate::files::writes::BatchStep;
use crate::session::Session;
use crate::types::Changed;
use crate::zone::Zone;

mod moves;

pub use moves::Stay;

impl Zone {
    /// Returns this zone's side of transactions across zones.
    #[doc(hidden)]
    #[must_use]
    pub fn transactions(&self) -> Transactions {
        Transactions(Arc::clone(&self.shared.tree))
    }
}

#[compile_once]
impl Session {
    /// Works like [`batch`](Self::batch), for one part of a transaction across zones. `transfers` has
    /// an entry for each step. Returns `None` if a replay finds no earlier request, or if another
    /// phase finds one.
    #[doc(hidden)]
    pub async fn batch_part(
        &self,
        steps: Vec<BatchStep>,
        transfers: Vec<Option<Transfer>>,
        phase: Phase,
    ) -> Result<Option<Vec<Changed>>> {
        self.batch_part_with_moves(steps, transfers, Vec::new(), phase)
            .await
    }

    /// Works like [`batch_part`](Self::batch_part). `moves` is empty, or has an entry for each step.
    #[doc(hidden)]
    pub async fn batch_part_with_moves(
        &self,
        steps: Vec<BatchStep>,
        transfers: Vec<Option<Transfer>>,
        mut moves: Vec<Option<Move>>,
        phase: Phase,
    ) -> Result<Option<Vec<Changed>>> {
        moves.resize(steps.len(), None);
        let steps = match phase {
            Phase::Replay => Vec::new(),
            _ => self.store_batch(steps, Durability::Sync).await?,
        };
        let steps = Vec::from_iter(steps.into_iter().zip(transfers).zip(moves).map(
            |((step, transfer), moved)| match transfer {
                Some(transfer) => transfer.with(step, moved),
                None => step,
            },
        ));
        self.caller
            .run_part(&steps, &phase, self.receipt.as_deref())
            .await
    }
}
