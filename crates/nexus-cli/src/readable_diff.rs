//! Formats the comparison of a document's text, so that no program mistakes it for a patch.

use crate::format::printable;

/// Returns a comment line for each note.
pub(crate) fn notes(notes: &[String]) -> String {
    let comment = |note: &String| format!("# {}\n", printable(note));
    notes.iter().map(comment).collect()
}

/// Returns the notes and the hunks as comments, which `patch` and `git apply` skip.
pub(crate) fn comments(sentences: &[String], hunks: &str) -> String {
    let lines = hunks.split_terminator('\n');
    let lines = lines.flat_map(|line| ["# ", line, "\n"]);
    notes(sentences) + &lines.collect::<String>()
}
