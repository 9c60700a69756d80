//! Holds a proposal to the quotas of the directories that it would change.

use std::collections::BTreeMap;
use std::sync::Arc;

use nexus_kernel::Result;
use nexus_service_api::PrincipalKind;

use super::{ANCESTORS_MAX, When};
use crate::forks::Part;
use crate::quota::{Load, Marks, Reservation};
use crate::tx::Tx;
use crate::types::Ino;

#[nexus_macros::declare_send]
impl Tx<'_> {
    /// Checks that a proposal, with this transaction, would fit into its origin.
    pub(super) async fn reserve_at_origin(&self, marks: &Marks) -> Result<Vec<Reservation>> {
        let quotas = &self.tree().quotas.directories;
        let mut loads = BTreeMap::<(u64, u64), Load>::new();
        if !self.tree().has_proposals()
            || self.caller.context.principal.kind == PrincipalKind::System
        {
            return Ok(Vec::new());
        }
        for ino in self.charged_inodes() {
            let Some(part) = self.proposal_of(ino).await? else {
                continue;
            };
            let slot = &self.inodes[&ino];
            let before = Load::default() - Load::of(When::Before.of(slot));
            let after = Load::of(When::After.of(slot));
            for (when, load) in [(When::Before, before), (When::After, after)] {
                for dir in self.originals_above(when, ino).await? {
                    *loads.entry((part.fork(), dir)).or_default() += load;
                }
            }
        }
        let reserve = |((fork, dir), load): ((u64, u64), Load)| {
            let meter = marks.meters.get(&dir)?;
            Some(quotas.reserve_proposed((fork, dir), meter, load))
        };
        loads.into_iter().filter_map(reserve).collect()
    }

    /// Starts the count of a proposal again if the transaction removes a tree from it, whose size is
    /// not known.
    pub(super) async fn note_removal_from_proposal(&self) -> Result<()> {
        if let Some((parent, _)) = self.dentries.keys().next_back().filter(|_| self.detaches)
            && let Some(part) = self.proposal_of(*parent).await?
        {
            self.tree().forget_proposed_load(part.fork());
        }
        Ok(())
    }

    async fn proposal_of(&self, ino: u64) -> Result<Option<Arc<Part>>> {
        let part = self.view.part(ino).await?;
        Ok(part.filter(|it| it.record.is_proposal()))
    }

    /// Returns the originals of the directories above an inode of a proposal, except the root.
    async fn originals_above(&self, when: When, mut ino: u64) -> Result<Vec<u64>> {
        let mut originals = Vec::new();
        while originals.len() < ANCESTORS_MAX
            && let Some(dir) = self.directory_of(when, ino).await?
            && let Some(part) = self.view.part(dir).await?
            && part.source_of(dir) != Ino::ROOT.0
        {
            originals.push(part.source_of(dir));
            ino = dir;
        }
        Ok(originals)
    }
}
