//! The leader's side of a Raft group: starting a term and proposing entries.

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
use super::placing::Departure;
use super::{Group, Role};
use crate::config::{BUSY_CALLERS, GATHER_BYTES, GATHER_FOR};
use crate::error::not_leading;
use crate::state::Outcome;
use crate::wire::{Member, shown};

#[cfg(test)]
mod tests;

/// A term in which this member is the leader.
#[derive(Clone)]
pub(crate) struct Term {
    pub(crate) number: u64,
    pub(crate) rows: Arc<dyn Metastore>,
    /// Cancelled before `rows` is changed by any entry that was not proposed in this term.
    pub(crate) ended: CancellationToken,
}

/// A caller that waits for its entry to be applied. If this is dropped, the caller gets an "outcome
/// unknown" error.
pub(crate) struct Proposal {
    pub(crate) reply: oneshot::Sender<Result<Outcome>>,
    /// Whether the entry may be applied before it is committed.
    pub(crate) is_early: bool,
    pub(crate) is_transaction: bool,
    /// The entry's share of the memory budget for unapplied entries.
    pub(crate) _room: OwnedSemaphorePermit,
}

pub(super) struct Leading {
    pub(super) term: u64,
    /// The tick at which the term began.
    pub(super) since: u64,
    pub(super) began: Instant,
    /// Whether a leadership transfer has begun. The successor may then be elected at any time, so
    /// the lease is void.
    pub(super) has_chosen_successor: bool,
    /// Non-root zones only: the root zone's term with which this term ends, if there is
    /// one. `serves_clients` records whether a `Leadership` serves clients in this term.
    pub(super) root_term: Option<u64>,
    pub(super) serves_clients: bool,
    /// Non-root zones only: the members that may become voters here before they vote in the root
    /// zone.
    pub(super) may_vote: Vec<u64>,
    /// Used only in the root zone.
    pub(super) alignment: Alignment,
    pub(super) departure: Departure,
    /// The entry that the state machine must apply before any client is served.
    first: u64,
    /// `None` until `first` has been applied. Dropping the guard ends the term.
    served: Option<DropGuard>,
    gathered: Vec<(Bytes, Proposal)>,
    batch: Batch,
    proposed: BTreeMap<u64, Proposal>,
}

/// The latest batch that was proposed.
struct Batch {
    proposed_at: Instant,
    entries: usize,
    /// The time until which the next batch may grow. It is set when this one is committed.
    lingers_until: Option<Instant>,
}

impl Batch {
    fn proposed_now(entries: usize) -> Self {
        Self {
            proposed_at: Instant::now(),
            entries,
            lingers_until: None,
        }
    }

    /// Returns the time until which `queued` commands wait for more, now that this batch is committed.
    /// If there are many callers, and several arrived during the commit, they wait until they
    /// outnumber this batch, but no longer than its commit took.
    fn linger(&mut self, queued: usize, now: Instant) -> Instant {
        let is_busy = queued >= 2 && queued + self.entries >= BUSY_CALLERS;
        let longest = match is_busy {
            true => now + (now - self.proposed_at),
            false => now,
        };
        let until = *self.lingers_until.get_or_insert(longest);
        if queued > self.entries { now } else { until }
    }
}

impl Drop for Leading {
    fn drop(&mut self) {
        for (_, proposal) in self.gathered.drain(..) {
            // Sending fails only if the caller has stopped waiting.
            let _ = proposal.reply.send(Err(not_leading()));
        }
    }
}

impl Group {
    /// Begins or ends this member's term to match Raft's state, and returns the term if it leads.
    fn note_term(&mut self) -> Option<u64> {
        let raft = &self.raw.raft;
        let term = (raft.state == StateRole::Leader).then_some(raft.term);
        if self.leading.as_ref().map(|leading| leading.term) != term {
            self.leading = term.map(|term| Leading {
                term,
                since: self.ticks,
                began: Instant::now(),
                has_chosen_successor: false,
                root_term: self.root_term().filter(|_| !self.is_placed()),
                departure: Departure::after(self.out.placement.lock().tables),
                serves_clients: false,
                may_vote: Vec::new(),
                alignment: Alignment::default(),
                first: raft.raft_log.last_index(),
                served: None,
                gathered: Vec::new(),
                batch: Batch::proposed_now(0),
                proposed: BTreeMap::new(),
            });
            self.end_async_term();
        }
        term
    }

    pub(super) fn note_role(&mut self) {
        self.resign_with_root();
        self.forget_reads_of_other_leaders();
        let term = self.note_term();
        let raft = &self.raw.raft;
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
            Role::Leads(_) => tracing::info!(term, "this node is now the leader"),
            Role::Follows(Member { id, address, .. }) => {
                tracing::info!(
                    leader = shown(*id),
                    address,
                    term,
                    "this node is now a follower"
                );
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

    /// Returns whether this member is the leader and has committed an entry in its term. Only then
    /// does it know the current membership.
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

    /// Returns the time until which queued commands wait for the previous batch to be committed, or
    /// for more commands. A busy leader thus sends fewer and larger batches, and an idle one never waits.
    fn batch_deadline(&mut self) -> Option<Instant> {
        let (leading, log) = (self.leading.as_mut()?, &self.raw.raft.raft_log);
        let bytes: usize = leading.gathered.iter().map(|(data, _)| data.len()).sum();
        let (now, latest) = (Instant::now(), leading.batch.proposed_at + GATHER_FOR);
        let is_async = self.early.is_in_period();
        let done = if is_async {
            log.persisted
        } else {
            log.committed
        };
        let until = if done < log.last_index() {
            latest
        } else if is_async {
            now
        } else {
            latest.min(leading.batch.linger(leading.gathered.len(), now))
        };
        ((1..GATHER_BYTES).contains(&bytes) && now < until).then_some(until)
    }

    /// Proposes all queued commands together, with one message to each follower and one flush.
    pub(super) fn propose_gathered(&mut self) {
        self.gathers_until = self.batch_deadline();
        if self.gathers_until.is_some() {
            return;
        }
        let raft = &mut self.raw.raft;
        // During a leadership transfer, proposals wait until the term ends or the transfer is
        // abandoned. Between sites they also wait for a change of the voters, so that no later entry
        // is committed without the new voter. An eviction relies on that.
        let awaits_voters = self.incarnations.is_some() && raft.has_pending_conf();
        let leading = self
            .leading
            .as_mut()
            .filter(|_| raft.lead_transferee.is_none() && !awaits_voters);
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
            leading.batch = Batch::proposed_now(leading.gathered.len());
            for (index, (data, proposal)) in (first..).zip(leading.gathered.drain(..)) {
                self.early.note_proposed(
                    index,
                    proposal.is_transaction,
                    proposal.is_early.then_some(data),
                );
                leading.proposed.insert(index, proposal);
            }
            self.note_acknowledged();
        }
    }

    pub(super) fn proposal_of(&mut self, index: u64) -> Option<Proposal> {
        self.leading.as_mut()?.proposed.remove(&index)
    }
}
