//! A set of byte ranges, for finding the parts of a file that something does not cover.

use std::collections::BTreeMap;
use std::ops::Range;

/// A set of byte ranges in which adjacent and overlapping ranges are merged.
#[derive(Default)]
pub(crate) struct Covered {
    /// Maps the start of each range to its end.
    ranges: BTreeMap<u64, u64>,
}

impl Covered {
    pub(crate) fn add(&mut self, Range { mut start, mut end }: Range<u64>) {
        while let Some((&from, &to)) = self.ranges.range(..=end).next_back()
            && to >= start
        {
            self.ranges.remove(&from);
            (start, end) = (start.min(from), end.max(to));
        }
        self.ranges.insert(start, end);
    }

    /// Returns the parts of a range that are not in the set.
    pub(crate) fn gaps(&self, range: &Range<u64>) -> Vec<Range<u64>> {
        let mut gaps = Vec::new();
        let mut at = range.start;
        let before = self.ranges.range(..=at).next_back();
        let first = before.map_or(at, |(from, _)| *from);
        for (&from, &to) in self.ranges.range(first..range.end) {
            if from > at {
                gaps.push(at..from);
            }
            at = at.max(to);
        }
        if at < range.end {
            gaps.push(at..range.end);
        }
        gaps
    }
}
