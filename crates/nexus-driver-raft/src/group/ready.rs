//! Carrying out what Raft has decided, in the order that it needs.

use nexus_kernel::Result;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};
use raft::{Ready, StateRole};

use super::{Group, Task};
use crate::network::Letter;

/// A round of Raft that waits for the disk.
pub(super) struct Unwritten {
    number: u64,
    /// The count of writes that it needs.
    writes: u64,
    changes_vote: bool,
    /// They promise what is being written.
    messages: Vec<Message>,
    snapshot: Option<u64>,
}

impl Group {
    /// After anything has happened.
    ///
    /// # Errors
    ///
    /// `Corrupt` for an entry that cannot be read, and of a node that is quarantined.
    pub(crate) fn advance(&mut self) -> Result<()> {
        self.check_quarantine()?;
        // First, so that a term has ended before its state changes by the entries of another.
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
        if ready.must_sync() {
            self.write(snapshot.is_some(), entries);
        }
        // A lone voter leads at once. Were its entries sent before its term is stored, a crash could make it send
        // others under the same term.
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
            // It promises nothing of the log, and the leader resigns without it.
            let is_urgent = message.get_msg_type() == MessageType::MsgHeartbeatResponse;
            (if is_urgent { &mut now } else { &mut messages }).push(message);
        }
        self.send(now);
        let (number, writes) = (ready.number(), self.writes);
        self.unwritten.push_back(Unwritten {
            number,
            writes,
            changes_vote,
            messages,
            snapshot,
        });
        let (reads, committed) = (ready.take_read_states(), ready.take_committed_entries());
        self.raw.advance_append_async(ready);
        self.confirmed(&reads);
        self.hand_to_state(committed)
    }

    /// So many more writes are durable.
    pub(crate) fn written(&mut self, writes: u64) {
        self.written += writes;
        self.moved[0] = self.ticks;
        self.pass_written();
    }

    fn pass_written(&mut self) {
        let written = self.written;
        while let Some(round) = self.unwritten.pop_front_if(|round| round.writes <= written) {
            self.raw.on_persist_ready(round.number);
            self.send(round.messages);
            if let Some(index) = round.snapshot {
                self.switch(index);
            }
        }
    }

    fn send(&mut self, messages: Vec<Message>) {
        for message in messages {
            let is_kept_back = match message.get_msg_type() {
                MessageType::MsgRequestPreVote => !self.is_fit(),
                MessageType::MsgHeartbeat => self.is_settled(message.to),
                MessageType::MsgAppend => self.repeats(&message),
                _ => false,
            };
            if let Some(member) = self.member(message.to).filter(|_| !is_kept_back) {
                self.out.network.send(member, self.letter(message));
            }
        }
    }

    pub(super) fn letter(&self, message: Message) -> Letter {
        Letter {
            zone: self.out.zone.clone(),
            message,
            declines: self.declines(),
            kept_by_all: self.least_kept(),
        }
    }

    /// How far all voters that are no witnesses have the log, as a leader knows it.
    fn least_kept(&self) -> u64 {
        let (raft, voters) = (
            &self.raw.raft,
            self.members().keepers().filter(|member| member.votes),
        );
        let least = voters.map(|member| self.matched(member.id)).min();
        let least = least.filter(|_| raft.state == StateRole::Leader);
        least.map_or(0, |least| least.min(raft.raft_log.committed))
    }

    /// Raft probes anew at each answer to a heartbeat, and each round of confirming is one: thousands a second.
    fn repeats(&mut self, append: &Message) -> bool {
        let sent = [self.ticks, append.term, append.index];
        !append.entries.is_empty() && self.appended.insert(append.to, sent) == Some(sent)
    }

    fn hand_to_state(&mut self, committed: Vec<Entry>) -> Result<()> {
        let Some(last) = committed.last().map(|entry| entry.index) else {
            return Ok(());
        };
        let mut work = Vec::with_capacity(committed.len());
        for entry in committed {
            let is_command = entry.get_entry_type() == EntryType::EntryNormal;
            if !is_command {
                self.change_members(&entry)?;
            }
            let command = Some(entry.data).filter(|data| is_command && !data.is_empty());
            work.push((entry.index, command, self.proposal_of(entry.index)));
        }
        self.tell_state(Task::Apply(work));
        self.raw.advance_apply_to(last);
        Ok(())
    }
}
