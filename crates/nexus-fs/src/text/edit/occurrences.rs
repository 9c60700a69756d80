//! Finds the occurrences of one text in another, and checks whether they split a word or a number.

use std::ops::Range;

use memchr::memmem;
use nexus_kernel::{Error, Result};

use super::MATCHES_MAX;
use super::tokens::is_wordy;

/// Returns the non-overlapping occurrences of `sought` in order, as adjusted by `accept`. An
/// occurrence that `accept` rejects does not hide an overlapping one.
pub(super) fn occurrences(
    text: &str,
    sought: &str,
    mut accept: impl FnMut(&Range<usize>) -> Result<Option<Range<usize>>>,
) -> Result<Vec<Range<usize>>> {
    let mut places = Vec::new();
    if sought.is_empty() {
        return Ok(places);
    }
    let finder = memmem::Finder::new(sought);
    let mut from = 0;
    while let Some(found) = finder.find(&text.as_bytes()[from..]) {
        let range = from + found..from + found + sought.len();
        from = range.start + 1;
        if let Some(place) = accept(&range)? {
            from = range.end;
            places.push(place);
        }
        if places.len() > MATCHES_MAX {
            return Err(Error::limit(
                "the old text occurs too often; quote more of the surrounding text",
            )
            .with("matches_max", MATCHES_MAX));
        }
    }
    Ok(places)
}

/// Returns whether a range starts or ends inside a word.
pub(super) fn cuts_a_word(text: &str, range: &Range<usize>) -> bool {
    cuts(text, range, is_wordy)
}

/// Returns whether a range starts or ends inside a sequence of digits.
pub(super) fn cuts_a_number(text: &str, range: &Range<usize>) -> bool {
    cuts(text, range, |c| c.is_ascii_digit())
}

fn cuts(text: &str, range: &Range<usize>, joins: fn(char) -> bool) -> bool {
    let found = &text[range.clone()];
    let (before, after) = (&text[..range.start], &text[range.end..]);
    (before.ends_with(joins) && found.starts_with(joins))
        || (found.ends_with(joins) && after.starts_with(joins))
}
