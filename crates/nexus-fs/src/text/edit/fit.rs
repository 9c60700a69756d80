//! Adapts the new text of an edit to the file when the old text was not quoted exactly.
//!
//! Where the new text repeats the old text, the file keeps its own white space, quotation marks and
//! spelling. Added text takes the indentation and line endings of the surrounding lines.

use super::Edit;
use super::diff::kept;
use super::tokens::Tokens;

/// The new text of an edit, aligned with its old text.
pub(super) struct EditAlignment<'a> {
    old: Tokens<'a>,
    new: Tokens<'a>,
    /// For each token of the new text, the index of the old token that it repeats.
    kept: Vec<Option<usize>>,
}

/// A passage to replace.
pub(super) struct Passage<'a> {
    pub(super) text: &'a str,
    pub(super) begins_a_line: bool,
    /// The line ending used at this position, if known.
    pub(super) line_end: Option<&'static str>,
    /// Whether the edit quotes the passage byte for byte.
    pub(super) is_exact: bool,
}

impl<'a> EditAlignment<'a> {
    pub(super) fn new(edit: &'a Edit) -> Self {
        let (old, new) = (Tokens::of(&edit.old), Tokens::of(&edit.new));
        let kept = kept(&old.tokens, &new.tokens);
        Self { old, new, kept }
    }

    /// Returns the replacement for a passage that matches the old text.
    pub(super) fn replace(&self, passage: &Passage<'_>) -> String {
        let found = Tokens::of(passage.text);
        let shift = Shift::between(&self.old, &found, passage);
        let mut gaps_left = vec![true; self.old.gaps.len()];
        let mut fitted = String::new();
        for (i, gap) in self.new.gaps.iter().enumerate() {
            let same = self.same_gaps(i).find(|&same| gaps_left[same]);
            match same.and_then(|same| Some((same, found.gaps.get(same)?))) {
                Some((same, found)) => {
                    gaps_left[same] = false;
                    fitted.push_str(found);
                }
                None if i == 0
                    && !passage.is_exact
                    && !passage.begins_a_line
                    && !gap.contains('\n') =>
                {
                    fitted.push_str(gap.strip_prefix(self.old.gaps[0]).unwrap_or(gap));
                }
                None => shift.push_gap(
                    &mut fitted,
                    gap,
                    i < self.new.tokens.len(),
                    passage.line_end,
                ),
            }
            if let Some(token) = self.new.tokens.get(i) {
                let found = self.kept[i].and_then(|same| found.tokens.get(same));
                fitted.push_str(found.unwrap_or(token));
            }
        }
        let ends = |pieces: &Tokens<'_>| pieces.gaps.last().is_some_and(|gap| gap.contains('\n'));
        if ends(&self.old) && !ends(&found) {
            let len = split_line_end(&fitted).0.len();
            fitted.truncate(len);
        }
        fitted
    }

    /// Returns the gaps of the old text that equal this gap of the new text and are next to the
    /// same token.
    fn same_gaps(&self, gap: usize) -> impl Iterator<Item = usize> {
        let after = match gap.checked_sub(1) {
            None => Some(0),
            Some(before) => self.kept[before].map(|same| same + 1),
        };
        let before = match self.kept.get(gap) {
            None => Some(self.old.tokens.len()),
            Some(same) => *same,
        };
        let repeats = move |same: &usize| self.old.gaps[*same] == self.new.gaps[gap];
        after.into_iter().chain(before).filter(repeats)
    }
}

/// Maps each indentation in the quote to the corresponding indentation in the file.
struct Shift<'a> {
    pairs: Vec<(&'a str, &'a str)>,
}

impl<'a> Shift<'a> {
    fn between(old: &Tokens<'a>, found: &Tokens<'a>, passage: &Passage<'_>) -> Self {
        let mut pairs: Vec<(&str, &str)> = Vec::new();
        if passage.is_exact {
            return Self { pairs };
        }
        let gaps = old.gaps.iter().zip(&found.gaps).take(old.tokens.len());
        for (i, (old, found)) in gaps.enumerate() {
            let begins_a_line = (i == 0 && passage.begins_a_line) || found.contains('\n');
            let (old, found) = (last_line(old), last_line(found));
            if begins_a_line && !pairs.iter().any(|(known, _)| *known == old) {
                pairs.push((old, found));
            }
        }
        pairs.sort_by_key(|(old, _)| old.len());
        Self { pairs }
    }

    /// Appends white space from the new text, adapting its indentation and line endings.
    fn push_gap(&self, fitted: &mut String, gap: &str, is_indented: bool, line_end: Option<&str>) {
        let begins_a_line = fitted.is_empty();
        let indent = last_line(gap);
        for line in gap[..gap.len() - indent.len()].split_inclusive('\n') {
            let (blanks, end) = split_line_end(line);
            fitted.push_str(blanks);
            fitted.push_str(line_end.unwrap_or(end));
        }
        if is_indented && (begins_a_line || indent.len() < gap.len()) {
            fitted.push_str(&self.apply(indent));
        } else {
            fitted.push_str(indent);
        }
    }

    fn apply(&self, indent: &str) -> String {
        let inside = self
            .pairs
            .iter()
            .rev()
            .find(|(old, _)| indent.starts_with(old));
        let Some((old, found)) = inside.or(self.pairs.first()) else {
            return indent.to_owned();
        };
        match (kind(old), kind(found)) {
            (Some(a), Some(b)) if a != b && kind(indent).is_none_or(|kind| kind == a) => b
                .to_string()
                .repeat(self.rescaled(indent.len(), old.len(), found.len())),
            _ => shifted(indent, old, found),
        }
    }

    /// Converts an indentation of `len` characters from the quote's style (tabs or spaces) to the
    /// file's, given that `old` characters in the quote correspond to `found` in the file.
    fn rescaled(&self, len: usize, old: usize, found: usize) -> usize {
        let (first, last) = (self.pairs[0], self.pairs[self.pairs.len() - 1]);
        let run = last.0.len() - first.0.len();
        let rise = last.1.len().saturating_sub(first.1.len());
        let (rise, run) = if run > 0 && rise > 0 {
            (rise, run)
        } else {
            (found, old)
        };
        let scaled = |blanks: usize| blanks * rise / run;
        if len < old {
            found.saturating_sub(scaled(old - len))
        } else {
            found + scaled(len - old)
        }
    }
}

/// Returns `indent` adjusted for a file that has the indentation `found` where the quote has `old`.
fn shifted(indent: &str, old: &str, found: &str) -> String {
    if let Some(deeper) = indent.strip_prefix(old) {
        return format!("{found}{deeper}");
    }
    let missing = old.len().saturating_sub(indent.len());
    found[..found.len().saturating_sub(missing)].to_owned()
}

/// Returns the character that an indentation consists of, if it uses only one.
fn kind(indent: &str) -> Option<char> {
    let first = indent.chars().next()?;
    indent.chars().all(|c| c == first).then_some(first)
}

/// Returns the text after the last line ending.
fn last_line(gap: &str) -> &str {
    &gap[gap.rfind('\n').map_or(0, |end| end + 1)..]
}

fn split_line_end(line: &str) -> (&str, &str) {
    let content = line.strip_suffix('\n').unwrap_or(line);
    let content = if content.len() < line.len() {
        content.strip_suffix('\r').unwrap_or(content)
    } else {
        content
    };
    line.split_at(content.len())
}

/// Finds the line ending in use at positions of a text. The positions must be queried in ascending
/// order.
pub(super) struct LineEnds<'a> {
    text: &'a str,
    /// The offset of the line ending that was found last.
    known: Option<usize>,
    /// Whether no further line ending follows it.
    is_last: bool,
}

impl<'a> LineEnds<'a> {
    pub(super) fn of(text: &'a str) -> Self {
        Self {
            text,
            known: None,
            is_last: false,
        }
    }

    /// Returns the ending of the line at `offset`, or of the previous line if that line has none.
    /// Returns `None` if the text is a single line.
    pub(super) fn near(&mut self, offset: usize) -> Option<&'static str> {
        if !self.is_last && self.known.is_none_or(|at| at < offset) {
            match self.text[offset..].find('\n') {
                Some(at) => self.known = Some(offset + at),
                None => {
                    self.is_last = true;
                    self.known = self.text[..offset].rfind('\n');
                }
            }
        }
        let at = self.known?;
        Some(if self.text[..at].ends_with('\r') {
            "\r\n"
        } else {
            "\n"
        })
    }
}
