//! Renders the word-level diff of `nexus diff --word`.

use crate::format::printable;
use crate::style::{Paint, Style};

/// Renders the node's word diff, which has one span of words per line, as continuous text. Changes
/// are marked with colours, or as `[-old-]` and `{+new+}`.
pub(super) fn shown(runs: &str, style: Style) -> String {
    let mut text = String::new();
    for (number, run) in runs.split('\n').enumerate() {
        let mut rest = run.chars();
        match rest.next() {
            _ if number < 2 => {
                text.push_str(&style.paint(Paint::Strong, &printable(run)));
                text.push('\n');
            }
            Some('@') => {
                text.push_str(&style.paint(Paint::Faint, run));
                text.push('\n');
            }
            Some('~') => text.push('\n'),
            Some(mark) => text.push_str(&marked(mark, rest.as_str(), style)),
            None => {}
        }
    }
    text.truncate(text.trim_end_matches('\n').len());
    text
}

fn marked(mark: char, run: &str, style: Style) -> String {
    let run = printable(run);
    match mark {
        // Only a line ending was added or removed.
        '+' | '-' if run.is_empty() => run,
        '+' if style.color => style.paint(Paint::Added, &run),
        '-' if style.color => style.paint(Paint::Removed, &run),
        '+' => format!("{{+{run}+}}"),
        '-' => format!("[-{run}-]"),
        _ => run,
    }
}
