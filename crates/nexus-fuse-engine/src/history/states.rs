//! The table of past states that are in use, with the kernel's lookup count for each.

use std::collections::HashMap;
use std::sync::Arc;

use nexus_kernel::{Error, Result, Revision, Timestamp};
use nexus_types::{DirEntry, Ino, Stat};
use parking_lot::Mutex;

use super::numbers::{Node, STATE_MAX, StateNumber, in_part, ino_of, part_of};
use crate::volume::Volume;

/// The maximum number of entries. When the table is full, the least recently used entry that the
/// kernel no longer references is evicted.
const STATES_MAX: usize = 4096;

/// Past states by state number, with one entry for each part. An entry is kept while the kernel
/// references any of its inodes.
pub(crate) struct States<V = Arc<dyn Volume>> {
    table: Mutex<Table<V>>,
    since: Timestamp,
}

struct Table<V> {
    states: HashMap<StateNumber, State<V>>,
    numbers: HashMap<Key, StateNumber>,
    last: StateNumber,
    uses: u64,
}

/// Identifies a part of a state. The key includes the point's name, so that no directory appears
/// under two names, the revision that it resolved to, and the high bits of the inode numbers.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Key {
    point: String,
    revision: Revision,
    part: u32,
}

struct State<V> {
    volume: V,
    key: Key,
    /// The kernel's lookup count, summed over the inodes of this entry.
    known: u64,
    /// The value of the table's use counter at the last lookup.
    used: u64,
}

impl<V: Clone> States<V> {
    pub(crate) fn new(since: Timestamp) -> Self {
        Self {
            table: Mutex::new(Table {
                states: HashMap::new(),
                numbers: HashMap::new(),
                last: 0,
                uses: 0,
            }),
            since,
        }
    }

    /// Returns the time at which the table was created.
    pub(super) fn since(&self) -> Timestamp {
        self.since
    }

    /// Returns a state's volume and the number that `ino` has within it.
    pub(super) fn get(&self, number: StateNumber, ino: Ino) -> Result<(V, Ino)> {
        let table = self.table.lock();
        let state = table.state(number)?;
        Ok((state.volume.clone(), in_part(state.key.part, ino)))
    }

    /// Adds a state and returns the kernel's inode number for its root. The number is stable while
    /// the state is in the table.
    pub(super) fn insert(&self, point: &str, revision: Revision, volume: V) -> Result<Ino> {
        let key = Key {
            point: point.to_owned(),
            revision,
            part: part_of(Ino::ROOT),
        };
        let number = self.table.lock().insert(key, volume)?;
        Ok(ino_of(number, Ino::ROOT))
    }

    /// Returns the kernel's inode number for an inode that was found in a state.
    pub(super) fn shown(&self, number: StateNumber, ino: Ino) -> Result<Ino> {
        let mut table = self.table.lock();
        let state = table.state(number)?;
        if state.key.part == part_of(ino) {
            return Ok(ino_of(number, ino));
        }
        let key = Key {
            part: part_of(ino),
            ..state.key.clone()
        };
        let volume = state.volume.clone();
        Ok(ino_of(table.insert(key, volume)?, ino))
    }

    pub(super) fn shown_stat(&self, number: StateNumber, mut stat: Stat) -> Result<Stat> {
        stat.ino = self.shown(number, stat.ino)?;
        Ok(stat)
    }

    pub(super) fn shown_entry(&self, number: StateNumber, mut entry: DirEntry) -> Result<DirEntry> {
        entry.ino = self.shown(number, entry.ino)?;
        if let Some(stat) = &mut entry.stat {
            stat.ino = entry.ino;
        }
        Ok(entry)
    }

    /// Increments the lookup count after an inode was returned to the kernel.
    pub(crate) fn told(&self, ino: Ino) {
        if let Node::Past(number, _) = Node::of(ino)
            && let Some(state) = self.table.lock().states.get_mut(&number)
        {
            state.known += 1;
        }
    }

    /// Decrements the lookup count when the kernel forgets an inode.
    pub(crate) fn forgotten(&self, ino: Ino, times: u64) {
        if let Node::Past(number, _) = Node::of(ino)
            && let Some(state) = self.table.lock().states.get_mut(&number)
        {
            state.known = state.known.saturating_sub(times);
        }
    }
}

impl<V> Table<V> {
    fn state(&self, number: StateNumber) -> Result<&State<V>> {
        self.states.get(&number).ok_or_else(|| {
            Error::conflict("this past state is no longer cached; look up its path again")
                .with("state", number)
        })
    }

    fn insert(&mut self, key: Key, volume: V) -> Result<StateNumber> {
        self.uses += 1;
        let used = self.uses;
        if let Some(number) = self.numbers.get(&key).copied() {
            if let Some(state) = self.states.get_mut(&number) {
                state.used = used;
            }
            return Ok(number);
        }
        self.make_room()?;
        let number = self.free_number();
        self.numbers.insert(key.clone(), number);
        let state = State {
            volume,
            key,
            known: 0,
            used,
        };
        self.states.insert(number, state);
        Ok(number)
    }

    fn make_room(&mut self) -> Result<()> {
        if self.states.len() < STATES_MAX {
            return Ok(());
        }
        let idle = self.states.iter().filter(|(_, state)| state.known == 0);
        let oldest = idle.min_by_key(|(_, state)| state.used);
        let Some((number, _)) = oldest else {
            return Err(Error::limit(
                "too many past states are in use; close some files or directories under \
                 .nexus/at",
            )
            .with("states_max", STATES_MAX));
        };
        let number = *number;
        if let Some(state) = self.states.remove(&number) {
            self.numbers.remove(&state.key);
        }
        Ok(())
    }

    /// Returns an unused state number. One always exists, because the table is smaller than the
    /// range of numbers.
    fn free_number(&mut self) -> StateNumber {
        loop {
            self.last = self.last % STATE_MAX + 1;
            if !self.states.contains_key(&self.last) {
                return self.last;
            }
        }
    }
}

#[cfg(test)]
mod tests;
