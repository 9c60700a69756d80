//! Making sure that a node's state has all that was committed, before it is read.
//!
//! The leader asks a quorum whether it still leads, and a follower asks the leader; the answer is an index, which the state has to
//! reach. One round is under way at a time, for all who had asked when it began.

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
use crate::config::LEASE;

/// A follower asks anew after so long. The leader's question is repeated by Raft, with each heartbeat.
const LOST_AFTER: Duration = Duration::from_millis(200);
/// Most followers' questions that a leader keeps while it has no quorum.
const QUESTIONS_MAX: usize = 100_000;

/// Of all groups, so that none that is opened again takes a late answer for its own.
static ROUNDS: AtomicU64 = AtomicU64::new(0);

/// The latest moment of which a node's state is known to have all that was committed by then.
#[derive(Clone, Default)]
pub(crate) struct Confirmed(Arc<Mutex<Option<Instant>>>);

impl Confirmed {
    pub(crate) fn note(&self, moment: Instant) {
        let mut latest = self.0.lock();
        *latest = Some(moment).max(*latest);
    }

    pub(crate) fn is_after(&self, moment: Instant) -> bool {
        *self.0.lock() > Some(moment)
    }
}

/// How a leader knows that it still leads.
#[derive(Clone, Copy)]
pub(crate) enum Proof {
    Quorum,
    /// No other can have been elected so soon after the last quorum, if clocks run at about one speed. Else by a quorum.
    Lease,
    /// The asker sees to that afterwards.
    Later,
}

/// Dropped, one here is told that nothing was confirmed.
enum Asker {
    Here(oneshot::Sender<()>),
    Follower(Box<Message>),
}

struct Round {
    context: Vec<u8>,
    began: Instant,
    askers: Vec<Asker>,
}

/// An index that the state has yet to reach.
struct Awaited {
    index: u64,
    confirms: Option<Instant>,
    replies: Vec<oneshot::Sender<()>>,
}

#[derive(Default)]
pub(super) struct Reads {
    /// The term and the leader that all this is of.
    under: (u64, u64),
    gathered: Vec<Asker>,
    round: Option<Round>,
    awaited: VecDeque<Awaited>,
}

impl Reads {
    pub(super) fn is_asking(&self) -> bool {
        self.round.is_some()
    }
}

impl Group {
    /// Answers once this node is known to have led in that term after this call. Else `reply` is dropped.
    pub(crate) fn confirm(&mut self, term: u64, proof: Proof, reply: oneshot::Sender<()>) {
        if self.leading_in(term).is_none() {
            return;
        }
        match proof {
            Proof::Later => {}
            Proof::Lease if self.holds_lease() => {}
            Proof::Lease | Proof::Quorum => return self.reads.gathered.push(Asker::Here(reply)),
        }
        // A follower may have shown what is committed already.
        self.await_state(self.raw.raft.raft_log.committed, None, vec![reply]);
    }

    /// The same of a follower's state.
    pub(crate) fn confirm_as_follower(&mut self, reply: oneshot::Sender<()>) {
        if self.leading.is_none() && self.raw.raft.leader_id != raft::INVALID_ID {
            self.reads.gathered.push(Asker::Here(reply));
        }
    }

    /// Only the root zone's followers refuse their votes for a while, and not to one whom the leader has chosen.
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

    /// Raft could answer it too, but would take a late heartbeat for a question that came twice as the answer to others.
    pub(super) fn take_question(&mut self, question: Message) {
        match self.serves() && self.reads.gathered.len() < QUESTIONS_MAX {
            true => self
                .reads
                .gathered
                .push(Asker::Follower(Box::new(question))),
            false => self.answer(question, None),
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
            self.out.network.send(member, self.letter(answer));
        }
    }

    /// The node that was asked does not lead.
    pub(super) fn take_refusal(&mut self, refusal: &Message) {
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
        let mut askers = match self.reads.round.take() {
            Some(lost) if self.leading.is_none() && lost.began.elapsed() > LOST_AFTER => {
                lost.askers
            }
            Some(round) => return self.reads.round = Some(round),
            None => Vec::new(),
        };
        askers.retain(|asker| !matches!(asker, Asker::Here(reply) if reply.is_closed()));
        askers.append(&mut self.reads.gathered);
        let context = [self.tuning.seed, ROUNDS.fetch_add(1, Ordering::Relaxed)]
            .map(u64::to_be_bytes)
            .concat();
        let began = Instant::now();
        self.raw.read_index(context.clone());
        self.reads.round = Some(Round {
            context,
            began,
            askers,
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
            let mut replies = Vec::with_capacity(round.askers.len());
            for asker in round.askers {
                match asker {
                    Asker::Here(reply) => replies.push(reply),
                    Asker::Follower(question) => self.answer(*question, Some(read.index)),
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
        // Of a state that stands still, askers give up.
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

    pub(super) fn pass_reached(&mut self) {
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
                // An error says that nobody waits any more.
                let _ = reply.send(());
            }
        }
    }
}
