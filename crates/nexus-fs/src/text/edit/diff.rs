//! Computes unified diffs, with a bound on the work so that the time does not grow quadratically
//! with the text.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::ops::Range;

use nexus_text::{Replacement, diff_tokens, equal_pairs};

mod words;

/// The number of context lines around a change.
const CONTEXT_LINES: usize = 3;
/// The maximum number of line pairs compared in one diff. Ranges beyond this budget are reported as
/// replaced in full.
const PAIRS_MAX: usize = 64 << 20;

/// The maximum number of token pairs compared when the new text of an edit is aligned with its old
/// text.
const KEPT_PAIRS_MAX: usize = 1 << 20;

/// Returns the difference between two texts in the format of `diff -u`, or an empty string if they
/// are equal.
///
/// The result always turns `old` into `new`, but it may not be the shortest such diff. Lines that
/// occur once in each text are matched first (patience diff). If thousands of lines between two
/// such lines differ, they are shown as replaced in full.
#[must_use]
pub fn unified_diff(old: &str, new: &str, old_name: &str, new_name: &str) -> String {
    LineDiff::new(old, new).unified([old_name, new_name])
}

/// Returns a diff like [`unified_diff`], without the file name header and with `context_lines`
/// lines around each change.
#[must_use]
pub fn unified_diff_around(old: &str, new: &str, context_lines: usize) -> String {
    LineDiff::new(old, new).hunks(context_lines, write_lines)
}

/// The line-by-line differences between two texts.
pub(crate) struct LineDiff<'a> {
    old: Vec<&'a str>,
    new: Vec<&'a str>,
    changes: Vec<Replacement>,
}

impl<'a> LineDiff<'a> {
    pub(crate) fn new(old: &'a str, new: &'a str) -> Self {
        let old: Vec<&str> = old.split_inclusive('\n').collect();
        let new: Vec<&str> = new.split_inclusive('\n').collect();
        let changes = compared(&old, &new);
        Self { old, new, changes }
    }

    /// Returns the numbers of added and removed lines.
    pub(crate) fn counts(&self) -> (u64, u64) {
        self.changes
            .iter()
            .fold((0, 0), |(added, removed), Replacement { old, new }| {
                (added + new.len() as u64, removed + old.len() as u64)
            })
    }

    /// Returns the diff in the format of `diff -u`.
    pub(crate) fn unified(&self, names: [&str; 2]) -> String {
        named(names, self.line_hunks())
    }

    pub(crate) fn line_hunks(&self) -> String {
        self.hunks(CONTEXT_LINES, write_lines)
    }

    /// Returns the diff in the format of `git diff --word-diff=porcelain`. Each sequence of words
    /// is on its own line, prefixed with `+`, `-` or a space, and `~` marks the end of a line of
    /// the text.
    pub(crate) fn by_words(&self, names: [&str; 2]) -> String {
        named(names, self.word_hunks())
    }

    pub(crate) fn word_hunks(&self) -> String {
        let mut pairs_left = PAIRS_MAX;
        self.hunks(CONTEXT_LINES, |text, run| {
            words::write_run(text, run, &mut pairs_left);
        })
    }

    /// Formats the hunks. Two changes share a hunk if their context lines touch.
    fn hunks(&self, context: usize, mut write: impl FnMut(&mut String, Run<'_>)) -> String {
        let mut text = String::new();
        let touch = |one: &Replacement, next: &Replacement| {
            next.old.start - one.old.end <= context.saturating_mul(2)
        };
        for hunk in self.changes.chunk_by(touch) {
            let (first, last) = (&hunk[0], &hunk[hunk.len() - 1]);
            let before = context.min(first.old.start);
            let after = context.min(self.old.len() - last.old.end);
            let old = hunk_range(first.old.start - before..last.old.end + after);
            let new = hunk_range(first.new.start - before..last.new.end + after);
            writeln!(text, "@@ -{old} +{new} @@").expect("writing to a string cannot fail");
            let mut at = first.old.start - before;
            for Replacement { old, new } in hunk {
                write(&mut text, Run::Equal(&self.old[at..old.start]));
                write(
                    &mut text,
                    Run::Changed(&self.old[old.clone()], &self.new[new.clone()]),
                );
                at = old.end;
            }
            write(&mut text, Run::Equal(&self.old[at..at + after]));
        }
        text
    }
}

/// Consecutive lines of a hunk.
#[derive(Clone, Copy)]
enum Run<'a> {
    Equal(&'a [&'a str]),
    /// The old lines and the new ones.
    Changed(&'a [&'a str], &'a [&'a str]),
}

/// Formats the line range of a hunk. Lines count from 1, but an empty range gives the line before
/// it.
fn hunk_range(lines: Range<usize>) -> String {
    match lines.len() {
        0 => format!("{},0", lines.start),
        1 => lines.end.to_string(),
        count => format!("{},{count}", lines.start + 1),
    }
}

/// Prepends the names of the two texts to the hunks, unless there are no hunks.
fn named(names: [&str; 2], hunks: String) -> String {
    if hunks.is_empty() {
        return hunks;
    }
    let mut text = String::with_capacity(hunks.len());
    write_name(&mut text, "---", names[0]);
    write_name(&mut text, "+++", names[1]);
    text + &hunks
}

/// Writes a header line. A name with control characters is escaped, so that it cannot be mistaken
/// for lines of the diff.
fn write_name(text: &mut String, mark: &str, name: &str) {
    let written = if name.contains(char::is_control) {
        writeln!(text, "{mark} {}", name.escape_debug())
    } else {
        writeln!(text, "{mark} {name}")
    };
    written.expect("writing to a string cannot fail");
}

fn write_lines(text: &mut String, run: Run<'_>) {
    match run {
        Run::Equal(lines) => write_marked(text, ' ', lines),
        Run::Changed(old, new) => {
            write_marked(text, '-', old);
            write_marked(text, '+', new);
        }
    }
}

fn write_marked(text: &mut String, mark: char, lines: &[&str]) {
    for line in lines {
        text.push(mark);
        text.push_str(line);
        if !line.ends_with('\n') {
            text.push_str("\n\\ No newline at end of file\n");
        }
    }
}

/// Returns the differences between two sequences of lines or tokens, within the same bound on work.
pub(super) fn compared(old: &[&str], new: &[&str]) -> Vec<Replacement> {
    compare(old, new, PAIRS_MAX)
}

/// Returns, for each token of the new text, the index of the old token that it repeats. This is
/// limited to milliseconds, because one call may contain many edits.
pub(super) fn kept(old: &[&str], new: &[&str]) -> Vec<Option<usize>> {
    let mut kept = vec![None; new.len()];
    for (old, new) in equal_pairs(&compare(old, new, KEPT_PAIRS_MAX), old.len()) {
        kept[new] = Some(old);
    }
    kept
}

/// Compares the ranges between the anchors, skipping the common prefix and suffix of each.
fn compare(old: &[&str], new: &[&str], mut pairs_left: usize) -> Vec<Replacement> {
    let same = |(a, b): &(&&str, &&str)| a == b;
    let (mut changes, mut start) = (Vec::new(), (0, 0));
    for end in anchors(old, new)
        .into_iter()
        .chain([(old.len(), new.len())])
    {
        let (old, new) = (&old[start.0..end.0], &new[start.1..end.1]);
        let prefix = old.iter().zip(new).take_while(same).count();
        let (old, new) = (&old[prefix..], &new[prefix..]);
        let suffix = old
            .iter()
            .rev()
            .zip(new.iter().rev())
            .take_while(same)
            .count();
        let (old, new) = (&old[..old.len() - suffix], &new[..new.len() - suffix]);
        let shift = |range: Range<usize>, by| range.start + by + prefix..range.end + by + prefix;
        let found = diff_within(old, new, &mut pairs_left).into_iter();
        changes.extend(found.map(|change| Replacement {
            old: shift(change.old, start.0),
            new: shift(change.new, start.1),
        }));
        start = (end.0 + 1, end.1 + 1);
    }
    changes
}

/// Returns the changes if the budget `pairs_left` allows the comparison. Otherwise reports the
/// whole range as replaced.
fn diff_within(old: &[&str], new: &[&str], pairs_left: &mut usize) -> Vec<Replacement> {
    let pairs = (old.len() + new.len()).saturating_pow(2);
    if pairs == 0 {
        return Vec::new();
    }
    if old.is_empty() || new.is_empty() || pairs > *pairs_left {
        let (old, new) = (0..old.len(), 0..new.len());
        return vec![Replacement { old, new }];
    }
    *pairs_left -= pairs;
    diff_tokens(old, new)
}

/// Returns the longest sequence of lines that occur exactly once in each text and in the same
/// order.
fn anchors(old: &[&str], new: &[&str]) -> Vec<(usize, usize)> {
    let (old_once, new_once) = (once(old), once(new));
    let mut pairs: Vec<(usize, usize)> = old_once
        .iter()
        .filter_map(|(line, at)| Some(((*at)?, (*new_once.get(line)?)?)))
        .collect();
    pairs.sort_unstable();
    longest_increasing(&pairs)
}

/// Maps each line to its index, or to `None` if it occurs more than once.
fn once<'a>(lines: &[&'a str]) -> HashMap<&'a str, Option<usize>> {
    let mut places = HashMap::with_capacity(lines.len());
    for (i, line) in lines.iter().enumerate() {
        places
            .entry(*line)
            .and_modify(|at| *at = None)
            .or_insert(Some(i));
    }
    places
}

/// Returns the longest subsequence of `pairs` whose second elements increase, using patience
/// sorting. The pairs must be sorted by their first elements.
fn longest_increasing(pairs: &[(usize, usize)]) -> Vec<(usize, usize)> {
    let mut piles: Vec<usize> = Vec::new();
    let mut previous: Vec<Option<usize>> = Vec::with_capacity(pairs.len());
    for (i, pair) in pairs.iter().enumerate() {
        let pile = piles.partition_point(|&top| pairs[top].1 < pair.1);
        previous.push(pile.checked_sub(1).map(|left| piles[left]));
        if pile == piles.len() {
            piles.push(i);
        } else {
            piles[pile] = i;
        }
    }
    let mut longest = Vec::with_capacity(piles.len());
    let mut at = piles.last().copied();
    while let Some(i) = at {
        longest.push(pairs[i]);
        at = previous[i];
    }
    longest.reverse();
    longest
}
