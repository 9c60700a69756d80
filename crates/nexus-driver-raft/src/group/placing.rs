//! The root zone's part in placement: committing it, and accepting and removing members afterwards.

use nexus_kernel::{Error, Result};
use raft::eraftpb::ConfChangeType;

use super::members::VOTERS_MAX;
use super::{ELECTION_TICKS, Group};
use crate::error::not_leading;
use crate::wire::Member;

/// What one leader knows about the members that are leaving.
pub(super) struct Departure {
    /// How many tables had arrived before this term. They may lack the last coordinator's changes.
    stale_tables: u64,
    /// The leaving member that no zone needed at the previous check.
    unneeded: Option<u64>,
}

impl Departure {
    pub(super) fn after(stale_tables: u64) -> Self {
        Self {
            stale_tables,
            unneeded: None,
        }
    }
}

impl Group {
    /// Marks the cluster as placed. Returns true once that is committed and stored here.
    pub(crate) fn begin_placement(&mut self, term: u64) -> Result<bool> {
        self.leading_in(term).ok_or_else(not_leading)?;
        let mut next = self.members_to_change()?;
        if next.is_placed() {
            return Ok(self.written >= self.members_write);
        }
        if let Some(member) = next.members.iter().find(|member| !member.votes) {
            let message = "zones cannot be placed while a member is joining or leaving; wait for it, \
                 or remove it";
            return Err(Error::conflict(message).with("node", &member.address));
        }
        next.placed_on = next.voters().collect();
        Ok(self.propose_without_new_voters(&next))
    }

    /// Makes a learner that has caught up a voter, or a spare if there are enough voters.
    pub(super) fn accept_learner(&mut self) {
        let has_seat = self.members().voters().count() < VOTERS_MAX;
        let is_due = |it: &Member| {
            (it.is_joining() && self.out.placement.lock().is_equipped(it.id)
                || it.is_spare && has_seat)
                && self.answers(it.id)
                && self.is_near(it.id)
        };
        if let Some(at) = self.members().members.iter().position(is_due)
            && let Ok(mut next) = self.members_to_change()
        {
            let member = &mut next.members[at];
            (member.votes, member.is_spare) = (has_seat, !has_seat);
            match has_seat {
                true => self.propose_members(ConfChangeType::AddNode, next.members[at].id, &next),
                false => _ = self.propose_without_new_voters(&next),
            }
        }
    }

    /// Removes a leaving member that no assignment names at two checks in a row. The second check
    /// sees the assignments that the coordinator was making when the member began to leave.
    pub(super) fn remove_unassigned(&mut self) {
        if !self.serves() || !self.ticks.is_multiple_of(ELECTION_TICKS as u64) {
            return;
        }
        let placement = self.out.placement.lock();
        let leaving = self.members().leaving();
        let needs = Vec::from_iter(leaving.map(|id| (id, placement.count_needing(id) as u64)));
        let (tables, lacking) = (
            placement.tables,
            placement.lacking.as_ref().map_or(0, |it| it.0),
        );
        drop(placement);
        let Some(leading) = &mut self.leading else {
            return;
        };
        leading.alignment.zones_behind = lacking.max(needs.iter().map(|(_, zones)| zones).sum());
        let is_current = tables > leading.departure.stale_tables;
        let unneeded = needs
            .iter()
            .find(|(_, zones)| is_current && *zones == 0)
            .map(|(id, _)| *id);
        if let Some(id) = std::mem::replace(&mut leading.departure.unneeded, unneeded)
            && unneeded == Some(id)
        {
            let next = self.members().clone().without(id);
            self.propose_members(ConfChangeType::RemoveNode, id, &next);
        }
    }
}
