//! Changes the replicas of a placed zone, one member at a time.
//!
//! A move begins with an entry that records its epoch, which fences older moves. It ends with an
//! entry that changes no member. A replica that stores this last entry also stores that the removals
//! are committed, so no election needs the removed members afterwards.

use nexus_kernel::{Error, Result};
use raft::eraftpb::ConfChangeType;

use super::Group;
use crate::error::check_epoch;
use crate::wire::{Member, Membership};

impl Group {
    /// Proposes the next change towards `voters`. Returns true once the move is complete.
    ///
    /// # Errors
    ///
    /// `Conflict` if the epoch is stale. `Unavailable` if this member is not the leader, or if a member
    /// that the move needs is unreachable.
    pub(crate) fn move_to(&mut self, epoch: u64, voters: &[Member]) -> Result<bool> {
        let mut next = self.members_to_change()?;
        check_epoch(epoch, next.epoch)?;
        if self.raw.raft.has_pending_conf() {
            return Ok(false);
        }
        let is_exact = next.members.len() == voters.len()
            && voters
                .iter()
                .all(|it| next.get(it.id).is_some_and(|it| it.votes));
        if (next.epoch, next.is_moving) != (epoch, !is_exact) {
            (next.epoch, next.is_moving) = (epoch, !is_exact);
            return Ok(self.propose_without_new_voters(&next));
        }
        if is_exact {
            return Ok(self.written >= self.members_write);
        }
        if let Some((change, id)) = self.next_change(&mut next, voters)? {
            self.propose_members(change, id, &next);
        }
        Ok(false)
    }

    /// Applies one change to `next` and returns it, or returns `None` while members catch up.
    fn next_change(
        &mut self,
        next: &mut Membership,
        voters: &[Member],
    ) -> Result<Option<(ConfChangeType, u64)>> {
        if let Some(new) = voters.iter().find(|it| next.get(it.id).is_none()) {
            // The new member's time to respond starts now.
            self.heard.insert(new.id, self.ticks);
            next.members.push(new.in_zone(false));
            return Ok(Some((ConfChangeType::AddLearnerNode, new.id)));
        }
        let is_wanted = |member: &Member| voters.iter().any(|it| it.id == member.id);
        let mut learners = next.members.iter().filter(|it| !it.votes && is_wanted(it));
        if let Some(silent) = learners.clone().find(|it| self.is_unheard(it.id)) {
            return Err(unreachable_member(silent));
        }
        if !learners
            .clone()
            .all(|it| self.answers(it.id) && self.is_near(it.id))
        {
            return Ok(None);
        }
        if let Some(id) = learners.next().map(|it| it.id) {
            next.members
                .iter_mut()
                .for_each(|it| it.votes |= it.id == id);
            return Ok(Some((ConfChangeType::AddNode, id)));
        }
        // The member that is furthest behind goes first, because it may be dead.
        let unwanted = next.members.iter().filter(|it| !is_wanted(it));
        let Some(id) = unwanted.map(|it| it.id).min_by_key(|id| self.matched(*id)) else {
            return Ok(None);
        };
        next.members.retain(|it| it.id != id);
        Ok(self
            .has_live_quorum(voters)?
            .then_some((ConfChangeType::RemoveNode, id)))
    }

    /// Returns whether a majority of `voters` has acknowledged the latest membership change.
    fn has_live_quorum(&self, voters: &[Member]) -> Result<bool> {
        let (silent, heard): (Vec<_>, Vec<_>) =
            voters.iter().partition(|it| self.is_unheard(it.id));
        match silent.first() {
            Some(member) if heard.len() <= voters.len() / 2 => Err(unreachable_member(member)),
            _ => Ok(heard.iter().filter(|it| self.is_near(it.id)).count() > voters.len() / 2),
        }
    }

    /// Returns false while a replica that was erased lacks the entry that added it again. Until then,
    /// its vote could elect a leader that lacks entries which it acknowledged before the erasure.
    pub(super) fn may_vote(&self) -> bool {
        self.raw.store().head.accepts(self.members()) && !self.has_erased(self.members().index)
    }

    /// Returns whether this member lacks an entry that it may have had before an erasure. Raft panics
    /// if a late heartbeat commits such an entry.
    pub(super) fn has_erased(&self, index: u64) -> bool {
        self.raw.store().head.erased_at > 0 && index > self.raw.raft.raft_log.last_index()
    }
}

fn unreachable_member(member: &Member) -> Error {
    Error::unavailable(
        "a member that must replicate the zone is unreachable; start it, or choose another",
    )
    .with("node", &member.address)
}
