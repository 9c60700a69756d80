//! Where two sequences of lines or words differ, by Myers' algorithm.
//!
//! The time grows with the length times the number of differences, so callers bound their input.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use diffy::{DiffOptions, HunkRange};

/// From this many tokens on, those that only one side has are set aside before the comparison, as git does.
/// That makes unrelated texts cheap. Short inputs stay whole, which aligns repeated tokens better.
const FILTER_FROM: usize = 1024;

/// A range of the old sequence, and the range of the new one that replaces it. One of them may be empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replacement {
    /// What was removed, counted from 0.
    pub old: Range<usize>,
    /// What was added.
    pub new: Range<usize>,
}

/// The fewest changes of lines that turn `old` into `new`, in order. There are equal lines between any two.
#[must_use]
pub fn diff_lines(old: &str, new: &str) -> Vec<Replacement> {
    // Hunks count from 1, but an empty one names the line before it.
    let lines = |range: HunkRange| {
        let first = range.start() - usize::from(!range.is_empty());
        first..first + range.len()
    };
    let patch = DiffOptions::new().set_context_len(0).create_patch(old, new);
    let hunks = patch.hunks().iter().map(|hunk| Replacement {
        old: lines(hunk.old_range()),
        new: lines(hunk.new_range()),
    });
    hunks.collect()
}

/// As [`diff_lines`], for any pieces of text.
#[must_use]
pub fn diff_tokens(old: &[&str], new: &[&str]) -> Vec<Replacement> {
    // diffy compares only lines, so each token becomes a line that holds its number.
    let mut lines: HashMap<&str, String> = HashMap::new();
    let [(old_text, old_at), (new_text, new_at)] = [(old, new), (new, old)].map(|(own, other)| {
        let other = (old.len() + new.len() >= FILTER_FROM).then(|| HashSet::<_>::from_iter(other));
        let (mut text, mut positions) = (String::new(), Vec::new());
        for (position, token) in own.iter().enumerate() {
            if other.as_ref().is_none_or(|other| other.contains(token)) {
                let number = lines.len();
                text += lines.entry(token).or_insert_with(|| format!("{number}\n"));
                positions.push(position);
            }
        }
        (text, positions)
    });
    let changes = diff_lines(&old_text, &new_text);
    let equal = equal_pairs(&changes, old_at.len()).map(|(old, new)| (old_at[old], new_at[new]));
    let (mut gaps, mut next) = (Vec::new(), (0, 0));
    for (old, new) in equal.chain([(old.len(), new.len())]) {
        if (old, new) != next {
            let (old, new) = (next.0..old, next.1..new);
            gaps.push(Replacement { old, new });
        }
        next = (old + 1, new + 1);
    }
    gaps
}

/// The old and the new position of each item that `changes` leave alone, in an old sequence of `old_len` items.
pub fn equal_pairs(
    changes: &[Replacement],
    old_len: usize,
) -> impl Iterator<Item = (usize, usize)> {
    let starts = changes
        .iter()
        .map(|change| (change.old.end, change.new.end));
    let ends = changes.iter().map(|change| change.old.start);
    let runs = std::iter::once((0, 0))
        .chain(starts)
        .zip(ends.chain([old_len]));
    runs.flat_map(|((old, new), end)| (old..end).zip(new..))
}

#[cfg(test)]
mod tests;
