//! Cluster membership changes. Membership changes by one member at a time, which is safe without
//! joint consensus.
//!
//! Each change function returns whether the change is complete. If it returns false, the change is
//! in progress or is waiting for another, and the caller calls it again.

use bytes::Bytes;
use nexus_kernel::{Error, Result};
use prost::Message as _;
use protobuf::Message as _;
use raft::eraftpb::{ConfChange, ConfChangeType, Entry};

use super::{ELECTION_TICKS, Group, logger};
use crate::error::{not_leading, unreadable};
use crate::wire::{self, Member, MemberStatus, Membership, Status, shown};

/// The most voters of the root zone. Until the cluster is placed, every member is one.
pub(super) const VOTERS_MAX: usize = 9;
/// The tests lower this limit so that they can reach it.
const MEMBERS_MAX: usize = if cfg!(test) { 11 } else { 1000 };

impl Group {
    /// Returns whether member `id` has been heard from recently.
    pub(super) fn answers(&self, id: u64) -> bool {
        let heard = self.heard.get(&id);
        id == self.id() || heard.is_some_and(|heard| self.ticks - heard <= ELECTION_TICKS as u64)
    }

    pub(super) fn matched(&self, id: u64) -> u64 {
        self.raw
            .raft
            .prs()
            .get(id)
            .map_or(0, |progress| progress.matched)
    }

    pub(crate) fn status(&self) -> Status {
        let raft = &self.raw.raft;
        let stays =
            |it: &&Member| self.answers(it.id) && (it.is_witness || !self.is_declining(it.id));
        let staying = self
            .members()
            .members
            .iter()
            .filter(stays)
            .map(|it| it.id)
            .collect();
        let needed = self.out.placement.lock().needed_for_quorum(&staying);
        let status = |member: &Member| MemberStatus {
            needed_by_zones: needed.get(&member.id).copied().unwrap_or(0),
            member: Some(member.clone()),
            matched: self.matched(member.id),
            answers: self.answers(member.id),
            declines: self.is_declining(member.id),
        };
        let (damaged, zones_led) = {
            let placement = self.out.placement.lock();
            (
                placement.damaged_zones(),
                placement.led_by(self.id()).count() as u64,
            )
        };
        Status {
            id: self.id(),
            leader: raft.leader_id,
            term: raft.term,
            commit: raft.raft_log.committed,
            members: self.members().members.iter().map(status).collect(),
            damaged,
            zones_led,
            is_placed: self.members().is_placed(),
            rotation: self.members().rotation,
            zones_behind: self
                .leading
                .as_ref()
                .map_or(0, |leading| leading.alignment.zones_behind),
        }
    }

    /// Returns the other members that store blobs and have been heard from recently.
    pub(crate) fn reachable_data_members(&self) -> Vec<Member> {
        let is_there = |member: &&Member| member.id != self.id() && self.answers(member.id);
        self.members()
            .data_members()
            .filter(is_there)
            .cloned()
            .collect()
    }

    /// Returns a voter that stores blobs and does not yet have entry `index`.
    pub(crate) fn data_member_without(&self, index: u64) -> Option<Member> {
        let mut data_members = self.members().data_members();
        data_members
            .find(|member| member.votes && self.matched(member.id) < index)
            .cloned()
    }

    pub(crate) fn committed(&self) -> u64 {
        self.raw.raft.raft_log.committed
    }

    fn is_declining(&self, id: u64) -> bool {
        self.declining.contains(&id) || id == self.id() && self.declines()
    }

    /// Marks this member as drained, so that it leads only when no other can. Returns true once it
    /// is not the leader.
    pub(crate) fn drain(&mut self) -> bool {
        self.is_drained = true;
        self.publish_health();
        self.leading.is_none()
    }

    /// Adds a member as a learner, and marks its invitation as used.
    pub(crate) fn admit(&mut self, new: Member, invitation: Bytes) -> Result<bool> {
        let (id, address) = (new.id, &new.address);
        let mut next = self.members_to_change()?;
        if next.get(id).is_some() {
            return Ok(true);
        }
        let has_site = new.site != 0 && next.members.iter().any(|it| it.site == new.site);
        if next.invitations.contains(&invitation) || has_site || next.removed.contains(&id) {
            return Err(Error::denied(
                "the invitation has already been used; create one for each node with \
                 `nexus-node cluster invite`",
            ));
        }
        if let Some(other) = next
            .members
            .iter()
            .find(|member| member.address == *address)
        {
            let message = "another member already has this address; to replace that member, remove it \
                 first with `nexus-node cluster remove ID`";
            return Err(Error::conflict(message)
                .with("address", address)
                .with("member", shown(other.id)));
        }
        if !next.is_placed() && next.members.len() >= VOTERS_MAX {
            return Err(Error::conflict(
                "a cluster can have at most nine members until its zones are placed; upgrade all \
                 members, or remove one first",
            ));
        }
        if next.members.len() >= MEMBERS_MAX {
            return Err(Error::conflict(
                "the cluster has the maximum number of members; remove one first",
            )
            .with("limit", MEMBERS_MAX));
        }
        next.members.push(Member {
            votes: false,
            rotation: next.rotation,
            ..new
        });
        next.invitations.push(invitation);
        self.propose_members(ConfChangeType::AddLearnerNode, id, &next);
        Ok(false)
    }

    /// Returns whether member `id` has nearly caught up. Under load, even a healthy member is
    /// always a few entries behind.
    pub(crate) fn is_near(&self, id: u64) -> bool {
        let committed = self.raw.raft.raft_log.committed.saturating_sub(100);
        let compacted = self.raw.store().head.compacted_index;
        self.matched(id) >= committed.max(compacted).max(self.members().index)
    }

    /// Promotes a learner that has caught up to a voter. A non-root zone waits until the learner
    /// has caught up in every zone. Otherwise losing the new member could cost that zone its quorum
    /// while the root zone keeps its own.
    pub(super) fn promote(&mut self) {
        if self.members().is_placed() {
            return self.accept_learner();
        }
        if self.members().epoch > 0 {
            return;
        }
        let is_due = |id: &u64| {
            let cluster = self.cluster();
            let may_vote = self
                .leading
                .as_ref()
                .is_some_and(|leading| leading.may_vote.contains(id));
            let is_wanted =
                self.out.root.is_none() || may_vote || cluster.voters().any(|voter| voter == *id);
            is_wanted && self.answers(*id) && self.is_near(*id) && !cluster.outgoing().contains(id)
        };
        let Some(id) = self.members().learners().find(is_due) else {
            return;
        };
        if let Ok(mut next) = self.members_to_change() {
            next.members
                .iter_mut()
                .for_each(|member| member.votes |= member.id == id);
            match self.are_zones_ready(&next) {
                Ok(true) => self.propose_members(ConfChangeType::AddNode, id, &next),
                Ok(false) => {}
                Err(error) => tracing::warn!(
                    node = shown(id),
                    ?error,
                    "cannot promote the learner to a voter yet"
                ),
            }
        }
    }

    pub(crate) fn remove(&mut self, id: u64) -> Result<bool> {
        let mut next = self.members_to_change()?;
        if next.removed.contains(&id) {
            return Ok(true);
        }
        let member = next.members.iter_mut().find(|member| member.id == id);
        let member = member.ok_or_else(|| no_member(id))?;
        if member.is_leaving {
            return Ok(false);
        }
        let voted = std::mem::take(&mut member.votes);
        (member.is_leaving, member.is_spare) = (true, false);
        let (voters, answering) = (
            next.voters().count(),
            next.voters().filter(|id| self.answers(*id)).count(),
        );
        let has_data_member = next
            .data_members()
            .any(|member| member.votes && self.answers(member.id));
        // A new leader has not yet heard from every reachable member, and removing a leader always
        // produces a new one.
        let is_new = self
            .leading
            .as_ref()
            .is_some_and(|leading| self.ticks - leading.since <= 2 * ELECTION_TICKS as u64);
        if is_new && (answering <= voters / 2 || !has_data_member) {
            return Ok(false);
        }
        if answering <= voters / 2 {
            let message = "removing this node would leave too few reachable voters for a quorum; start \
                 the other members or add one first";
            return Err(Error::conflict(message)
                .with("voters left", voters)
                .with("answering", answering));
        }
        if !has_data_member {
            return Err(Error::conflict(
                "removing this node would leave only witnesses reachable, and witnesses \
                 store no files; add another node first",
            ));
        }
        if id == self.id() {
            // The next leader removes this member.
            return self.hand_over(None);
        }
        if !voted || self.are_zones_ready(&next)? {
            self.propose_members(ConfChangeType::AddLearnerNode, id, &next);
        }
        Ok(false)
    }

    /// Removes a leaving member from the root zone once the other zones have removed it.
    pub(super) fn finish_removal(&mut self) {
        if self.members().is_placed() {
            return self.remove_unassigned();
        }
        let Some(id) = self.members().leaving().next().filter(|_| self.serves()) else {
            return;
        };
        let next = self.members().clone().without(id);
        match self.are_zones_ready(&next) {
            Ok(true) => self.propose_members(ConfChangeType::RemoveNode, id, &next),
            Ok(false) => {}
            Err(error) => tracing::warn!(
                node = shown(id),
                ?error,
                "cannot remove the leaving member yet"
            ),
        }
    }

    /// Transfers leadership to member `to`, or with `None` to the eligible member with the longest
    /// log.
    pub(crate) fn hand_over(&mut self, to: Option<u64>) -> Result<bool> {
        let members = self.members_to_change()?;
        if to == Some(self.id()) {
            return Ok(true);
        }
        to.map(|id| members.get(id).ok_or_else(|| no_member(id)))
            .transpose()?;
        let able = members
            .voters()
            .filter(|id| *id != self.id() && self.answers(*id) && !self.is_declining(*id));
        let successor = able
            .filter(|id| to.is_none_or(|to| to == *id))
            .max_by_key(|id| self.matched(*id));
        let successor = successor.ok_or_else(|| {
            Error::conflict(
                "leadership can only be transferred to a reachable voter that is neither a \
                 witness nor drained; see `nexus-node cluster status`",
            )
        })?;
        if self.raw.raft.lead_transferee.is_none() {
            self.set_period(false);
            self.raw.transfer_leader(successor);
            self.leading
                .iter_mut()
                .for_each(|leading| leading.has_chosen_successor = true);
        }
        Ok(false)
    }

    pub(super) fn members_to_change(&self) -> Result<Membership> {
        self.serves()
            .then(|| self.members().clone())
            .ok_or_else(not_leading)
    }

    pub(super) fn propose_members(
        &mut self,
        change_type: ConfChangeType,
        node_id: u64,
        next: &Membership,
    ) {
        if !self.raw.raft.has_pending_conf() {
            let change = ConfChange {
                change_type,
                node_id,
                ..ConfChange::default()
            };
            logger::ignored(self.raw.propose_conf_change(next.encode_to_vec(), change));
        }
    }

    /// Applies a committed membership change, unless the log head already included it before a
    /// restart.
    pub(super) fn change_members(&mut self, entry: &Entry) -> Result<()> {
        if entry.index <= self.members().index {
            return Ok(());
        }
        let failed = || unreadable("a membership change");
        let change =
            ConfChange::parse_from_bytes(&entry.data).map_err(|why| failed().because(why))?;
        let membership = Membership {
            index: entry.index,
            ..wire::decode("the membership", entry.context.clone())?
        };
        self.raw
            .apply_conf_change(&change)
            .map_err(|why| failed().because(why))?;
        if self.out.root.is_none() && change.node_id != raft::INVALID_ID {
            tracing::info!(node = shown(change.node_id), change = ?change.change_type, "the cluster's membership has changed");
        }
        self.out.members.send_replace(membership.clone());
        self.raw.mut_store().head.membership = Some(membership);
        self.write(false, Vec::new());
        self.members_write = self.writes;
        if self.raw.raft.state == raft::StateRole::Leader && !self.raw.raft.promotable() {
            // This member has committed its own removal, which an earlier leader proposed.
            self.resign();
        }
        Ok(())
    }
}

pub(super) fn no_member(id: u64) -> Error {
    Error::not_found("the cluster has no such node; `nexus-node cluster status` lists its members")
        .with("node", shown(id))
}
