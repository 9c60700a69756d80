//! Describes what an edit matched and which differences were tolerated, or explains why the edit
//! matched nothing.

use std::fmt::Write as _;
use std::ops::Range;

use super::diff::compared;
use super::nearest::nearest;
use super::normal::{Normal, normal_quote};
use super::numbering::without_line_numbers;
use super::occurrences::{cuts_a_word, occurrences};
use super::place::{Candidates, Place, line_of, origin};
use super::tokens::{Tokens, plain};
use super::work::{Work, cost};
use super::{Difference, Edit, EditMatch, Strategy, TOLERANT_TEXT_BYTES_MAX};
use nexus_api::quoting::shown;

/// The maximum number of matches whose lines are reported.
const LINES_MAX: usize = 20;
/// The maximum number of differences that are reported, and the number of them included in the
/// message.
const DIFFERENCES_MAX: usize = 20;
const DIFFERENCES_IN_MESSAGE_MAX: usize = 3;
/// A new text with fewer tokens than this could occur in the file by chance.
const TOKENS_OF_NEW_MIN: usize = 3;

/// Describes the chosen match of an edit. If none was chosen, describes the first of several
/// matches, or else the closest passage.
pub(super) fn describe(
    text: &str,
    (index, edit): (usize, &Edit),
    candidates: &Candidates<'_>,
    chosen: &[Place],
    work: &mut Work,
) -> EditMatch {
    let places = &candidates.places;
    let normal = places.is_empty() && text.len() <= TOLERANT_TEXT_BYTES_MAX;
    let normal = normal.then(|| Normal::new(text));
    let closest = normal.as_ref();
    let closest = closest.and_then(|normal| self::closest(text, normal, &edit.old, work));
    let shown = chosen.first().or(places.first()).or(closest.as_ref());
    let mut described = EditMatch {
        edit_index: index,
        strategy: candidates.strategy,
        similarity: shown.map_or(0.0, |place| place.similarity),
        line_start: 0,
        line_end: 0,
        original_text: String::new(),
        match_count: places.len(),
        lines: places
            .iter()
            .take(LINES_MAX)
            .map(|place| place.line)
            .collect(),
        applied: !chosen.is_empty(),
        differences: Vec::new(),
        already_at: None,
        problem: None,
        warning: None,
    };
    if let Some(place) = shown {
        let found = &text[place.range.clone()];
        let inside = found.len() - usize::from(found.ends_with('\n'));
        (described.line_start, described.line_end) =
            (place.line, line_of(found, inside, place.line));
        found.clone_into(&mut described.original_text);
        let quote = &candidates.edit.old;
        described.differences = match candidates.strategy {
            Strategy::Exact => Vec::new(),
            Strategy::None => blocking_differences(found, place.line, quote),
            _ => tolerated_differences(found, place.line, quote),
        };
        described
            .differences
            .extend(line_numbers(edit, &candidates.edit, place.line));
        described.differences.truncate(DIFFERENCES_MAX);
    }
    if places.is_empty() {
        let normal = normal.as_ref();
        described.already_at = normal.and_then(|normal| already_at(text, normal, edit, work));
        described.problem = Some(nothing(text, &described, edit));
    } else if chosen.is_empty() {
        described.problem = Some(several(&described));
    }
    described
}

/// Returns the passage most similar to the old text. Exhausting the work budget here yields `None`
/// instead of an error.
fn closest(text: &str, normal: &Normal, old: &str, work: &mut Work) -> Option<Place> {
    let window = nearest(&normal.text, &normal_quote(old), work).ok()??;
    let range = origin(text, normal, &window.range);
    Some(Place {
        line: line_of(text, range.start, 1),
        range,
        similarity: window.similarity,
    })
}

/// Returns the line at which the edit's new text is already present.
fn already_at(text: &str, normal: &Normal, edit: &Edit, work: &mut Work) -> Option<u64> {
    let is_telling = Tokens::of(&edit.new).tokens.len() >= TOKENS_OF_NEW_MIN;
    if !is_telling {
        return None;
    }
    let whole = |range: &Range<usize>| {
        work.spend(range.len(), cost::REJECTED_MATCH)?;
        Ok((!cuts_a_word(&normal.text, range)).then(|| range.clone()))
    };
    let places = occurrences(&normal.text, &normal_quote(&edit.new), whole).ok()?;
    let first = origin(text, normal, places.first()?);
    Some(line_of(text, first.start, 1))
}

/// Returns the differences that prevent a passage starting on `line` from matching the quote. White
/// space is reported only if nothing else differs.
fn blocking_differences<'a>(found: &'a str, line: u64, quote: &'a str) -> Vec<Difference> {
    let (theirs, ours) = (Tokens::of(quote), Tokens::of(found));
    let mut differences = Vec::new();
    // Typographic variants are tolerated, so they do not prevent a match.
    let in_plain_form =
        |pieces: &Tokens<'a>| pieces.tokens.iter().map(|token| plain(token)).collect();
    let (theirs_plain, ours_plain): (Vec<_>, Vec<_>) =
        (in_plain_form(&theirs), in_plain_form(&ours));
    for change in compared(&theirs_plain, &ours_plain) {
        let (quoted, mut there) = (change.old, change.new);
        // Text before and after the passage does not count as a difference.
        if quoted.start == 0 {
            there.start = there.start.max(there.end.saturating_sub(quoted.len()));
        }
        if quoted.end == theirs.tokens.len() {
            there.end = there.end.min(there.start + quoted.len());
        }
        if quoted.is_empty() && there.is_empty() {
            continue;
        }
        let at = ours.starts.get(there.start).copied();
        differences.push(Difference {
            line: line_of(found, at.unwrap_or(found.trim_end().len()), line),
            quoted: theirs.span(quote, quoted).to_owned(),
            found: ours.span(found, there).to_owned(),
        });
    }
    if differences.is_empty() {
        return tolerated_differences(found, line, quote);
    }
    differences
}

/// Returns the tolerated differences of a passage that has a counterpart for each token of the
/// quote. A repeated difference is reported once.
fn tolerated_differences(found: &str, line: u64, quote: &str) -> Vec<Difference> {
    let (theirs, ours) = (Tokens::of(quote), Tokens::of(found));
    let mut differences: Vec<Difference> = Vec::new();
    if theirs.tokens.len() != ours.tokens.len() {
        return differences;
    }
    let tokens = theirs.tokens.iter().zip(&ours.tokens).enumerate();
    let gaps = theirs.gaps.iter().zip(&ours.gaps).enumerate();
    // Leading white space is not part of a passage that starts in the middle of a line.
    let gaps = gaps.filter(|(i, (_, gap))| *i > 0 || !gap.is_empty());
    for (i, (quoted, there)) in tokens.chain(gaps) {
        let is_told = |told: &Difference| told.quoted == *quoted && told.found == *there;
        if quoted == there || differences.iter().any(is_told) {
            continue;
        }
        let at = ours.starts.get(i).copied();
        differences.push(Difference {
            line: line_of(found, at.unwrap_or(found.trim_end().len()), line),
            quoted: (*quoted).to_owned(),
            found: (*there).to_owned(),
        });
        if differences.len() == DIFFERENCES_MAX {
            break;
        }
    }
    differences
}

/// Reports the first line number that was stripped from the old text, if any, as a difference.
fn line_numbers(asked: &Edit, done: &Edit, line: u64) -> Option<Difference> {
    let first_line = |edit: &Edit| edit.old.split_inclusive('\n').next().map_or(0, str::len);
    let number = &asked.old[..first_line(asked) - first_line(done)];
    (!number.is_empty()).then(|| Difference {
        line,
        quoted: number.to_owned(),
        found: String::new(),
    })
}

fn several(found: &EditMatch) -> String {
    format!(
        "edit {} matches {} places, at lines {:?}; quote more of the surrounding text, \
         give a line hint, or replace all matches",
        found.edit_index, found.match_count, found.lines,
    )
}

fn nothing(text: &str, closest: &EditMatch, edit: &Edit) -> String {
    let mut problem = format!("edit {} matches nothing", closest.edit_index);
    let mut add = |part: std::fmt::Arguments<'_>| {
        problem.write_fmt(part).expect("a string can always grow");
    };
    if let Some(line) = closest.already_at {
        add(format_args!(
            "; it seems to be applied already: its new text is at line {line}"
        ));
    }
    let (first, last) = (closest.line_start, closest.line_end);
    if first == last && first > 0 {
        add(format_args!(
            "; closest is line {first}: {}",
            shown(closest.original_text.trim())
        ));
    } else if first > 0 {
        add(format_args!("; closest are lines {first} to {last}"));
    }
    for difference in closest.differences.iter().take(DIFFERENCES_IN_MESSAGE_MAX) {
        add(format_args!("; {difference}"));
    }
    if let Some(more @ 1..) = closest
        .differences
        .len()
        .checked_sub(DIFFERENCES_IN_MESSAGE_MAX)
    {
        add(format_args!("; and {more} more differences"));
    }
    add(format_args!("; {}", advice(text, edit)));
    problem
}

fn advice(text: &str, edit: &Edit) -> &'static str {
    let is_left_out = |line: &str| {
        let line = line
            .trim()
            .trim_end_matches(|c: char| !c.is_alphanumeric() && !matches!(c, '.' | '\u{2026}'));
        line.ends_with("...") || line.ends_with('\u{2026}')
    };
    if without_line_numbers(edit).is_some() {
        "quote the lines without their numbers"
    } else if edit.old.lines().any(is_left_out) {
        "an ellipsis cannot stand in for omitted lines: quote them all, or send an edit \
         for each part"
    } else if text.contains('\0') {
        "the file contains NUL bytes: it may be binary, or UTF-16 without a byte order mark"
    } else {
        "read the file again and quote it as it is"
    }
}
