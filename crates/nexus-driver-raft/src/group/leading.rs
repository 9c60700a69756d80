//! What only a leader does: beginning a term, and proposing.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Metastore, Result};
use raft::StateRole;
use raft::eraftpb::{Entry, Message, MessageType};
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::alignment::Alignment;
use super::{Group, Role};
use crate::error::not_leading;
use crate::state::Outcome;
use crate::wire::{Member, shown};

/// A time in which this node leads.
#[derive(Clone)]
pub(crate) struct Term {
    pub(crate) number: u64,
    pub(crate) rows: Arc<dyn Metastore>,
    /// Before `rows` change by anything that was not proposed in it.
    pub(crate) ended: CancellationToken,
}

/// Somebody who waits for an entry. Dropped, they are told that its outcome is unknown.
pub(crate) struct Proposal {
    pub(crate) reply: oneshot::Sender<Result<Outcome>>,
    /// Its share of the memory for entries that are not applied yet.
    pub(crate) _room: OwnedSemaphorePermit,
}

pub(super) struct Leading {
    pub(super) term: u64,
    /// The tick at which it began.
    pub(super) since: u64,
    pub(super) began: Instant,
    /// That one may be elected at any time from then on.
    pub(super) has_chosen_successor: bool,
    /// Of another zone: the root zone's term that it began in, if this node led that; whether somebody serves clients by it.
    pub(super) root_term: Option<u64>,
    pub(super) is_lent: bool,
    /// And who may get a vote here before it has one there.
    pub(super) may_vote: Vec<u64>,
    /// Of the root zone.
    pub(super) alignment: Alignment,
    /// The state has to reach this entry before anybody is served.
    first: u64,
    /// None until it has.
    served: Option<DropGuard>,
    gathered: Vec<(Bytes, Proposal)>,
    proposed: BTreeMap<u64, Proposal>,
}

impl Drop for Leading {
    fn drop(&mut self) {
        for (_, proposal) in self.gathered.drain(..) {
            // An error says that nobody waits any more.
            let _ = proposal.reply.send(Err(not_leading()));
        }
    }
}

impl Group {
    pub(super) fn note_role(&mut self) {
        self.resign_with_root();
        self.forget_reads_of_other_leaders();
        let raft = &self.raw.raft;
        let term = (raft.state == StateRole::Leader).then_some(raft.term);
        if self.leading.as_ref().map(|leading| leading.term) != term {
            self.leading = term.map(|term| Leading {
                term,
                since: self.ticks,
                began: Instant::now(),
                has_chosen_successor: false,
                root_term: self.root_term(),
                is_lent: false,
                may_vote: Vec::new(),
                alignment: Alignment::default(),
                first: raft.raft_log.last_index(),
                served: None,
                gathered: Vec::new(),
                proposed: BTreeMap::new(),
            });
        }
        let other = self
            .member(raft.leader_id)
            .filter(|_| term.is_none())
            .cloned();
        let role = match (&mut self.leading, &*self.out.role.borrow(), other) {
            (
                Some(Leading {
                    served: Some(_), ..
                }),
                _,
                _,
            ) => return,
            (Some(leading), _, _) if self.applied >= leading.first => {
                let ended = CancellationToken::new();
                leading.served = Some(ended.clone().drop_guard());
                Role::Leads(Term {
                    number: leading.term,
                    rows: Arc::clone(&self.rows),
                    ended,
                })
            }
            (_, Role::Nobody, None) => return,
            (_, Role::Follows(known), Some(leader)) if known.id == leader.id => return,
            (_, _, Some(leader)) => Role::Follows(leader),
            (_, _, None) => Role::Nobody,
        };
        let term = raft.term;
        match &role {
            _ if self.out.root.is_some() => {}
            Role::Leads(_) => tracing::info!(term, "this node leads"),
            Role::Follows(Member { id, address, .. }) => {
                tracing::info!(leader = shown(*id), address, term, "this node follows");
            }
            Role::Nobody => tracing::info!(term, "this node knows of no leader"),
        }
        let leads = matches!(role, Role::Leads(_));
        self.out.role.send_replace(role);
        if leads {
            self.out.has_won.notify_waiters();
        }
    }

    pub(super) fn leading_in(&mut self, term: u64) -> Option<&mut Leading> {
        self.leading.as_mut().filter(|leading| leading.term == term)
    }

    /// Whether it leads, and has committed in its term: only then does it know all members.
    pub(super) fn serves(&self) -> bool {
        let leading = self.leading.as_ref();
        let raft = &self.raw.raft;
        raft.state == StateRole::Leader
            && leading.is_some_and(|leading| leading.served.is_some() && leading.term == raft.term)
    }

    pub(crate) fn propose(&mut self, term: u64, command: Bytes, proposal: Proposal) {
        match self.leading_in(term) {
            Some(leading) => leading.gathered.push((command, proposal)),
            None => drop(proposal.reply.send(Err(not_leading()))),
        }
    }

    /// All in one message to each follower, and one flush.
    pub(super) fn propose_gathered(&mut self) {
        let raft = &mut self.raw.raft;
        // While it hands over, they wait: for the end of the term, or for that to be given up.
        let leading = self
            .leading
            .as_mut()
            .filter(|_| raft.lead_transferee.is_none());
        let Some(leading) = leading.filter(|leading| !leading.gathered.is_empty()) else {
            return;
        };
        let entry = |(data, _): &(Bytes, Proposal)| Entry {
            data: data.clone(),
            ..Entry::default()
        };
        let message = Message {
            msg_type: MessageType::MsgPropose,
            from: raft.id,
            entries: leading.gathered.iter().map(entry).collect(),
            ..Message::default()
        };
        let first = raft.raft_log.last_index() + 1;
        if raft.step(message).is_ok() {
            let proposals = leading.gathered.drain(..).map(|(_, proposal)| proposal);
            leading.proposed.extend((first..).zip(proposals));
        }
    }

    pub(super) fn proposal_of(&mut self, index: u64) -> Option<Proposal> {
        self.leading.as_mut()?.proposed.remove(&index)
    }
}
