//! Who belongs to the cluster. It changes by one node at a time, which is safe without a joint configuration.
//!
//! Each change answers whether it is so already. If not, it is on its way or has to wait for another: ask again.

use bytes::Bytes;
use nexus_kernel::{Error, Result};
use prost::Message as _;
use protobuf::Message as _;
use raft::eraftpb::{ConfChange, ConfChangeType, Entry};

use super::{ELECTION_TICKS, Group, logger};
use crate::error::{not_leading, unreadable};
use crate::wire::{self, Member, MemberStatus, Membership, Status, shown};

const MEMBERS_MAX: usize = 9;

impl Group {
    /// Whether a node has said something lately.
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
        let status = |member: &Member| MemberStatus {
            member: Some(member.clone()),
            matched: self.matched(member.id),
            answers: self.answers(member.id),
            declines: self.is_declining(member.id),
        };
        Status {
            id: self.id(),
            leader: raft.leader_id,
            term: raft.term,
            commit: raft.raft_log.committed,
            members: self.members().members.iter().map(status).collect(),
            zones_behind: self
                .leading
                .as_ref()
                .map_or(0, |leading| leading.alignment.zones_behind),
        }
    }

    /// The others that have blobs to give, of those that this node hears.
    pub(crate) fn answering_keepers(&self) -> Vec<Member> {
        let is_there = |member: &&Member| member.id != self.id() && self.answers(member.id);
        self.members().keepers().filter(is_there).cloned().collect()
    }

    /// A node that keeps blobs, votes, and lacks this entry.
    pub(crate) fn keeper_without(&self, index: u64) -> Option<Member> {
        let mut keepers = self.members().keepers();
        keepers
            .find(|member| member.votes && self.matched(member.id) < index)
            .cloned()
    }

    pub(crate) fn committed(&self) -> u64 {
        self.raw.raft.raft_log.committed
    }

    fn is_declining(&self, id: u64) -> bool {
        self.declining.contains(&id) || id == self.id() && self.declines()
    }

    /// From now on it leads only where no other can. Says whether it has ceased to.
    pub(crate) fn drain(&mut self) -> bool {
        self.is_drained = true;
        self.leading.is_none()
    }

    /// Lets a node in that does not vote yet, and uses its invitation up.
    pub(crate) fn admit(&mut self, new: Member, invitation: Bytes) -> Result<bool> {
        let (id, address) = (new.id, &new.address);
        let mut next = self.members_to_change()?;
        if next.get(id).is_some() {
            return Ok(true);
        }
        if next.invitations.contains(&invitation) || next.removed.contains(&id) {
            return Err(Error::denied(
                "this invitation was used already; make one for each node, with `nexus-node cluster invite`",
            ));
        }
        if let Some(other) = next
            .members
            .iter()
            .find(|member| member.address == *address)
        {
            let message = "a member has this address; if the new node takes its place, remove it first: nexus-node cluster remove ID";
            return Err(Error::conflict(message)
                .with("address", address)
                .with("member", shown(other.id)));
        }
        if next.members.len() >= MEMBERS_MAX {
            return Err(Error::conflict(
                "a cluster has nine members at most; remove one first",
            ));
        }
        next.members.push(Member {
            votes: false,
            ..new
        });
        next.invitations.push(invitation);
        self.propose_members(ConfChangeType::AddLearnerNode, id, &next);
        Ok(false)
    }

    /// Under load a node that has caught up is always a few entries behind.
    pub(super) fn is_near(&self, id: u64) -> bool {
        let committed = self.raw.raft.raft_log.committed.saturating_sub(100);
        let compacted = self.raw.store().head.compacted_index;
        self.matched(id) >= committed.max(compacted).max(self.members().index)
    }

    /// Gives a vote to a node that has caught up. In another zone than the root zone, once it has in all: a zone that needs its
    /// vote would be lost with it, while the root zone does not.
    pub(super) fn promote(&mut self) {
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
                Err(error) => tracing::warn!(node = shown(id), ?error, "a node does not vote yet"),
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
        member.is_leaving = true;
        let (voters, answering) = (
            next.voters().count(),
            next.voters().filter(|id| self.answers(*id)).count(),
        );
        let has_keeper = next
            .keepers()
            .any(|member| member.votes && self.answers(member.id));
        // A new leader has not heard from all that answer, and removing a leader makes one.
        let is_new = self
            .leading
            .as_ref()
            .is_some_and(|leading| self.ticks - leading.since <= 2 * ELECTION_TICKS as u64);
        if is_new && (answering <= voters / 2 || !has_keeper) {
            return Ok(false);
        }
        if answering <= voters / 2 {
            let message = "without this node too few would answer to go on; bring others back or add one first";
            return Err(Error::conflict(message)
                .with("voters left", voters)
                .with("answering", answering));
        }
        if !has_keeper {
            return Err(Error::conflict(
                "without this node only witnesses would answer, which have no files; add another node first",
            ));
        }
        if id == self.id() {
            // Its successor removes it.
            return self.hand_over(None);
        }
        if !voted || self.are_zones_ready(&next)? {
            self.propose_members(ConfChangeType::AddLearnerNode, id, &next);
        }
        Ok(false)
    }

    /// Removes a node that is leaving, once the other zones have.
    pub(super) fn see_off(&mut self) {
        let Some(id) = self.members().leaving().next().filter(|_| self.serves()) else {
            return;
        };
        let next = self.members().clone().without(id);
        match self.are_zones_ready(&next) {
            Ok(true) => self.propose_members(ConfChangeType::RemoveNode, id, &next),
            Ok(false) => {}
            Err(error) => tracing::warn!(node = shown(id), ?error, "a node is not removed yet"),
        }
    }

    /// Has that node lead, or the one that has most of the log.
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
            Error::conflict("only a node that votes, answers and is neither a witness nor drained can take over; `nexus-node cluster status` tells which do")
        })?;
        if self.raw.raft.lead_transferee.is_none() {
            self.raw.transfer_leader(successor);
            self.leading
                .iter_mut()
                .for_each(|leading| leading.has_chosen_successor = true);
        }
        Ok(false)
    }

    fn members_to_change(&self) -> Result<Membership> {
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

    /// By a committed entry, unless the head has it from before a restart.
    pub(super) fn change_members(&mut self, entry: &Entry) -> Result<()> {
        if entry.index <= self.members().index {
            return Ok(());
        }
        let failed = || unreadable("a change of the members");
        let change =
            ConfChange::parse_from_bytes(&entry.data).map_err(|why| failed().because(why))?;
        let membership = Membership {
            index: entry.index,
            ..wire::decode("the members", entry.context.clone())?
        };
        self.raw
            .apply_conf_change(&change)
            .map_err(|why| failed().because(why))?;
        if self.out.root.is_none() {
            tracing::info!(node = shown(change.node_id), change = ?change.change_type, "the members have changed");
        }
        self.out.members.send_replace(membership.clone());
        self.raw.mut_store().head.membership = Some(membership);
        self.write(false, Vec::new());
        Ok(())
    }
}

fn no_member(id: u64) -> Error {
    Error::not_found("the cluster has no such node; `nexus-node cluster status` lists its members")
        .with("node", shown(id))
}
