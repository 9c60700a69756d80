//! Collects an async leader's appends for a moment. No caller waits for them, and each one would cost
//! a message, a response and a flush at the follower. To Raft, this is only a delay of the network.

use raft::eraftpb::Message;
use tokio::time::Instant;

use super::Group;
use crate::config::{GATHER_BYTES, GATHER_FOR};

#[derive(Default)]
pub(super) struct Outbox {
    appends: Vec<Message>,
    bytes: usize,
    due: Option<Instant>,
}

impl Outbox {
    /// Adds an append, and joins it to the member's previous one if it continues that.
    pub(super) fn add(&mut self, mut append: Message) {
        self.due.get_or_insert_with(|| Instant::now() + GATHER_FOR);
        self.bytes += append.entries.iter().map(|it| it.data.len()).sum::<usize>();
        let previous = self.appends.iter_mut().rfind(|it| it.to == append.to);
        match previous.filter(|it| {
            self.bytes < GATHER_BYTES
                && it.term == append.term
                && it.index + it.entries.len() as u64 == append.index
        }) {
            Some(previous) => {
                previous.commit = append.commit;
                for entry in append.take_entries() {
                    previous.entries.push(entry);
                }
            }
            None => self.appends.push(append),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.appends.is_empty()
    }
}

impl Group {
    /// Sends the collected appends if they are due, or if something waits for their commit.
    pub(super) fn send_collected(&mut self) {
        let Some(due) = self.outbox.due else { return };
        if Instant::now() < due
            && self.outbox.bytes < GATHER_BYTES
            && !self.early.awaits_quorum()
            && !self.reads.awaits_commit()
        {
            self.gathers_until = Some(self.gathers_until.map_or(due, |it| it.min(due)));
            return;
        }
        for append in std::mem::take(&mut self.outbox).appends {
            self.send_now(append);
        }
    }
}
