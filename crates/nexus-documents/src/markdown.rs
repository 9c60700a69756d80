//! The notation that all readers share: tables, superscripts, subscripts and omission marks.

use std::borrow::Cow;
use std::collections::BTreeSet;

use nexus_text::parser::{OMISSION, OMISSION_CHARS_MAX};

use crate::TEXT_BYTES_MAX;

/// Short rows are padded to at most this width, so that one wide row cannot multiply the text.
const PADDED_COLUMNS_MAX: usize = 32;

/// Returns the mark for content that a reader leaves out.
pub(crate) fn omitted(what: &str) -> String {
    let what = one_line(what).replace('[', "(").replace(']', ")");
    format!("{OMISSION}{what:.OMISSION_CHARS_MAX$}]")
}

/// Returns a text without the marks of omissions, whose words are not the document's.
#[must_use]
pub fn without_omissions(text: &str) -> Cow<'_, str> {
    if !text.contains(OMISSION) {
        return text.into();
    }
    let mut pieces = text.split(OMISSION);
    let first = pieces.next();
    let rest = pieces.map(|it| it.find(']').map_or(it, |end| &it[end..]));
    first.into_iter().chain(rest).collect()
}

/// Returns the text with single spaces between its words.
#[must_use]
pub fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// A table cell: its row, its column and its text.
pub(crate) type Cell = (usize, usize, String);

/// Returns a pipe table without the empty rows and columns. It stops after [`TEXT_BYTES_MAX`] is
/// exceeded, which makes [`crate::text`] fail.
pub(crate) fn table(mut cells: Vec<Cell>) -> String {
    cells.retain(|(.., text)| !text.trim().is_empty());
    cells.sort_by_key(|&(row, column, _)| (row, column));
    let columns: BTreeSet<usize> = cells.iter().map(|cell| cell.1).collect();
    let columns = Vec::from_iter(columns);
    let mut text = String::new();
    for row in cells.chunk_by(|a, b| a.0 == b.0) {
        let (is_header, mut written) = (text.is_empty(), 0);
        for (_, column, value) in row {
            let position = columns.partition_point(|other| other < column);
            text += &"| ".repeat(position.saturating_sub(written) + 1);
            text += &one_line(value).replace('|', "\\|");
            text.push(' ');
            written = position + 1;
        }
        if is_header || columns.len() <= PADDED_COLUMNS_MAX {
            text += &"| ".repeat(columns.len() - written);
        }
        text += "|\n";
        if is_header {
            text += &("| --- ".repeat(columns.len()) + "|\n");
        }
        if text.len() > TEXT_BYTES_MAX {
            break;
        }
    }
    text
}

/// The position of text that is not on the baseline.
#[derive(Clone, Copy)]
pub(crate) enum Script {
    Super,
    Sub,
}

impl Script {
    /// Parses an offset from the baseline, such as `superscript`, `sub 58%` or `-25000`.
    pub(crate) fn parse(offset: &str) -> Option<Self> {
        let offset = offset.split([' ', '%']).next()?;
        let number: f64 = offset.parse().unwrap_or_default();
        if offset.starts_with("sup") || number > 0.0 {
            return Some(Self::Super);
        }
        (offset.starts_with("sub") || number < 0.0).then_some(Self::Sub)
    }

    /// Writes text so that it cannot merge with the number before it: `10⁶`, `2^n`, `e^(2x)`. Words
    /// are unchanged, so that "21st" is still found.
    pub(crate) fn apply(self, text: &str) -> String {
        let (sign, shifted) = match self {
            Self::Super => ('^', "⁰¹²³⁴⁵⁶⁷⁸⁹⁺⁻⁻⁻⁼⁽⁾,.[] "),
            Self::Sub => ('_', "₀₁₂₃₄₅₆₇₈₉₊₋₋₋₌₍₎,.[] "),
        };
        let pairs = "0123456789+-−–=(),.[] ".chars().zip(shifted.chars());
        let shift = |plain| Some(pairs.clone().find(|pair| pair.0 == plain)?.1);
        if let Some(shifted) = text.chars().map(shift).collect() {
            return shifted;
        }
        let core = text.trim();
        if core.contains(|it: char| it.is_ascii_digit() || "+−".contains(it)) {
            text.replacen(core, &format!("{sign}({core})"), 1)
        } else if core.chars().filter(|it| it.is_alphabetic()).count() == 1 {
            text.replacen(core, &format!("{sign}{core}"), 1)
        } else {
            text.into()
        }
    }
}
