//! The set of byte-range locks on one file, with conflict detection, splitting and merging.

use std::ops::Range;

/// A lock on a range of bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Held<H> {
    pub holder: H,
    pub range: Range<u64>,
    pub exclusive: bool,
    pub process: u32,
}

/// The locks on one file. The locks of one holder never overlap.
#[derive(Debug)]
pub(super) struct Ranges<H>(Vec<Held<H>>);

impl<H> Default for Ranges<H> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<H: Copy + PartialEq> Ranges<H> {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Counts the locks whose holder satisfies `of`.
    pub(super) fn count(&self, of: impl Fn(&H) -> bool) -> usize {
        self.0.iter().filter(|held| of(&held.holder)).count()
    }

    /// Returns a lock that conflicts with `new`.
    pub(super) fn conflicting(&self, new: &Held<H>) -> Option<&Held<H>> {
        self.0.iter().find(|held| {
            held.holder != new.holder
                && (held.exclusive || new.exclusive)
                && overlap(&held.range, &new.range)
        })
    }

    /// Returns the holder of each lock that overlaps `range`.
    pub(super) fn holders(&self, range: &Range<u64>) -> impl Iterator<Item = H> {
        let locks = self.0.iter().filter(|held| overlap(&held.range, range));
        locks.map(|held| held.holder)
    }

    /// Returns a lock of `holder` that overlaps `range`.
    pub(super) fn held(&self, holder: H, range: &Range<u64>) -> Option<&Held<H>> {
        let is_concerned = |held: &&Held<H>| held.holder == holder && overlap(&held.range, range);
        self.0.iter().find(is_concerned)
    }

    /// Inserts a lock, replacing its holder's locks in the same range, and returns whether it
    /// replaced any. The caller must have checked that no lock conflicts.
    pub(super) fn put(&mut self, mut new: Held<H>) -> bool {
        let replaces = self.take(new.holder, &new.range);
        // Merge with adjacent locks of the same mode, so that a program that locks one byte after
        // another ends up with one lock.
        self.0.retain(|held| {
            let same = held.holder == new.holder
                && held.exclusive == new.exclusive
                && held.process == new.process;
            let touches = held.range.end == new.range.start || new.range.end == held.range.start;
            if same && touches {
                new.range.start = new.range.start.min(held.range.start);
                new.range.end = new.range.end.max(held.range.end);
            }
            !(same && touches)
        });
        self.0.push(new);
        replaces
    }

    /// Unlocks `range` for `holder`, and returns whether it held anything there.
    pub(super) fn take(&mut self, holder: H, range: &Range<u64>) -> bool {
        let is_concerned =
            |held: &mut Held<H>| held.holder == holder && overlap(&held.range, range);
        let taken: Vec<_> = self.0.extract_if(.., is_concerned).collect();
        for held in &taken {
            let before = held.range.start..range.start;
            let after = range.end..held.range.end;
            let rest = [before, after].into_iter().filter(|rest| !rest.is_empty());
            self.0.extend(rest.map(|range| Held {
                range,
                ..held.clone()
            }));
        }
        !taken.is_empty()
    }

    /// Removes all locks whose holder satisfies `of`, and returns whether there were any.
    pub(super) fn take_all(&mut self, of: impl Fn(&H) -> bool) -> bool {
        let before = self.0.len();
        self.0.retain(|held| !of(&held.holder));
        self.0.len() < before
    }
}

fn overlap(one: &Range<u64>, other: &Range<u64>) -> bool {
    one.start < other.end && other.start < one.end
}

#[cfg(test)]
mod tests;
