//! Strips line numbers that were copied into an edit together with the quoted passage.

use super::Edit;

/// An edit with its line numbers stripped, and the first of those numbers.
pub(super) struct Unnumbered {
    pub(super) edit: Edit,
    pub(super) first: u64,
    /// The number of lines in the old text.
    pub(super) count: usize,
}

/// Strips the line numbers from an edit. Returns `None` unless all lines of the old text are
/// numbered consecutively, and either all or none of the lines of the new text are numbered.
pub(super) fn without_line_numbers(edit: &Edit) -> Option<Unnumbered> {
    let old: Vec<(u64, &str)> = edit
        .old
        .split_inclusive('\n')
        .map(numbered)
        .collect::<Option<_>>()?;
    let first = old.first()?.0;
    if !(first..).zip(&old).all(|(number, line)| line.0 == number) {
        return None;
    }
    let new: Vec<Option<(u64, &str)>> = edit.new.split_inclusive('\n').map(numbered).collect();
    let new = match new.iter().flatten().count() {
        0 => edit.new.clone(),
        count if count == new.len() => new.into_iter().flatten().map(|(_, line)| line).collect(),
        _ => return None,
    };
    let count = old.len();
    Some(Unnumbered {
        edit: Edit {
            old: old.into_iter().map(|(_, line)| line).collect(),
            new,
            ..edit.clone()
        },
        first,
        count,
    })
}

/// Splits a line into its number and its text, in the formats of `cat -n`, `grep -n`, compilers and
/// editors.
fn numbered(line: &str) -> Option<(u64, &str)> {
    let line = line.trim_start_matches([' ', '\t']);
    let digits = line.find(|c: char| !c.is_ascii_digit())?;
    let number = line[..digits].parse().ok()?;
    let rest = &line[digits..];
    if let Some(line) = rest.strip_prefix(['\t', '\u{2192}']) {
        return Some((number, line));
    }
    let line = rest
        .trim_start_matches(' ')
        .strip_prefix('|')
        .or(rest.strip_prefix(':'))?;
    Some((number, line.strip_prefix(' ').unwrap_or(line)))
}
