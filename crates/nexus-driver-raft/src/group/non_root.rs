//! Leadership and membership of non-root zones. Until the cluster is placed, such a zone is led by
//! the root zone's leader and has the same members. `placed` and `moving` cover the time after that.
//!
//! Its group therefore needs no election timer and no idle heartbeats. It holds an election when
//! the root zone's leader requests one, and sends nothing while all members are up to date. If that
//! leader's log is too short to win, it asks another member to campaign, which brings it up to date
//! and then transfers leadership to it.

use nexus_kernel::{Error, Result};
use raft::StateRole;
use raft::eraftpb::{ConfChangeType, Message, MessageType};
use tokio::sync::watch;

use super::{Group, Role, TargetMembership, Term, logger};
use crate::config::UNHEARD_TICKS;
use crate::error::not_leading;
use crate::placement::SharedPlacement;
use crate::wire::{Member, Membership, shown};

/// The role and membership of the root zone's group on the same member.
#[derive(Clone)]
pub(crate) struct Root {
    pub(crate) role: watch::Receiver<Role>,
    pub(crate) members: watch::Receiver<Membership>,
    pub(crate) placement: SharedPlacement,
}

/// The state that decides whether an idle group keeps ticking.
#[derive(Default)]
pub(super) struct IdleState {
    /// Whether the group has received a call since the last tick.
    pub(super) is_stirred: bool,
    /// Whether a leader has been heard from since this member last tried to lead.
    pub(super) has_heard_leader: bool,
    is_final: bool,
}

impl Group {
    /// Returns the root zone's membership.
    pub(super) fn cluster(&self) -> Membership {
        match &self.out.root {
            Some(root) => root.members.borrow().clone(),
            None => self.members().clone(),
        }
    }

    /// Returns the root zone's term, if this is a non-root zone and this member leads the root
    /// zone.
    pub(super) fn root_term(&self) -> Option<u64> {
        match &*self.out.root.as_ref()?.role.borrow() {
            Role::Leads(term) => Some(term.number),
            _ => None,
        }
    }

    /// Returns the member that should lead this zone, if that is another member.
    pub(super) fn due_leader(&self) -> Option<u64> {
        if self.is_placed() {
            return Some(self.newest_claim()?.leader).filter(|id| *id != self.id());
        }
        match &*self.out.root.as_ref()?.role.borrow() {
            Role::Follows(leader) => Some(leader.id),
            _ => None,
        }
    }

    /// Steps down if the root zone's term in which this term began has ended.
    pub(super) fn resign_with_root(&mut self) {
        let is_over = self.leading.as_ref().is_some_and(|leading| {
            leading.term == self.raw.raft.term
                && leading.root_term != self.root_term()
                && (leading.root_term.is_some() || !self.is_placed())
        });
        if is_over && self.raw.raft.state == StateRole::Leader {
            self.resign();
        }
    }

    /// Starts an election if that is safe. Raft would let a non-voter or a member with unpersisted
    /// entries campaign, and would panic if it won.
    pub(super) fn campaign_if_safe(&mut self) {
        let raft = &self.raw.raft;
        let is_stored = raft.raft_log.persisted == raft.raft_log.last_index();
        if self.out.root.is_some()
            && self.is_fit()
            && raft.promotable()
            && is_stored
            && self.may_vote()
        {
            logger::ignored(self.raw.campaign());
        }
    }

    /// Returns the term, if this member leads. Each term has at most one `Leadership` that serves
    /// clients (`for_clients`), so no earlier proposal is in flight.
    pub(super) fn take_term(&mut self, for_clients: bool) -> Option<Term> {
        if for_clients
            && self
                .leading
                .as_ref()
                .is_some_and(|leading| leading.serves_clients)
        {
            self.resign();
        }
        self.note_role();
        let (Some(leading), Role::Leads(term)) = (&mut self.leading, &*self.out.role.borrow())
        else {
            return None;
        };
        leading.serves_clients |= for_clients;
        Some(term.clone())
    }

    /// Makes one attempt to become the leader, and returns the term once this member leads.
    pub(crate) fn seek_to_lead(&mut self, round: usize, for_clients: bool) -> Option<Term> {
        let term = self.take_term(for_clients);
        if self.leading.is_some() {
            return term;
        }
        if std::mem::take(&mut self.rest.has_heard_leader) && round > 0 {
            // The current leader is about to transfer leadership to this member.
            return None;
        }
        let mut others = self.cluster().members;
        // A new member votes here before it votes in the root zone, and may have the longest log.
        let votes_here = |id: u64| self.members().voters().any(|voter| voter == id);
        others.retain(|it| (it.votes || it.is_leaving || votes_here(it.id)) && it.id != self.id());
        let is_voter = self.raw.raft.promotable();
        let turn = if is_voter { round / 2 } else { round };
        match turn.checked_rem(others.len()).map(|at| &others[at]) {
            Some(other) if !is_voter || round % 2 == 1 => self.request_campaign(other),
            _ => self.campaign_if_safe(),
        }
        None
    }

    fn request_campaign(&self, other: &Member) {
        let message = Message {
            msg_type: MessageType::MsgHup,
            from: self.id(),
            to: other.id,
            ..Message::default()
        };
        self.out.network.send(other, self.envelope(message));
    }

    /// Returns whether the leader has nothing to send to member `id`.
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
            || self.early.is_in_period()
            || self.early.uncommitted.last().is_some()
            || self.catching_up.is_some()
            || self.checked.is_some()
    }

    /// Returns whether the group needs to tick.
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

    /// Returns whether this replica has never taken part in a term.
    pub(crate) fn is_blank(&self) -> bool {
        self.raw.raft.term == 0
    }

    pub(crate) fn stir(&mut self) {
        self.rest.is_stirred = true;
    }

    /// Stops ticking if no disk write is pending. Returns true if the replica may now be stopped.
    pub(crate) fn try_quiesce(&mut self) -> bool {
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
            tracing::warn!(
                zone = &*self.out.zone,
                "a quorum of the zone's members is unreachable; stepping down as leader"
            );
            return self.resign();
        }
        self.raw.tick();
        if self.serves() && !self.is_placed() {
            self.follow_members();
        }
        if let Some(leader) = self.due_leader() {
            // An error means that the member is not yet a reachable voter in this zone.
            drop(self.hand_over(Some(leader)));
        }
    }

    pub(super) fn is_unheard(&self, id: u64) -> bool {
        let since = self.leading.as_ref().map_or(0, |leading| leading.since);
        let heard = self.heard.get(&id).map_or(since, |heard| since.max(*heard));
        id != self.id() && self.ticks - heard > UNHEARD_TICKS
    }

    /// Proposes one change towards the root zone's membership. The local copy of that membership
    /// may be stale, so this never reverses an earlier change.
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

    /// Returns whether this zone's membership matches `goal` and the reachable members have
    /// committed it. If `vote` is false, new members only need to have caught up.
    ///
    /// # Errors
    ///
    /// `Unavailable` if this member is not the leader, or if a future voter is unreachable.
    pub(crate) fn has_reached(&mut self, goal: &TargetMembership, vote: bool) -> Result<bool> {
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
                let message = "a member that must replicate the zone is unreachable; start it, or \
                     remove it first";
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
