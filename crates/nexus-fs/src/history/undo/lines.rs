//! Removes one side's changes from a text while keeping the lines that the other side wrote.
//!
//! This is a three-way comparison, as in a merge, of the text after the change being removed, the
//! text before that change, and the current text. A line conflicts only if both sides changed that
//! same line. diff3 also reports a conflict for changes to adjacent lines, but a line that another
//! writer adds below ours belongs to that writer and has to stay when ours is removed.

use std::borrow::Cow;

use nexus_text::{Replacement, diff_lines};

use super::UndoLines;

mod ages;

pub(super) use ages::Ages;

/// The origin of a line that is not in the starting text.
const RESTORED: u32 = u32::MAX;

/// A text from which changes are removed, newest first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RevertedText {
    /// The text, with a line feed after every line, including the last.
    lines: String,
    /// Whether the real text ends in a line feed.
    ended: bool,
    /// For each line, its index in the starting text.
    origins: Vec<u32>,
    /// For each line of the starting text, the number of our changes that preceded it. Empty if
    /// this makes no difference.
    since: Vec<usize>,
    /// Lines that both sides have changed, which are left as they are.
    odds: Vec<UndoLines>,
}

impl RevertedText {
    pub(super) fn of(text: &str, since: Vec<usize>) -> Self {
        let lines = ended(text).into_owned();
        let count = lines.split_inclusive('\n').count();
        Self {
            ended: is_ended(text),
            origins: (0..u32::try_from(count).unwrap_or(RESTORED)).collect(),
            lines,
            since,
            odds: Vec::new(),
        }
    }

    pub(super) fn into_text(mut self) -> String {
        if !self.ended {
            self.lines.pop();
        }
        self.lines
    }

    /// Returns the lines that both sides have changed, numbered as in the starting text.
    pub(super) fn odds(&self) -> Vec<UndoLines> {
        let mut odds = self.odds.clone();
        odds.sort_unstable();
        odds.dedup_by(|next, last| {
            let end = last.first + last.count;
            let meets = next.first <= end;
            if meets {
                last.count = last.count.max(next.first + next.count - last.first);
            }
            meets
        });
        odds
    }

    /// Returns the text to compare with the result of the change that has `earlier` changes before
    /// it. The last line is terminated, and lines added later are marked so that they match
    /// nothing.
    pub(super) fn compared(&self, earlier: usize) -> Cow<'_, str> {
        // A text that can be merged never contains this character.
        const LATER: char = '\0';
        let is_later = |origin: &u32| {
            let since = self.since.get(*origin as usize);
            since.is_some_and(|since| *since > earlier)
        };
        if !self.origins.iter().any(is_later) {
            return Cow::Borrowed(&self.lines);
        }
        let mut compared = String::with_capacity(self.lines.len() + self.origins.len());
        for (line, origin) in self.lines.split_inclusive('\n').zip(&self.origins) {
            compared.extend(is_later(origin).then_some(LATER));
            compared.push_str(line);
        }
        Cow::Owned(compared)
    }

    /// Removes the change from `before` to `after`, which has `earlier` of our changes before it.
    pub(super) fn take_away(&mut self, before: &str, after: &str, earlier: usize) {
        let ends = [before, after].map(is_ended);
        let (before, after) = (ended(before), ended(after));
        let ours = changes(&after, &before, &before);
        let compared = self.compared(earlier).into_owned();
        let now = std::mem::take(&mut self.lines);
        let theirs = changes(&after, &compared, &now);
        let mut merging = Merging {
            now: now.split_inclusive('\n').collect(),
            origins: std::mem::take(&mut self.origins),
            at: 0,
            remains: self,
        };
        merging.merge(after.split_inclusive('\n').count(), &ours, &theirs);
        let last = |text: &str| text.split_inclusive('\n').next_back().map(str::to_owned);
        if self.ended == ends[1] && last(&self.lines) == last(&before) {
            self.ended = ends[0];
        }
    }
}

fn is_ended(text: &str) -> bool {
    text.is_empty() || text.ends_with('\n')
}

/// Returns a text with its last line terminated, so that a line compares equal whether or not
/// another follows it.
fn ended(text: &str) -> Cow<'_, str> {
    match is_ended(text) {
        true => Cow::Borrowed(text),
        false => Cow::Owned(format!("{text}\n")),
    }
}

/// A position in a text: 2n is the gap before line n, counted from 0, and 2n + 1 is that line.
type Place = usize;

/// One side's change at a position: the deletion or replacement of a line, or the lines inserted in
/// a gap.
#[derive(Debug, PartialEq, Eq)]
struct Change<'t> {
    place: Place,
    lines: Vec<&'t str>,
}

impl Change<'_> {
    const fn is_of_line(&self) -> bool {
        self.place % 2 == 1
    }
}

/// Returns the line changes that turn `old` into `new`, taking the text of new lines from `shown`.
/// In a replaced block, the first new lines are paired one to one with the old lines.
fn changes<'t>(old: &str, new: &str, shown: &'t str) -> Vec<Change<'t>> {
    let shown: Vec<&str> = shown.split_inclusive('\n').collect();
    let mut changes = Vec::new();
    for Replacement { old: gone, new } in diff_lines(old, new) {
        let mut come = shown[new].iter().copied();
        for line in gone.clone() {
            changes.push(Change {
                place: 2 * line + 1,
                lines: come.next().into_iter().collect(),
            });
        }
        if come.len() > 0 {
            changes.push(Change {
                place: 2 * gone.end,
                lines: come.collect(),
            });
        }
    }
    changes
}

struct Merging<'m, 't> {
    /// The lines of the current text.
    now: Vec<&'t str>,
    origins: Vec<u32>,
    at: usize,
    remains: &'m mut RevertedText,
}

impl Merging<'_, '_> {
    fn merge(&mut self, lines: usize, ours: &[Change<'_>], theirs: &[Change<'_>]) {
        let mut place = 0;
        let (mut our_rest, mut their_rest) = (ours, theirs);
        loop {
            let next = |rest: &[Change<'_>]| rest.first().map_or(2 * lines + 1, |it| it.place);
            let until = next(our_rest).min(next(their_rest));
            // Neither side has changed the lines before that position.
            self.keep(until / 2 - place / 2);
            if until > 2 * lines {
                return;
            }
            let our = next_at(&mut our_rest, until);
            let their = next_at(&mut their_rest, until);
            let theirs_here = match their {
                Some(change) => change.lines.len(),
                None => until % 2,
            };
            match (our, their) {
                (Some(our), None) if !is_among_deleted(our, theirs, lines) => {
                    self.skip(theirs_here);
                    self.restore(&our.lines);
                }
                (Some(our), their) if their.is_none_or(|their| their.lines != our.lines) => {
                    self.record_conflict(theirs_here);
                }
                _ => self.keep(theirs_here),
            }
            place = until + 1;
        }
    }

    fn keep(&mut self, count: usize) {
        let range = self.at..self.at + count;
        let lines = self.now[range.clone()].iter().copied();
        self.remains.lines.extend(lines);
        self.remains.origins.extend_from_slice(&self.origins[range]);
        self.skip(count);
    }

    fn skip(&mut self, count: usize) {
        self.at += count;
    }

    fn restore(&mut self, lines: &[&str]) {
        self.remains.lines.extend(lines.iter().copied());
        let origins = lines.iter().map(|_| RESTORED);
        self.remains.origins.extend(origins);
    }

    /// Records a conflict and keeps the current lines, because both sides changed them.
    fn record_conflict(&mut self, count: usize) {
        let here = self.at..self.at + count;
        let known = self.origins[here].iter().find(|line| **line != RESTORED);
        let above = self.origins[..self.at]
            .iter()
            .rfind(|line| **line != RESTORED);
        let first = match (known, above) {
            (Some(line), _) => u64::from(*line) + 1,
            (None, Some(above)) => u64::from(*above) + 2,
            (None, None) => 1,
        };
        self.remains.odds.push(UndoLines {
            first,
            count: count as u64,
        });
        self.keep(count);
    }
}

/// Takes the next change if it is at this position.
fn next_at<'c, 't>(rest: &mut &'c [Change<'t>], place: Place) -> Option<&'c Change<'t>> {
    let (first, others) = rest.split_first()?;
    if first.place != place {
        return None;
    }
    *rest = others;
    Some(first)
}

/// Returns whether the other side has deleted the lines around the position where ours would be
/// restored. Lines are not restored if their surroundings are gone.
fn is_among_deleted(our: &Change<'_>, theirs: &[Change<'_>], lines: usize) -> bool {
    if our.is_of_line() || lines == 0 {
        return false;
    }
    let is_deleted = |place: Place| {
        let found = theirs.binary_search_by_key(&place, |change| change.place);
        found.is_ok_and(|index| theirs[index].lines.is_empty())
    };
    match our.place {
        place if place > 0 && place < 2 * lines => is_deleted(place - 1) && is_deleted(place + 1),
        // At the start or end there is only one neighbour, so require that all lines were deleted.
        _ => theirs.len() >= lines && (0..lines).all(|line| is_deleted(2 * line + 1)),
    }
}

#[cfg(test)]
mod tests;
