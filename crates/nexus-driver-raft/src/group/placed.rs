//! Elections in placed zones.
//!
//! A member campaigns only when it is told to lead. A member that refuses its pre-vote is alive and
//! has a longer log or a later term, so that member is asked to campaign instead. It becomes a
//! temporary leader, brings the first member up to date and hands over.
//!
//! The request (`MsgHup`) and the handover (`MsgTimeoutNow`) carry the epoch in `index`, because the
//! recipient's assignment may be stale. The request carries the recipient's term in `log_term`.

use std::collections::VecDeque;
use std::time::Duration;

use nexus_kernel::Result;
use raft::StateRole;
use raft::eraftpb::{Message, MessageType};
use tokio::time::Instant;

use super::{Group, Term};
use crate::error::not_assigned;
use crate::wire::Member;

/// How long the first round may take. Each further round takes half of this longer.
const FIRST_ROUND: Duration = Duration::from_millis(400);
/// How long a member has to start its campaign before the next one is asked.
const ASK_NEXT_AFTER: Duration = Duration::from_millis(150);

/// The statement that a member should lead the zone as of an epoch.
#[derive(Clone, Copy)]
pub(super) struct Claim {
    pub(super) epoch: u64,
    pub(super) leader: u64,
}

#[derive(Default)]
pub(super) struct Election {
    claim: Option<Claim>,
    round: Option<Round>,
}

struct Round {
    number: u32,
    began: Instant,
    /// The term in which the round began.
    term: u64,
    /// The members that have refused the pre-vote and have not been asked yet, with their terms.
    refusals: VecDeque<(u64, u64)>,
    asks_at: Instant,
}

impl Group {
    /// Returns whether this is a non-root zone that no longer follows the root zone. A member that
    /// lags in the root zone learns it from the zone's own membership before it could change that.
    pub(super) fn is_placed(&self) -> bool {
        self.out.root.as_ref().is_some_and(|root| {
            let is_committed = self.members().epoch > 0 || root.members.borrow().is_placed();
            is_committed || self.newest_claim().is_some()
        })
    }

    pub(super) fn newest_claim(&self) -> Option<Claim> {
        let placement = self.out.placement.lock();
        let assigned = placement.get(&self.out.zone).map(|it| Claim {
            epoch: it.epoch,
            leader: it.leader,
        });
        assigned
            .into_iter()
            .chain(self.election.claim)
            .max_by_key(|claim| claim.epoch)
    }

    /// Records a claim. Returns false if a newer one names another member.
    fn claim(&mut self, epoch: u64, leader: u64) -> bool {
        match self.newest_claim() {
            Some(newer) if newer.epoch > epoch => newer.leader == leader,
            _ => {
                self.election.claim = Some(Claim { epoch, leader });
                true
            }
        }
    }

    /// Continues the attempt to lead as of `epoch`, and returns the term once this member leads.
    ///
    /// # Errors
    ///
    /// `Unavailable` if a later epoch has another leader.
    pub(crate) fn seek_as_assigned(
        &mut self,
        epoch: u64,
        for_clients: bool,
    ) -> Result<Option<Term>> {
        if !self.claim(epoch, self.id()) {
            return Err(not_assigned());
        }
        let term = self.take_term(for_clients);
        match &mut self.leading {
            Some(leading) => {
                self.election.round = None;
                leading.root_term.take_if(|_| for_clients);
            }
            None => self.continue_election(),
        }
        Ok(term)
    }

    /// Makes `term` end with the root zone's term `root_term`.
    pub(crate) fn tie_to_root(&mut self, term: u64, root_term: u64) {
        if let Some(leading) = self.leading_in(term) {
            leading.root_term = Some(root_term);
        }
    }

    fn continue_election(&mut self) {
        let (raft, now) = (&self.raw.raft, Instant::now());
        let Some(round) = &mut self.election.round else {
            return self.begin_round(0);
        };
        let length = FIRST_ROUND + FIRST_ROUND / 2 * round.number;
        if now > round.began + 4 * length {
            // The caller that began this round has given up.
            return self.begin_round(0);
        }
        let has_leader = raft.leader_id != raft::INVALID_ID;
        let patience = if has_leader || raft.term > round.term {
            2 * length
        } else {
            length
        };
        let has_voted = raft.term > round.term && raft.vote != raft::INVALID_ID;
        if has_leader || has_voted {
            round.refusals.clear();
        }
        if now < round.asks_at {
            return;
        }
        if round.refusals.is_empty() && now >= round.began + patience {
            let next = round.number + 1;
            return self.begin_round(next);
        }
        let leader = has_leader.then_some((raft.leader_id, raft.term));
        let Some((id, term)) = leader.or_else(|| round.refusals.pop_front()) else {
            return;
        };
        round.asks_at = now + ASK_NEXT_AFTER;
        let request = Message {
            msg_type: MessageType::MsgHup,
            index: self.newest_claim().map_or(0, |claim| claim.epoch),
            log_term: term,
            ..Message::default()
        };
        if let Some(member) = self.member(id) {
            self.send_to(member, request);
        }
    }

    fn begin_round(&mut self, number: u32) {
        let (term, began) = (self.raw.raft.term, Instant::now());
        // Forget the last leader, which may be dead. A live one is heard from again.
        self.resign();
        self.campaign_if_safe();
        self.election.round = Some(Round {
            number,
            began,
            term,
            refusals: VecDeque::new(),
            asks_at: began,
        });
        let (raft, log) = (&self.raw.raft, &self.raw.raft.raft_log);
        // The local membership may be stale, so the other holders get a pre-vote as well. A member
        // that cannot campaign presents an empty log, which every useful replica refuses.
        let (asked, index, log_term) = match raft.state {
            StateRole::Leader => return,
            StateRole::Follower => (vec![raft.id], 0, 0),
            _ => (
                self.members().voters().collect(),
                log.last_index(),
                log.last_term(),
            ),
        };
        let probe = Message {
            msg_type: MessageType::MsgRequestPreVote,
            term: term + 1,
            index,
            log_term,
            ..Message::default()
        };
        let cluster = self.cluster();
        let holders = self.out.placement.lock().holders(&self.out.zone, &cluster);
        for holder in holders.iter().filter(|it| !asked.contains(&it.id)) {
            self.send_to(holder, probe.clone());
        }
    }

    fn send_to(&self, member: &Member, mut message: Message) {
        (message.from, message.to) = (self.id(), member.id);
        self.out.network.send(member, self.envelope(message));
    }

    pub(super) fn note_for_election(&mut self, message: &Message) {
        match (message.get_msg_type(), &mut self.election.round) {
            (MessageType::MsgRequestPreVoteResponse, Some(round)) if message.reject => {
                round.refusals.retain(|(id, _)| *id != message.from);
                round.refusals.push_back((message.from, message.term));
            }
            (MessageType::MsgTimeoutNow, _) if message.index > 0 => {
                self.claim(message.index, self.id());
            }
            _ => {}
        }
    }

    /// Campaigns in order to hand over to the sender, unless the request is out of date.
    pub(super) fn campaign_for(&mut self, request: &Message) {
        if request.log_term == self.raw.raft.term && self.claim(request.index, request.from) {
            self.campaign_if_safe();
        }
    }
}
