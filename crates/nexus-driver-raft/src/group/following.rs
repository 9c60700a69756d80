//! The group of a zone beside the root zone. It is led by the node that leads that, and has the same members.
//!
//! So it needs no timer to miss a leader, and no heartbeats to keep one: it holds an election when that node asks for it, and
//! is silent whenever all members have everything. A node whose log is too short to be elected has another stand, which brings it
//! up to date and hands over.

use nexus_kernel::{Error, Result};
use raft::StateRole;
use raft::eraftpb::{ConfChangeType, Message, MessageType};
use tokio::sync::watch;

use super::{Goal, Group, Role, Term, logger};
use crate::config::UNHEARD_TICKS;
use crate::error::not_leading;
use crate::wire::{Member, Membership, shown};

/// What the root zone's group on the same node knows.
#[derive(Clone)]
pub(crate) struct Root {
    pub(crate) role: watch::Receiver<Role>,
    pub(crate) members: watch::Receiver<Membership>,
}

/// Why a group that has nothing to do ticks, or does not.
#[derive(Default)]
pub(super) struct Rest {
    /// Something has happened since the last tick.
    pub(super) is_stirred: bool,
    /// Since this node last sought to lead.
    pub(super) has_heard_leader: bool,
    is_final: bool,
}

impl Group {
    /// Those of the root zone.
    pub(super) fn cluster(&self) -> Membership {
        match &self.out.root {
            Some(root) => root.members.borrow().clone(),
            None => self.members().clone(),
        }
    }

    /// In which this node leads the root zone, if this is another.
    pub(super) fn root_term(&self) -> Option<u64> {
        match &*self.out.root.as_ref()?.role.borrow() {
            Role::Leads(term) => Some(term.number),
            _ => None,
        }
    }

    /// The other node that leads the root zone.
    fn due_leader(&self) -> Option<u64> {
        match &*self.out.root.as_ref()?.role.borrow() {
            Role::Follows(leader) => Some(leader.id),
            _ => None,
        }
    }

    /// No term outlasts the one of the root zone that it began in.
    pub(super) fn resign_with_root(&mut self) {
        let is_over = self.leading.as_ref().is_some_and(|leading| {
            leading.term == self.raw.raft.term && leading.root_term != self.root_term()
        });
        if is_over && self.raw.raft.state == StateRole::Leader {
            self.resign();
        }
    }

    /// Raft would have a node stand that is no voter, or whose last entries are not stored, and panic if it won.
    pub(super) fn stand(&mut self) {
        let raft = &self.raw.raft;
        let is_stored = raft.raft_log.persisted == raft.raft_log.last_index();
        if self.out.root.is_some() && self.is_fit() && raft.promotable() && is_stored {
            logger::ignored(self.raw.campaign());
        }
    }

    /// One more try of this node to lead; the term, once it does. A term is lent once, so that who gets it finds nothing under way.
    pub(crate) fn seek_to_lead(&mut self, round: usize, lends: bool) -> Option<Term> {
        if lends && self.leading.as_ref().is_some_and(|leading| leading.is_lent) {
            self.resign();
        }
        self.note_role();
        if let Some(leading) = &mut self.leading {
            let Role::Leads(term) = &*self.out.role.borrow() else {
                return None;
            };
            leading.is_lent |= lends;
            return Some(term.clone());
        }
        if std::mem::take(&mut self.rest.has_heard_leader) && round > 0 {
            // It is about to hand over.
            return None;
        }
        let mut others = self.cluster().members;
        others.retain(|member| (member.votes || member.is_leaving) && member.id != self.id());
        let is_voter = self.raw.raft.promotable();
        let turn = if is_voter { round / 2 } else { round };
        match turn.checked_rem(others.len()).map(|at| &others[at]) {
            Some(other) if !is_voter || round % 2 == 1 => self.ask_to_stand(other),
            _ => self.stand(),
        }
        None
    }

    fn ask_to_stand(&self, other: &Member) {
        let message = Message {
            msg_type: MessageType::MsgHup,
            from: self.id(),
            to: other.id,
            ..Message::default()
        };
        self.out.network.send(other, self.letter(message));
    }

    /// Whether a leader has nothing to tell that node.
    pub(super) fn is_settled(&self, id: u64) -> bool {
        let (raft, log) = (&self.raw.raft, &self.raw.raft.raft_log);
        let has_all = raft.prs().get(id).is_some_and(|progress| {
            progress.matched == log.last_index() && progress.committed_index == log.last_index()
        });
        let is_asked = self.leading.is_none() || self.reads.is_asking();
        self.out.root.is_some() && has_all && !is_asked
    }

    fn has_work(&self) -> bool {
        self.written < self.writes
            || self.applied < self.handed()
            || self.is_syncing
            || self.catching_up.is_some()
            || self.checked.is_some()
    }

    /// Whether it has to tick.
    pub(crate) fn is_awake(&self) -> bool {
        let is_unsettled = || {
            let mut members = self.members().members.iter();
            self.due_leader().is_some() || !members.all(|member| self.is_settled(member.id))
        };
        self.out.root.is_none()
            || !self.rest.is_final
                && (self.rest.is_stirred
                    || self.has_work()
                    || self.leading.is_some() && is_unsettled())
    }

    /// Whether it has never taken part in a term.
    pub(crate) fn is_blank(&self) -> bool {
        self.raw.raft.term == 0
    }

    pub(crate) fn stir(&mut self) {
        self.rest.is_stirred = true;
    }

    /// If nothing is on its way to the disk, it ticks no more, and may be stopped.
    pub(crate) fn come_to_rest(&mut self) -> bool {
        self.rest.is_final = !self.has_work() && !self.raw.has_ready();
        self.rest.is_final
    }

    pub(super) fn tick_after_root(&mut self) {
        if self.raw.raft.state != StateRole::Leader {
            return;
        }
        for id in self
            .members()
            .members
            .iter()
            .map(|member| member.id)
            .collect::<Vec<_>>()
        {
            if self.is_settled(id) {
                self.heard.insert(id, self.ticks);
            }
        }
        let voters = self.members().voters();
        if voters.clone().filter(|id| !self.is_unheard(*id)).count() <= voters.count() / 2 {
            tracing::warn!(zone = &*self.out.zone, "too few members of a zone answer");
            return self.resign();
        }
        self.raw.tick();
        if self.serves() {
            self.follow_members();
        }
        if let Some(leader) = self.due_leader() {
            // An error says that it does not vote or answer yet.
            drop(self.hand_over(Some(leader)));
        }
    }

    fn is_unheard(&self, id: u64) -> bool {
        let since = self.leading.as_ref().map_or(0, |leading| leading.since);
        let heard = self.heard.get(&id).map_or(since, |heard| since.max(*heard));
        id != self.id() && self.ticks - heard > UNHEARD_TICKS
    }

    /// One step towards the cluster's members. What this node knows of them may be old, and so never takes a step back.
    fn follow_members(&mut self) {
        let (cluster, mut next) = (self.cluster(), self.members().clone());
        let outgoing = cluster.outgoing();
        let is_gone = |id: &&u64| **id != self.id() && next.get(**id).is_some();
        let is_new = |new: &&Member| {
            !new.is_leaving && next.get(new.id).is_none() && !next.removed.contains(&new.id)
        };
        if let Some(&id) = outgoing.iter().find(is_gone) {
            self.propose_members(ConfChangeType::RemoveNode, id, &next.without(id));
        } else if let Some(new) = cluster.members.iter().find(is_new) {
            next.members.push(Member {
                votes: false,
                ..new.clone()
            });
            self.propose_members(ConfChangeType::AddLearnerNode, new.id, &next);
        }
    }

    /// Whether the members are as the root zone needs them, and those that answer know it. Unless newcomers are to `vote`, it is
    /// enough that they have caught up.
    ///
    /// # Errors
    ///
    /// `Unavailable` if it does not lead, or a node that is to vote does not answer.
    pub(crate) fn has_reached(&mut self, goal: &Goal, vote: bool) -> Result<bool> {
        if !self.serves() {
            return Err(not_leading());
        }
        if let Some(leading) = self.leading.as_mut().filter(|_| vote) {
            leading.may_vote.clone_from(&goal.voters);
        }
        let members = self.members();
        let mut is_reached = goal.removed.iter().all(|id| members.get(*id).is_none());
        for &id in &goal.voters {
            let votes = members.get(id).is_some_and(|member| member.votes);
            let knows = self
                .raw
                .raft
                .prs()
                .get(id)
                .is_some_and(|progress| progress.committed_index >= members.index);
            if !votes && self.is_unheard(id) {
                let message =
                    "a node that is to have a zone does not answer; start it, or remove it first";
                return Err(Error::unavailable(message).with("node", shown(id)));
            }
            is_reached &= match votes {
                true => knows || !goal.answering.contains(&id) || self.is_unheard(id),
                false => !vote && self.is_near(id),
            };
        }
        Ok(is_reached)
    }
}
