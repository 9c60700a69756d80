//! The in-memory copy of the Raft log, from which Raft reads entries.

use std::collections::VecDeque;

use bytes::Bytes;
use raft::eraftpb::{Entry, EntryType, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

use crate::wire::{Head, Position, SnapshotHead};

/// The memory that an entry takes in addition to its data.
const ENTRY_BYTES: usize = 128;

pub(super) struct Entries {
    pub(super) head: Head,
    /// The entries that follow the compacted index.
    entries: VecDeque<Entry>,
    bytes: usize,
}

fn weight(entry: &Entry) -> usize {
    ENTRY_BYTES + entry.data.len() + entry.context.len()
}

impl Entries {
    pub(super) fn new(head: Head, entries: Vec<Entry>) -> Self {
        let bytes = entries.iter().map(weight).sum();
        Self {
            head,
            entries: entries.into(),
            bytes,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    fn first(&self) -> u64 {
        self.head.compacted_index + 1
    }

    fn place(&self, index: u64) -> raft::Result<usize> {
        Ok(index
            .checked_sub(self.first())
            .ok_or(StorageError::Compacted)? as usize)
    }

    /// Returns the command of each entry up to `index`. An entry without one is internal to Raft.
    pub(super) fn commands_until(&self, index: u64) -> Vec<Option<Bytes>> {
        let entries = self.entries.iter().take_while(|it| it.index <= index);
        let is_command =
            |it: &Entry| it.get_entry_type() == EntryType::EntryNormal && !it.data.is_empty();
        entries
            .map(|it| is_command(it).then(|| it.data.clone()))
            .collect()
    }

    /// Appends entries, replacing any existing ones from the first new index onwards.
    pub(super) fn append(&mut self, entries: &[Entry]) {
        if let Some(entry) = entries.first() {
            let replaced = self.entries.drain((entry.index - self.first()) as usize..);
            self.bytes -= replaced.map(|entry| weight(&entry)).sum::<usize>();
        }
        self.bytes += entries.iter().map(weight).sum::<usize>();
        self.entries.extend(entries.iter().cloned());
    }

    /// Drops the oldest entries until at most `bytes` remain, but none after `index`.
    pub(super) fn compact(&mut self, index: u64, bytes: usize) {
        while self.bytes > bytes
            && let Some(entry) = self.entries.pop_front_if(|entry| entry.index <= index)
        {
            self.bytes -= weight(&entry);
            (self.head.compacted_index, self.head.compacted_term) = (entry.index, entry.term);
        }
    }

    /// Drops all entries, because a snapshot replaces them.
    pub(super) fn clear(&mut self, index: u64, term: u64) {
        (self.entries, self.bytes) = Default::default();
        (self.head.compacted_index, self.head.compacted_term) = (index, term);
    }
}

impl Storage for Entries {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let Head {
            term, vote, commit, ..
        } = self.head;
        let hard_state = HardState {
            term,
            vote,
            commit,
            ..HardState::default()
        };
        Ok(RaftState::new(hard_state, self.head.members().conf_state()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        let (bytes_max, mut bytes) = (max_size.into().unwrap_or(u64::MAX), 0);
        let wanted = self.entries.range(self.place(low)?..self.place(high)?);
        let fitting = wanted.take_while(|entry| {
            // Count sizes exactly as Raft does. If fewer entries are returned than would fit, Raft
            // assumes that there are no more.
            bytes += u64::from(protobuf::Message::compute_size(*entry));
            bytes <= bytes_max || entry.index == low
        });
        Ok(fitting.cloned().collect())
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index == self.head.compacted_index {
            return Ok(self.head.compacted_term);
        }
        Ok(self
            .entries
            .get(self.place(index)?)
            .ok_or(StorageError::Unavailable)?
            .term)
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.first())
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.head.compacted_index + self.entries.len() as u64)
    }

    /// Returns a snapshot that only states how far the log is compacted. The recipient fetches the
    /// state separately, unless the state is empty.
    fn snapshot(&self, _: u64, _: u64) -> raft::Result<Snapshot> {
        let mut snapshot = Snapshot::default();
        let about = snapshot.mut_metadata();
        (about.index, about.term) = (self.head.compacted_index, self.head.compacted_term);
        about.set_conf_state(self.head.members().conf_state());
        if self.head.began_empty && self.head.compacted_index == 1 {
            let empty = SnapshotHead {
                position: Some(Position {
                    index: 1,
                    ..Position::default()
                }),
                term: self.head.compacted_term,
                membership: self.head.membership.clone(),
                began_empty: true,
            };
            snapshot.data = prost::Message::encode_to_vec(&empty).into();
        }
        Ok(snapshot)
    }
}
