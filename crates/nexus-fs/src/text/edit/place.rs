//! Locates the old text of an edit by trying each matching strategy in turn.

use std::borrow::Cow;
use std::ops::Range;

use nexus_kernel::{Error, Result};

use super::fuzzy::{self, Read, begins_a_line};
use super::normal::{Normal, normal_quote};
use super::numbering::without_line_numbers;
use super::occurrences::{cuts_a_number, occurrences};
use super::tokens::is_wordy;
use super::work::{Work, cost};
use super::{Edit, Strategy, TOLERANT_TEXT_BYTES_MAX};

/// A matching range of the text.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Place {
    pub(super) range: Range<usize>,
    /// The line on which the range starts, counted from 1.
    pub(super) line: u64,
    pub(super) similarity: f64,
}

/// All matches that the first successful strategy found.
pub(super) struct Candidates<'a> {
    pub(super) strategy: Strategy,
    /// The matches, in order and without overlaps.
    pub(super) places: Vec<Place>,
    /// The edit that matched: either the requested edit, or that edit without its line numbers.
    pub(super) edit: Cow<'a, Edit>,
}

pub(super) fn find<'a>(
    text: &str,
    edit: &'a Edit,
    threshold: f64,
    work: &mut Work,
) -> Result<Candidates<'a>> {
    let found = |strategy, places| Candidates {
        strategy,
        places,
        edit: Cow::Borrowed(edit),
    };
    let exact = exact(text, &edit.old, work)?;
    if !exact.is_empty() {
        return Ok(found(Strategy::Exact, alike(text, exact)));
    }
    if edit.old.trim_ascii().is_empty() {
        let line_ends = edit.old.replace("\r\n", "\n").replace('\n', "\r\n");
        let places = alike(text, self::exact(text, &line_ends, work)?);
        let strategy = if places.is_empty() {
            Strategy::None
        } else {
            Strategy::Whitespace
        };
        return Ok(found(strategy, places));
    }
    if text.len() > TOLERANT_TEXT_BYTES_MAX {
        return Err(Error::limit(
            "nothing matches exactly, and the text is too large to search for an inexact \
             match; quote it exactly",
        )
        .with("bytes", text.len())
        .with("bytes_max", TOLERANT_TEXT_BYTES_MAX));
    }
    let read = Read::new(text);
    let ranges = ignoring_whitespace(&read, &edit.old, work)?;
    if !ranges.is_empty() {
        return Ok(found(Strategy::Whitespace, alike(text, ranges)));
    }
    if threshold >= 1.0 {
        return Ok(found(Strategy::None, Vec::new()));
    }
    let mut similar = fuzzy::find(&read, &edit.old, work)?;
    similar.retain(|(_, similarity)| *similarity >= threshold);
    if similar.is_empty() {
        return Ok(
            numbered(&read, edit, work)?.unwrap_or_else(|| found(Strategy::None, Vec::new()))
        );
    }
    Ok(found(Strategy::Fuzzy, places(text, similar)))
}

/// Finds byte-for-byte matches. A match never splits a CRLF line ending. It also never splits a
/// number, unless the old text is a single word, so `timeout = 3` does not match `timeout = 30`.
fn exact(text: &str, old: &str, work: &mut Work) -> Result<Vec<Range<usize>>> {
    let is_part = old.chars().all(is_wordy);
    occurrences(text, old, |range| {
        let parts_line_end = old.starts_with('\n') && text[..range.start].ends_with('\r');
        let parts = parts_line_end || (!is_part && cuts_a_number(text, range));
        if parts {
            work.spend(old.len(), cost::REJECTED_MATCH)?;
        }
        Ok((!parts).then(|| range.clone()))
    })
}

/// Finds matches after normalising indentation, trailing white space, repeated spaces and line
/// endings.
fn ignoring_whitespace(read: &Read<'_>, old: &str, work: &mut Work) -> Result<Vec<Range<usize>>> {
    work.spend(read.text.len(), cost::NORMAL)?;
    let normal = Normal::new(read.text);
    let quote = Read::new(old);
    occurrences(&normal.text, &normal_quote(old), |range| {
        let range = origin(read.text, &normal, range);
        let similarity = fuzzy::similarity(read, &range, &quote, work)?;
        Ok(similarity.map(|_| range))
    })
}

/// Finds whole lines that were quoted with their line numbers. If only one line was quoted, its
/// number must be correct.
fn numbered(read: &Read<'_>, edit: &Edit, work: &mut Work) -> Result<Option<Candidates<'static>>> {
    let Some(unnumbered) = without_line_numbers(edit) else {
        return Ok(None);
    };
    let ranges = ignoring_whitespace(read, &unnumbered.edit.old, work)?;
    let mut places = alike(read.text, ranges);
    places.retain(|Place { range, line, .. }| {
        let after = read.text[range.end..].trim_start_matches([' ', '\t', '\r']);
        let whole = begins_a_line(&read.text[..range.start])
            && (read.text[..range.end].ends_with('\n')
                || after.is_empty()
                || after.starts_with('\n'));
        whole && (unnumbered.count > 1 || unnumbered.first == *line)
    });
    Ok((!places.is_empty()).then_some(Candidates {
        strategy: Strategy::Fuzzy,
        places,
        edit: Cow::Owned(unnumbered.edit),
    }))
}

fn alike(text: &str, ranges: Vec<Range<usize>>) -> Vec<Place> {
    places(text, ranges.into_iter().map(|range| (range, 1.0)).collect())
}

/// Adds the starting line to each range. The ranges must be in ascending order.
fn places(text: &str, ranges: Vec<(Range<usize>, f64)>) -> Vec<Place> {
    let (mut line, mut at) = (1, 0);
    let place = |(range, similarity): (Range<usize>, f64)| {
        line = line_of(&text[at..], range.start - at, line);
        at = range.start;
        Place {
            range,
            line,
            similarity,
        }
    };
    ranges.into_iter().map(place).collect()
}

/// Maps a range of the normalised text to the original text, including the indentation before it.
pub(super) fn origin(text: &str, normal: &Normal, range: &Range<usize>) -> Range<usize> {
    let mut origin = normal.origin(range);
    let before = text[..origin.start].trim_end_matches([' ', '\t']);
    if begins_a_line(before) {
        origin.start = before.len();
    }
    origin
}

/// Returns the line number of the byte at `offset` in a text that starts on line `first`.
pub(super) fn line_of(text: &str, offset: usize, first: u64) -> u64 {
    let ends = text.as_bytes()[..offset]
        .iter()
        .filter(|&&byte| byte == b'\n');
    first + ends.count() as u64
}
