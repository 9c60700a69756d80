//! Gives the entries that a proposal adds to its origin the low bits that they have in the proposal. After its
//! next update it inherits them under the same numbers, so the working directories of its author stay valid.

use std::collections::HashSet;

use nexus_kernel::Result;

use super::apply::Placement;
use super::in_place::InPlaceAction;
use super::new_entry::NewEntry;
use super::plan::Plan;
use super::sides::Sides;
use crate::forks::part_of;
use crate::keys;

impl Plan {
    /// Marks the new entries that keep their low bits. The guard on the fork's merges keeps those unused.
    pub(super) async fn keep_numbers(&mut self, sides: &Sides<'_>) -> Result<()> {
        if !sides.part.record.is_proposal() || sides.target.sibling.is_some() {
            return Ok(());
        }
        // Each further name of a hard-linked file arrives as a copy.
        let mut seen = HashSet::new();
        for entry in self.new_entries() {
            sides.session.caller.check_may_continue()?;
            entry.keeps_number =
                seen.insert(entry.origin) && is_new_to_origin(sides, entry.origin).await?;
        }
        Ok(())
    }

    fn new_entries(&mut self) -> Vec<&mut NewEntry> {
        let mut entries: Vec<&mut NewEntry> = Vec::new();
        for change in &mut self.in_place_changes {
            if let InPlaceAction::Replace(entry) = &mut change.act {
                entries.push(entry.as_mut());
            }
        }
        for placement in &mut self.placements {
            if let Placement::Make { made, .. } = placement {
                entries.push(made);
            }
        }
        entries.extend(self.additions.iter_mut().map(|it| &mut it.made));
        entries
    }
}

/// Returns whether an inode was created in the fork, and the origin has never had its low bits.
async fn is_new_to_origin(sides: &Sides<'_>, own: u64) -> Result<bool> {
    let Some(part) = sides.view.tree.part(part_of(own)).await? else {
        return Ok(false);
    };
    if part.fork() != sides.part.fork()
        || !sides.kept_for(own).is_empty()
        || sides.base_with(own).await?.is_some()
    {
        return Ok(false);
    }
    // A merge that was undone has used the number.
    let source = part.source_of(own);
    let row = sides.view.get(&keys::inode(source)).await?;
    let past = keys::inode_history_of(source);
    Ok(row.is_none() && sides.view.tree.first_row(past).await?.is_none())
}
