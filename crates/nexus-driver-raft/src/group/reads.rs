//! Linearizable reads, using Raft's read index: confirming that a member has applied every
//! committed entry before its state is read.
//!
//! The leader checks with a quorum that it still leads, and a follower queries the leader. The
//! result is an index that the state machine must reach. One round is in flight at a time, and it
//! serves every caller that was waiting when it began.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use raft::ReadState;
use raft::eraftpb::{Message, MessageType};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Group;
use crate::config::{ASYNC_LEASE, LEASE};

/// A follower repeats its read-index request after this long. Raft itself repeats the leader's
/// request with each heartbeat.
const LOST_AFTER: Duration = Duration::from_millis(200);
/// The maximum number of follower requests that a leader queues while it has no quorum.
const QUESTIONS_MAX: usize = 100_000;

/// Numbers the rounds of all groups, so that a reopened group cannot mistake a late response for
/// its own.
static ROUNDS: AtomicU64 = AtomicU64::new(0);

/// What is known about how current this member's state is. Requests read it without a call to the
/// Raft loop.
#[derive(Clone, Default)]
pub(crate) struct Confirmed(Arc<Mutex<Currency>>);

#[derive(Default)]
struct Currency {
    /// The latest instant for which this member has applied everything committed by then.
    at: Option<Instant>,
    /// Whether this member has applied every entry that it knows to be committed.
    is_applied: bool,
    /// The term in which this member has begun an async period, until it ends that period.
    async_term: Option<u64>,
}

impl Confirmed {
    pub(crate) fn note(&self, moment: Instant) {
        let latest = &mut self.0.lock().at;
        *latest = Some(moment).max(*latest);
    }

    pub(crate) fn is_after(&self, moment: Instant) -> bool {
        self.0.lock().at > Some(moment)
    }

    pub(super) fn set_async_term(&self, term: Option<u64>) {
        self.0.lock().async_term = term;
    }

    /// Returns whether this member may answer alone, because no later leader can be serving yet.
    pub(crate) fn has_async_lease(&self, term: u64) -> bool {
        let known = self.0.lock();
        known.async_term == Some(term) && known.at.is_some_and(|at| at.elapsed() < ASYNC_LEASE)
    }

    pub(crate) fn is_applied(&self) -> bool {
        self.0.lock().is_applied
    }
}

/// How a leader verifies that it is still the leader.
#[derive(Clone, Copy)]
pub(crate) enum Proof {
    Quorum,
    /// Relies on the leader lease: no other member can have been elected so soon after the last
    /// quorum, provided that clocks run at about the same speed. Falls back to a quorum when the
    /// lease has expired.
    Lease,
    /// Skips verification, because the caller verifies afterwards.
    Later,
}

/// A caller that waits for a read index. If a local caller's entry is dropped, its confirmation
/// fails.
enum ReadWaiter {
    Here(oneshot::Sender<()>),
    Follower(Box<Message>),
}

struct Round {
    context: Vec<u8>,
    began: Instant,
    waiters: Vec<ReadWaiter>,
}

/// A read index that the state machine has not reached yet.
struct Awaited {
    index: u64,
    confirms: Option<Instant>,
    replies: Vec<oneshot::Sender<()>>,
}

#[derive(Default)]
pub(super) struct Reads {
    /// The term and the leader to which the other fields belong.
    under: (u64, u64),
    gathered: Vec<ReadWaiter>,
    round: Option<Round>,
    awaited: VecDeque<Awaited>,
    /// The followers' confirmed requests whose read index is an entry that was applied early.
    uncommitted: VecDeque<(u64, Box<Message>)>,
}

impl Reads {
    pub(super) fn awaits_commit(&self) -> bool {
        !self.uncommitted.is_empty()
    }

    pub(super) fn is_asking(&self) -> bool {
        self.round.is_some()
    }
}

impl Group {
    /// Replies once this member is known to have been the leader in `term` after this call.
    /// Otherwise `reply` is dropped.
    pub(crate) fn confirm(&mut self, term: u64, proof: Proof, reply: oneshot::Sender<()>) {
        if self.leading_in(term).is_none() {
            return;
        }
        match proof {
            Proof::Later => {}
            Proof::Lease if self.holds_lease() => {}
            Proof::Lease | Proof::Quorum => {
                return self.reads.gathered.push(ReadWaiter::Here(reply));
            }
        }
        // Wait for the commit index, because a follower may already have served the committed
        // entries to a client.
        self.await_state(self.raw.raft.raft_log.committed, None, vec![reply]);
    }

    /// Replies once this follower has applied everything that was committed before this call.
    /// Otherwise `reply` is dropped.
    pub(crate) fn confirm_as_follower(&mut self, reply: oneshot::Sender<()>) {
        if self.leading.is_none() && self.raw.raft.leader_id != raft::INVALID_ID {
            self.reads.gathered.push(ReadWaiter::Here(reply));
        }
    }

    /// Returns whether the leader lease is valid. Only the root zone's followers withhold their
    /// votes after a heartbeat, and they do not withhold them from a chosen successor.
    fn holds_lease(&self) -> bool {
        let leading = self
            .leading
            .as_ref()
            .filter(|leading| self.out.root.is_none() && !leading.has_chosen_successor);
        let lately = Instant::now().checked_sub(LEASE);
        leading.is_some_and(|leading| {
            self.out
                .confirmed
                .is_after(lately.map_or(leading.began, |lately| lately.max(leading.began)))
        })
    }

    /// Queues a follower's read-index request. Raft could handle the request itself, but if it
    /// arrived twice, Raft would count a late heartbeat response for it as confirming other
    /// requests.
    pub(super) fn handle_read_index(&mut self, question: Message) {
        if self.is_quorum_with(question.from) && self.reads.uncommitted.len() < QUESTIONS_MAX {
            self.note_applied();
            return self.answer_confirmed(Box::new(question), self.committed());
        }
        match self.serves()
            && self.reads.gathered.len() + self.reads.uncommitted.len() < QUESTIONS_MAX
        {
            true => self
                .reads
                .gathered
                .push(ReadWaiter::Follower(Box::new(question))),
            false => self.answer(question, None),
        }
    }

    /// Returns whether this leader and a follower at another site are a quorum, which saves a round.
    /// A later leader needs the vote of one of them. This one has not given it, and a follower that has
    /// given it ignores a response from this term.
    fn is_quorum_with(&self, follower: u64) -> bool {
        let raft = &self.raw.raft;
        self.member(follower).is_some_and(|it| it.site != 0)
            && self.serves()
            && raft.commit_to_current_term()
            && !raft.has_pending_conf()
            && raft
                .prs()
                .has_quorum(&[self.id(), follower].into_iter().collect())
    }

    /// Sends a read index that also covers the entries that were applied early.
    fn answer_confirmed(&mut self, question: Box<Message>, index: u64) {
        match self.early.uncommitted.last() {
            Some(early) => self
                .reads
                .uncommitted
                .push_back((early.max(index), question)),
            None => self.answer(
                *question,
                Some(index.max(self.early.uncommitted.last_ever())),
            ),
        }
    }

    /// Begins a round that no caller waits for, unless one is in flight.
    pub(super) fn renew_lease(&mut self) {
        if !self.reads.is_asking() {
            self.reads
                .gathered
                .push(ReadWaiter::Here(oneshot::channel().0));
        }
    }

    /// Sends the read indexes that have been committed. A follower takes a read index for committed.
    pub(super) fn answer_committed(&mut self) {
        let committed = self.committed();
        while let Some((index, question)) =
            self.reads.uncommitted.pop_front_if(|it| it.0 <= committed)
        {
            self.answer(*question, Some(index));
        }
    }

    fn answer(&self, question: Message, index: Option<u64>) {
        let answer = Message {
            msg_type: MessageType::MsgReadIndexResp,
            from: self.id(),
            to: question.from,
            term: self.raw.raft.term,
            index: index.unwrap_or_default(),
            reject: index.is_none(),
            entries: question.entries,
            ..Message::default()
        };
        if let Some(member) = self.member(answer.to) {
            self.out.network.send(member, self.envelope(answer));
        }
    }

    /// Abandons the current round, because the member that was queried is not the leader.
    pub(super) fn handle_read_index_rejection(&mut self, refusal: &Message) {
        let context = refusal.entries.first().map(|entry| &entry.data[..]);
        self.reads
            .round
            .take_if(|round| Some(&round.context[..]) == context);
    }

    pub(super) fn forget_reads_of_other_leaders(&mut self) {
        let under = (self.raw.raft.term, self.raw.raft.leader_id);
        if self.reads.under != under {
            self.reads = Reads {
                under,
                ..Reads::default()
            };
        }
    }

    pub(super) fn confirm_gathered(&mut self) {
        if self.reads.gathered.is_empty() {
            return;
        }
        let mut waiters = match self.reads.round.take() {
            Some(lost) if self.leading.is_none() && lost.began.elapsed() > LOST_AFTER => {
                lost.waiters
            }
            Some(round) => return self.reads.round = Some(round),
            None => Vec::new(),
        };
        waiters.retain(|waiter| !matches!(waiter, ReadWaiter::Here(reply) if reply.is_closed()));
        waiters.append(&mut self.reads.gathered);
        let context = [self.tuning.seed, ROUNDS.fetch_add(1, Ordering::Relaxed)]
            .map(u64::to_be_bytes)
            .concat();
        let began = Instant::now();
        self.raw.read_index(context.clone());
        self.reads.round = Some(Round {
            context,
            began,
            waiters,
        });
    }

    pub(super) fn confirmed(&mut self, reads: &[ReadState]) {
        for read in reads {
            let Some(round) = self
                .reads
                .round
                .take_if(|round| round.context == read.request_ctx)
            else {
                continue;
            };
            let mut replies = Vec::with_capacity(round.waiters.len());
            for waiter in round.waiters {
                match waiter {
                    ReadWaiter::Here(reply) => replies.push(reply),
                    ReadWaiter::Follower(question) => self.answer_confirmed(question, read.index),
                }
            }
            self.await_state(read.index, Some(round.began), replies);
        }
    }

    fn await_state(
        &mut self,
        index: u64,
        confirms: Option<Instant>,
        replies: Vec<oneshot::Sender<()>>,
    ) {
        let awaited = &mut self.reads.awaited;
        // If the state machine has stalled, callers time out; drop their entries.
        while awaited
            .pop_front_if(|old| old.replies.iter().all(oneshot::Sender::is_closed))
            .is_some()
        {}
        awaited.push_back(Awaited {
            index,
            confirms,
            replies,
        });
        self.pass_reached();
    }

    /// Publishes whether all committed entries are applied. It must be called before another member
    /// can learn of a new commit.
    pub(super) fn note_applied(&self) {
        self.out.confirmed.0.lock().is_applied = self.applied >= self.committed();
    }

    pub(super) fn pass_reached(&mut self) {
        self.note_applied();
        let applied = self.applied;
        while let Some(reached) = self
            .reads
            .awaited
            .pop_front_if(|awaited| awaited.index <= applied)
        {
            if let Some(moment) = reached.confirms {
                self.out.confirmed.note(moment);
            }
            for reply in reached.replies {
                // Sending fails only if the caller has stopped waiting.
                let _ = reply.send(());
            }
        }
    }
}
