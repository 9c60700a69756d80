//! Computes the differences between two sequences of lines or words with Myers' algorithm.
//!
//! The running time is proportional to the length times the number of differences, so callers must
//! bound their input.

use std::collections::HashMap;
use std::fmt::Write;
use std::ops::Range;

use diffy::{DiffOptions, HunkRange};

use crate::lines::{numbered, steps_to_compare};

/// For inputs with at least this many tokens, tokens that occur on only one side are removed before
/// the comparison, as in git. This makes unrelated texts cheap to compare. Shorter inputs are not
/// filtered, which aligns repeated tokens better.
const FILTER_FROM: usize = 1024;
/// If more than this many of the remaining tokens differ, finding a minimal diff takes too long.
const EXACT_CHANGES_MAX: usize = 1536;
/// When a minimal diff takes too long, both sides are split into the same number of parts, with
/// about this many tokens in each pair of parts.
const PART_TOKENS: usize = 512;

/// A range of the old sequence, and the range of the new one that replaces it. One of them may be empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replacement {
    /// The removed range, counted from 0.
    pub old: Range<usize>,
    /// The added range.
    pub new: Range<usize>,
}

/// Returns a minimal list of line changes that turn `old` into `new`, in order. Unchanged lines
/// separate any two changes.
#[must_use]
pub fn diff_lines(old: &str, new: &str) -> Vec<Replacement> {
    // Hunks count from 1, but an empty hunk refers to the line before it.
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

/// Works like [`diff_lines`], for arbitrary tokens. If thousands of tokens differ, the result may
/// not be minimal.
#[must_use]
pub fn diff_tokens(old: &[&str], new: &[&str]) -> Vec<Replacement> {
    let equal = equal_tokens(old, new).into_iter();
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

/// Returns the old and new positions of the unchanged tokens.
fn equal_tokens<'t>(old: &[&'t str], new: &[&'t str]) -> Vec<(usize, usize)> {
    let mut numbers = HashMap::with_capacity(old.len());
    let old = numbered(old.iter().copied(), &mut numbers);
    let new = numbered(new.iter().copied(), &mut numbers);
    let mut old_at = shared(&old, &new, numbers.len());
    let mut new_at = shared(&new, &old, numbers.len());
    // If the shared tokens are the same sequence on both sides, the only minimal diff keeps them all.
    let in_old = old_at.iter().map(|at| old[*at]);
    if in_old.eq(new_at.iter().map(|at| new[*at])) {
        return old_at.into_iter().zip(new_at).collect();
    }
    if old.len() + new.len() < FILTER_FROM {
        old_at = Vec::from_iter(0..old.len());
        new_at = Vec::from_iter(0..new.len());
    }
    let equal = equal_lines(&as_lines(&old, &old_at), &as_lines(&new, &new_at)).into_iter();
    equal.map(|(old, new)| (old_at[old], new_at[new])).collect()
}

/// Returns the positions of the numbers in `own` that `other` has too. All are less than `count`.
fn shared(own: &[usize], other: &[usize], count: usize) -> Vec<usize> {
    let mut is_in_other = vec![false; count];
    for number in other {
        is_in_other[*number] = true;
    }
    (0..own.len()).filter(|at| is_in_other[own[*at]]).collect()
}

/// diffy compares only lines, so the number at each position becomes a line.
fn as_lines(numbers: &[usize], positions: &[usize]) -> String {
    let mut text = String::new();
    for at in positions {
        _ = writeln!(text, "{}", numbers[*at]);
    }
    text
}

/// Returns the old and new positions of the unchanged lines.
fn equal_lines(old_text: &str, new_text: &str) -> Vec<(usize, usize)> {
    let old: Vec<&str> = old_text.split_inclusive('\n').collect();
    let new: Vec<&str> = new_text.split_inclusive('\n').collect();
    let total = old.len() + new.len();
    let steps_max = (total * EXACT_CHANGES_MAX) as u64;
    let is_exact =
        total <= EXACT_CHANGES_MAX || steps_to_compare(old_text, new_text, steps_max).is_some();
    let parts = if is_exact { 1 } else { total / PART_TOKENS };
    let mut equal = Vec::new();
    for part in 0..parts {
        let range = |len: usize| len * part / parts..len * (part + 1) / parts;
        let (from, to) = (range(old.len()), range(new.len()));
        let changes = diff_lines(&old[from.clone()].concat(), &new[to.clone()].concat());
        let pairs = equal_pairs(&changes, from.len());
        equal.extend(pairs.map(|(old, new)| (from.start + old, to.start + new)));
    }
    equal
}

/// Returns the old and new position of each item that `changes` leave unchanged. The old sequence
/// has `old_len` items.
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
