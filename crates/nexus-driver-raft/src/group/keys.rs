//! Records the members' public keys in the root zone's membership. Like the other changes of the
//! membership, each function is called until it returns true.

use bytes::Bytes;
use nexus_kernel::{Error, Result};
use raft::eraftpb::ConfChangeType;

use super::Group;
use super::members::no_member;
use crate::wire::{Member, Membership};

impl Group {
    /// Replaces a member's keys. `caller` is the key with which the request was made.
    pub(crate) fn register_keys(&mut self, new: &Member, caller: &Bytes) -> Result<bool> {
        let mut next = self.members_to_change()?;
        let member = next.members.iter_mut().find(|member| member.id == new.id);
        let member = member.ok_or_else(|| no_member(new.id))?;
        if member.keys == new.keys {
            return Ok(true);
        }
        if !new.keys.contains(caller) || !(member.keys.is_empty() || member.keys.contains(caller)) {
            return Err(Error::conflict(
                "the cluster knows this member by another key; remove the member, and join again \
                 with an empty data folder",
            ));
        }
        (member.keys, member.rotation) = (new.keys.clone(), new.rotation);
        Ok(self.propose_without_new_voters(&next))
    }

    /// Asks all members to replace the keys that they made before rotation `number`.
    pub(crate) fn rotate_keys(&mut self, number: u64) -> Result<bool> {
        let mut next = self.members_to_change()?;
        if next.rotation >= number {
            return Ok(true);
        }
        let is_unable = |member: &&Member| member.keys.is_empty() || !self.answers(member.id);
        if let Some(member) = next.members.iter().find(is_unable) {
            let message = "a key rotation needs every member, but this one is unreachable or runs an \
                 older version; start, upgrade or remove it first";
            return Err(Error::conflict(message).with("node", &member.address));
        }
        next.rotation = number;
        Ok(self.propose_without_new_voters(&next))
    }

    /// Raft treats a change for member 0 as no change. Returns false, as the entry is not committed yet.
    pub(super) fn propose_without_new_voters(&mut self, next: &Membership) -> bool {
        self.propose_members(ConfChangeType::AddNode, raft::INVALID_ID, next);
        false
    }

    /// Returns the membership, if this member would still know it after a crash.
    pub(crate) fn durable_members(&self) -> Result<Membership> {
        match self.written >= self.members_write && !self.is_switching() {
            true => Ok(self.members().clone()),
            false => Err(Error::unavailable(
                "the membership is changing; retry the request",
            )),
        }
    }
}
