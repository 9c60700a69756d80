//! Lets one of two sites remove the other's member without a quorum, because that site has given it up.
//!
//! With two voters, this member is in every quorum. Its log therefore has every committed entry, and
//! it is safe as a quorum by itself. It stops counting and hearing the other voter, wins an election,
//! and removes that voter with ordinary entries. Nothing else is stored, so a restart only ends the attempt.
//!
//! The caller must make sure that the other member does not do the same.

use nexus_kernel::Result;
use raft::GetEntriesContext;
use raft::eraftpb::{ConfChange, ConfChangeType, EntryType};

use super::{Group, logger};
use crate::error::unreadable;
use crate::wire::{self, Membership, shown};

impl Group {
    /// Begins to remove the voter of `site`, if the group has no leader and that loses no committed entry.
    pub(crate) fn evict(&mut self, site: u64) -> Result<()> {
        let mut members = self.members().members.iter();
        let lost = members.find(|it| it.site == site && it.votes && it.id != self.id());
        let Some(lost) = lost.map(|it| it.id) else {
            return Ok(());
        };
        // A sole voter wins at once, and Raft panics if it has unpersisted entries then.
        let log = &self.raw.raft.raft_log;
        let is_sound = log.persisted == log.last_index()
            && self.is_fit()
            && !self.is_witness()
            && !self.is_unconfirmed()
            && self.stops_at.is_none();
        if self.raw.raft.leader_id != raft::INVALID_ID
            || !is_sound
            || !self.is_in_every_quorum_with(lost)?
        {
            return Ok(());
        }
        tracing::warn!(
            node = shown(lost),
            "the other site has given up its replica; continuing alone until it has a new one"
        );
        let change = ConfChange {
            change_type: ConfChangeType::AddLearnerNode,
            node_id: lost,
            ..ConfChange::default()
        };
        self.raw
            .apply_conf_change(&change)
            .map_err(|why| unreadable("the membership").because(why))?;
        self.evicted = Some(lost);
        logger::ignored(self.raw.campaign());
        Ok(())
    }

    /// Returns whether this member and `other` are the only voters, also under the changes in the log
    /// that may have been committed. A member that is leaving may have voted a moment ago.
    fn is_in_every_quorum_with(&self, other: u64) -> Result<bool> {
        let own = self.id();
        let is_pair = |it: &Membership| {
            let mut members = it.members.iter();
            it.voters().any(|id| id == own)
                && members.all(|it| it.id == own || it.id == other || it.is_joining())
        };
        let first = self.handed().max(self.members().index) + 1;
        let log = &self.raw.raft.raft_log;
        let entries = log
            .entries(first, None, GetEntriesContext::empty(false))
            .map_err(|why| unreadable("the log").because(why))?;
        for entry in entries {
            if entry.get_entry_type() != EntryType::EntryNormal
                && !is_pair(&wire::decode("the membership", entry.context)?)
            {
                return Ok(false);
            }
        }
        Ok(is_pair(self.members()))
    }

    pub(super) fn finish_eviction(&mut self) {
        if let Some(id) = self.evicted
            && matches!(self.remove(id), Ok(true))
        {
            self.evicted = None;
        }
    }
}
