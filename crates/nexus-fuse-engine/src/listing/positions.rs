//! Maps the `readdir` offsets of an open directory to entry names, so that a listing can resume at
//! any offset.

use std::collections::VecDeque;

/// The number of offsets taken by `.` and `..`, which come first.
pub(crate) const DOTS: u64 = 2;
/// The number of most recent names that are all remembered.
const RECENT_MAX: usize = 4096;
/// Of the older names, one in this many is remembered.
const STRIDE: u64 = 1024;

/// Maps offsets to names. An offset is a count of the names returned so far. All recent names and a
/// sample of the older ones are remembered.
#[derive(Default)]
pub(crate) struct Positions {
    /// The number of names returned so far.
    told: u64,
    recent: VecDeque<String>,
    /// The names at multiples of [`STRIDE`].
    marks: Vec<String>,
}

impl Positions {
    /// Returns the offset of the next name.
    pub(crate) fn next_offset(&self) -> u64 {
        DOTS + self.told + 1
    }

    pub(crate) fn push(&mut self, name: String) {
        self.told += 1;
        if self.told.is_multiple_of(STRIDE) {
            self.marks.push(name.clone());
        }
        if self.recent.len() == RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(name);
    }

    /// Seeks back to an offset. Returns the nearest remembered name at or before it, and the number
    /// of names between the two.
    pub(crate) fn go_to(&mut self, offset: u64) -> (Option<String>, u64) {
        let wanted = offset.saturating_sub(DOTS).min(self.told);
        let forgotten = self.told - self.recent.len() as u64;
        if wanted > forgotten {
            self.recent.truncate((wanted - forgotten) as usize);
            self.told = wanted;
            self.marks.truncate((wanted / STRIDE) as usize);
            return (self.recent.back().cloned(), 0);
        }
        self.recent.clear();
        self.marks.truncate((wanted / STRIDE) as usize);
        self.told = self.marks.len() as u64 * STRIDE;
        (self.marks.last().cloned(), wanted - self.told)
    }
}

#[cfg(test)]
mod tests;
