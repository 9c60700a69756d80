//! Preserves a file's line endings (LF or CRLF) across edits, because a model neither sees nor
//! reproduces them.

use std::collections::VecDeque;

use nexus_fs::edit::unified_diff_around;

const LF: &str = "\n";
const CRLF: &str = "\r\n";

/// Returns the number of lines that end with CRLF, and the number that end with LF alone.
fn counts(text: &str) -> (usize, usize) {
    let crlf = text.matches(CRLF).count();
    (crlf, text.matches(LF).count() - crlf)
}

/// Returns the name of a text's line ending style, or `None` if the text has no line ending.
pub(crate) fn name(text: &str) -> Option<&'static str> {
    match counts(text) {
        (0, 0) => None,
        (0, _) => Some("LF"),
        (_, 0) => Some("CRLF"),
        _ => Some("mixed CRLF and LF"),
    }
}

/// Converts `new`, whose lines end with LF, to the line endings of `old`. If `old` has mixed
/// endings, an unchanged line keeps its ending, a changed line gets the ending of the line that it
/// replaces, and an added line gets the most common ending.
pub(crate) fn restore(old: &str, new: &str) -> String {
    let (crlf, lf) = counts(old);
    match (crlf, lf) {
        (0, _) => return new.to_owned(),
        (_, 0) => return new.replace(LF, CRLF),
        _ => {}
    }
    // With this much context the diff is one hunk that lists every line.
    let diff = unified_diff_around(&old.replace(CRLF, LF), new, crlf + lf + 1);
    if diff.is_empty() {
        return old.to_owned();
    }
    let usual = if crlf > lf { CRLF } else { LF };
    let (mut old, mut new) = (old.split_inclusive(LF), new.split_inclusive(LF));
    let (mut text, mut replaced) = (String::new(), VecDeque::new());
    for line in diff.split_inclusive(LF) {
        match line.as_bytes()[0] {
            b' ' => {
                text.extend(old.next());
                new.next();
                replaced.clear();
            }
            b'-' => replaced.extend(old.next().and_then(end_of)),
            b'+' => {
                let end = replaced.pop_front().unwrap_or(usual);
                text.extend(new.next().map(|line| line.replace(LF, end)));
            }
            _ => {}
        }
    }
    text
}

fn end_of(line: &str) -> Option<&'static str> {
    [CRLF, LF].into_iter().find(|end| line.ends_with(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_keeps_its_end() {
        for (old, new, restored) in [
            ("a\nb\n", "a\nc\n", "a\nc\n"),
            ("a\r\nb", "a\nb\nc\n", "a\r\nb\r\nc\r\n"),
            ("a\r\nb\nc", "a\nb\nc", "a\r\nb\nc"),
            ("a\r\nb\nc\r\n", "A\nB\nc\n", "A\r\nB\nc\r\n"),
            (
                "a\r\nb\nc\r\n",
                "new\nnew\na\nb\n",
                "new\r\nnew\r\na\r\nb\n",
            ),
            (
                "-a\r\n+b\n\n@@\r\nc",
                "-a\n+b\n\n@@\nc\nd",
                "-a\r\n+b\n\n@@\r\nc\nd",
            ),
            ("a\r\nb\n", "", ""),
        ] {
            assert_eq!(restore(old, new), restored, "{old:?} to {new:?}");
        }
    }
}
