//! Handles Raft's `Ready` batches: persisting entries, sending messages and applying committed
//! entries, in the order that Raft requires.

use nexus_kernel::Result;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};
use raft::{Ready, StateRole};

use super::{Group, Task};
use crate::network::Envelope;

/// A `Ready` batch that is waiting for its log writes to become durable.
pub(super) struct Unwritten {
    number: u64,
    /// The number of log writes that must be durable first.
    writes: u64,
    changes_vote: bool,
    /// The count that this member's incarnation reaches with these writes.
    reached: Option<u64>,
    /// Messages that may be sent only after the writes are durable.
    messages: Vec<Message>,
    snapshot: Option<u64>,
}

impl Group {
    /// Processes everything that Raft has pending. Call it after every event.
    ///
    /// # Errors
    ///
    /// `Corrupt` if an entry cannot be decoded or this member is quarantined.
    pub(crate) fn advance(&mut self) -> Result<()> {
        self.check_quarantine()?;

        self.failure.take().map_or(Ok(()), Err)?;
        // This comes first, so that a term ends before entries from another term change its state.
        self.note_role();
        self.propose_gathered();
        self.confirm_gathered();
        while self.raw.has_ready() {
            let ready = self.raw.ready();
            self.carry_out(ready)?;
            self.pass_written();
            self.note_role();
            self.confirm_gathered();
        }
        self.apply_early();
        self.answer_committed();
        self.send_collected();
        Ok(())
    }

    fn carry_out(&mut self, mut ready: Ready) -> Result<()> {
        let snapshot =
            (!ready.snapshot().is_empty()).then(|| ready.snapshot().get_metadata().index);
        if snapshot.is_some() {
            self.adopt_fetched();
        }
        let (log, entries) = (self.raw.mut_store(), ready.take_entries());
        let vote_before = (log.head.term, log.head.vote);
        if let Some(state) = ready.hs() {
            (log.head.term, log.head.vote, log.head.commit) =
                (state.term, state.vote, state.commit);
        }
        let changes_vote = vote_before != (log.head.term, log.head.vote);
        log.append(&entries);
        let mut reached = None;
        if ready.must_sync() {
            let has_voted = changes_vote && log.head.vote != raft::INVALID_ID;
            if has_voted || snapshot.is_some() || !entries.is_empty() {
                reached = self.count_write();
            }
            self.write(snapshot.is_some(), entries);
        }
        // A sole voter becomes the leader immediately. If it sent entries before its term was
        // persisted, it could crash and then send different entries in the same term.
        let is_term_stored =
            !changes_vote && !self.unwritten.iter().any(|round| round.changes_vote);
        let (mut now, mut messages) = (Vec::new(), Vec::new());
        (if is_term_stored {
            &mut now
        } else {
            &mut messages
        })
        .extend(ready.take_messages());
        for message in ready.take_persisted_messages() {
            // A heartbeat response promises nothing about the log, and the leader steps down if it
            // is delayed.
            let is_urgent = message.get_msg_type() == MessageType::MsgHeartbeatResponse;
            (if is_urgent { &mut now } else { &mut messages }).push(message);
        }
        self.send(now);
        let (number, writes) = (ready.number(), self.writes);
        self.unwritten.push_back(Unwritten {
            number,
            writes,
            changes_vote,
            reached,
            messages,
            snapshot,
        });
        let (reads, committed) = (ready.take_read_states(), ready.take_committed_entries());
        self.raw.advance_append_async(ready);
        self.confirmed(&reads);
        self.hand_to_state(committed)
    }

    /// Records that `writes` more log writes are durable.
    pub(crate) fn written(&mut self, writes: u64) {
        self.written += writes;
        self.moved[0] = self.ticks;
        self.pass_written();
    }

    fn pass_written(&mut self) {
        let written = self.written;
        while let Some(round) = self.unwritten.pop_front_if(|round| round.writes <= written) {
            self.raw.on_persist_ready(round.number);
            if let (Some(incarnations), Some(reached)) = (&mut self.incarnations, round.reached) {
                incarnations.own.reached = reached;
            }
            self.send(round.messages);
            if let Some(index) = round.snapshot {
                self.switch(index);
            }
        }
    }

    fn send(&mut self, messages: Vec<Message>) {
        self.note_applied();
        for mut message in messages {
            if message.get_msg_type() == MessageType::MsgTimeoutNow {
                message.index = self.newest_claim().map_or(0, |claim| claim.epoch);
            }
            let is_kept_back = match message.get_msg_type() {
                MessageType::MsgRequestPreVote => !self.is_fit(),
                MessageType::MsgHeartbeat => self.is_settled(message.to),
                MessageType::MsgAppend => self.repeats(&message),
                _ => false,
            };
            match message.get_msg_type() {
                _ if is_kept_back => {}
                MessageType::MsgAppend if self.early.is_in_period() || !self.outbox.is_empty() => {
                    self.outbox.add(message);
                }
                _ => self.send_now(message),
            }
        }
    }

    pub(super) fn send_now(&self, message: Message) {
        if let Some(member) = self.member(message.to) {
            self.out.network.send(member, self.envelope(message));
        }
    }

    pub(super) fn envelope(&self, message: Message) -> Envelope {
        Envelope {
            zone: self.out.zone.clone(),
            message,
            declines: self.declines(),
            kept_by_all: self.least_kept(),
            epoch: self.members().epoch,
            recovered_at: self.members().recovered_at,
            incarnations: self.known_incarnations(),
        }
    }

    /// Returns the last committed entry that every voter except the witnesses has, or 0 if this
    /// member is not the leader.
    fn least_kept(&self) -> u64 {
        let (raft, voters) = (
            &self.raw.raft,
            self.members().data_members().filter(|member| member.votes),
        );
        let least = voters.map(|member| self.matched(member.id)).min();
        let least = least.filter(|_| raft.state == StateRole::Leader);
        least.map_or(0, |least| least.min(raft.raft_log.committed))
    }

    /// Returns whether the same append was already sent in this tick. Raft probes again after each
    /// heartbeat response, and every read-index round is a heartbeat, so there can be thousands a
    /// second.
    fn repeats(&mut self, append: &Message) -> bool {
        let sent = [self.ticks, append.term, append.index];
        !append.entries.is_empty() && self.appended.insert(append.to, sent) == Some(sent)
    }

    fn hand_to_state(&mut self, committed: Vec<Entry>) -> Result<()> {
        let Some(last) = committed.last().map(|entry| entry.index) else {
            return Ok(());
        };
        let mut work = Vec::with_capacity(committed.len());
        let early = self.early.uncommitted.last().unwrap_or(0);
        self.early.uncommitted.commit_to(last);
        for entry in committed.into_iter().filter(|it| it.index > early) {
            let is_command = entry.get_entry_type() == EntryType::EntryNormal;
            if !is_command {
                self.change_members(&entry)?;
            }
            let command = Some(entry.data).filter(|data| is_command && !data.is_empty());
            work.push((entry.index, command, self.proposal_of(entry.index)));
        }
        if !work.is_empty() {
            self.send_to_state(Task::Apply(work));
        }
        self.raw.advance_apply_to(last);
        Ok(())
    }
}
