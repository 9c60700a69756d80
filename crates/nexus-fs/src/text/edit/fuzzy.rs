//! Fuzzy matching: decides which differences between a passage and a quote of it are tolerated.
//!
//! No difference is tolerated that could change the meaning for a program or a reader. The texts
//! must be equal token by token, except for white space, typographic quotes, dashes and ellipses,
//! and typing errors in prose ([`typing`]).

use std::ops::Range;

use nexus_kernel::Result;

use super::literals::Literals;
use super::normal::Normal;
use super::occurrences::{cuts_a_word, occurrences};
use super::tokens::{Tokens, is_wordy, plain};
use super::typing;
use super::work::{Work, cost};

/// Punctuation next to which the presence of a space is not significant.
const LOOSE: [&str; 8] = [",", ";", "(", ")", "[", "]", "{", "}"];

/// A text together with the positions of its string literals.
pub(super) struct Read<'a> {
    pub(super) text: &'a str,
    literals: Literals,
}

impl<'a> Read<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self {
            text,
            literals: Literals::of(text),
        }
    }

    /// Returns whether white space that starts at `at` is part of a string literal.
    fn is_literal(&self, at: usize) -> bool {
        self.literals.hold(at)
            || at
                .checked_sub(1)
                .is_some_and(|before| self.literals.hold(before))
    }
}

/// Returns, in order, the passages that differ from the quote only in tolerated ways, each with its
/// similarity.
pub(super) fn find(
    read: &Read<'_>,
    quote: &str,
    work: &mut Work,
) -> Result<Vec<(Range<usize>, f64)>> {
    work.spend(read.text.len(), cost::NORMAL)?;
    let outlined = outline(read.text);
    let sought = outline(quote).text;
    let quote = Read::new(quote);
    let (mut similarities, mut free_from) = (Vec::new(), 0);
    let ranges = occurrences(&outlined.text, &sought, |range| {
        let Some(mut range) = with_line_ends(read.text, outlined.origin(range), quote.text) else {
            return Ok(None);
        };
        // A line ending between two passages belongs to the first.
        range.start = range.start.max(free_from);
        let similarity = similarity(read, &range, &quote, work)?;
        if let Some(similarity) = similarity {
            similarities.push(similarity);
            free_from = range.end;
        }
        Ok(similarity.map(|_| range))
    })?;
    Ok(ranges.into_iter().zip(similarities).collect())
}

/// Returns a form of the text in which all passages that might match are equal. Long words are
/// reduced to their first and last letters.
fn outline(text: &str) -> Normal {
    let pieces = Tokens::of(text);
    let mut outline = Normal::with_capacity(text.len());
    for (i, (token, start)) in pieces.tokens.iter().zip(&pieces.starts).enumerate() {
        if i > 0 {
            let gap = pieces.gaps[i];
            outline.push(what_counts_of_gap(&pieces, i), start - gap.len(), gap.len());
        }
        let shown = if typing::may_have_typo(token) {
            [&token[..1], "\0", &token[token.len() - 1..]]
        } else {
            [plain(token), "", ""]
        };
        for part in shown {
            outline.push(part, *start, token.len());
        }
    }
    outline
}

/// Returns the significant part of the white space before a token.
fn what_counts_of_gap(pieces: &Tokens<'_>, before: usize) -> &'static str {
    let (left, right) = (
        plain(pieces.tokens[before - 1]),
        plain(pieces.tokens[before]),
    );
    let is_loose = LOOSE.contains(&left)
        || LOOSE.contains(&right)
        || is_assigned(left, right)
        || is_assigned(right, left);
    match pieces.gaps[before] {
        gap if gap.contains('\n') => "\n",
        gap if gap.is_empty() || is_loose => "",
        _ => " ",
    }
}

/// Returns whether `sign` is `=` next to a name or a value, as opposed to part of `==` or `>=`.
fn is_assigned(sign: &str, other: &str) -> bool {
    sign == "=" && (other.starts_with(is_wordy) || matches!(other, "\"" | "'"))
}

/// Extends the range to include its indentation and the line endings that surround the quote.
/// Returns `None` if the text has no line endings there.
fn with_line_ends(text: &str, range: Range<usize>, quote: &str) -> Option<Range<usize>> {
    let leads = quote[..quote.len() - quote.trim_start().len()].contains('\n');
    let trails = quote[quote.trim_end().len()..].contains('\n');
    let indented = text[..range.start].trim_end_matches([' ', '\t']);
    let start = match indented.strip_suffix('\n') {
        Some(line) if leads => line.strip_suffix('\r').unwrap_or(line).len(),
        _ if begins_a_line(indented) => indented.len(),
        _ if leads => return None,
        _ => range.start,
    };
    if !trails {
        return Some(start..range.end);
    }
    let after = text[range.end..].trim_start_matches([' ', '\t', '\r']);
    let end = text.len() - after.len();
    match after.bytes().next() {
        Some(b'\n') => Some(start..end + 1),
        Some(_) => None,
        None => Some(start..end),
    }
}

/// Returns whether the position after `before` is the start of a line. A byte order mark is not
/// part of the first line.
pub(super) fn begins_a_line(before: &str) -> bool {
    matches!(before, "" | "\u{feff}") || before.ends_with('\n')
}

/// Returns the similarity, from 0 to 1, of a passage that differs from the quote only in tolerated
/// ways, or `None` for any other passage. White space and typographic forms do not lower the
/// similarity.
pub(super) fn similarity(
    read: &Read<'_>,
    range: &Range<usize>,
    quote: &Read<'_>,
    work: &mut Work,
) -> Result<Option<f64>> {
    work.spend(range.len() + quote.text.len(), cost::NORMAL)?;
    let (found, quoted) = (
        Tokens::of(&read.text[range.clone()]),
        Tokens::of(quote.text),
    );
    if found.tokens.len() != quoted.tokens.len() || cuts_a_word(read.text, range) {
        return Ok(None);
    }
    let (mut distance, mut length) = (0, 0);
    for (i, (token, other)) in found.tokens.iter().zip(&quoted.tokens).enumerate() {
        let (gap, other_gap) = (found.gaps[i], quoted.gaps[i]);
        let at = range.start + found.starts[i];
        if i > 0 && gap != other_gap && !gap.contains('\n') {
            let counts = read.is_literal(at - gap.len())
                || quote.is_literal(quoted.starts[i] - other_gap.len());
            if counts {
                return Ok(None);
            }
        }
        length += token.len().max(other.len());
        if plain(token) != plain(other) {
            let Some(letters) = typing_error(read, at, [token, other], work)? else {
                return Ok(None);
            };
            distance += letters;
        }
    }
    Ok(Some(1.0 - f64::from(distance) / length.max(1) as f64))
}

/// Returns the number of letters that differ between two words, if the difference can only be a
/// typing error.
fn typing_error(
    read: &Read<'_>,
    at: usize,
    words: [&str; 2],
    work: &mut Work,
) -> Result<Option<u32>> {
    let slip = typing::slip(words[0], words[1]);
    if slip.is_none() || read.is_literal(at) {
        return Ok(None);
    }
    work.spend(1, cost::SENTENCE)?;
    let is_a_name = !typing::is_in_running_text(read.text, at)
        || typing::is_a_name(read.text, words[0], work)?
        || typing::is_a_name(read.text, words[1], work)?;
    Ok(slip.filter(|_| !is_a_name))
}
