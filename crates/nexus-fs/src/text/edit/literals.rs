//! Locates the string literals in source code. White space inside a literal is always significant
//! when an edit is matched.

use std::ops::Range;

use memchr::memchr3;

/// The ranges of text between pairs of quotation marks on the same line.
pub(super) struct Literals(Vec<Range<usize>>);

impl Literals {
    pub(super) fn of(text: &str) -> Self {
        let mut spans = Vec::new();
        let mut start = 0;
        for line in text.split_inclusive('\n') {
            spans.extend(in_line(line.as_bytes()).map(|span| start + span.start..start + span.end));
            start += line.len();
        }
        Self(spans)
    }

    /// Returns whether the offset is inside a literal.
    pub(super) fn hold(&self, at: usize) -> bool {
        let next = self.0.partition_point(|span| span.end <= at);
        self.0.get(next).is_some_and(|span| span.start <= at)
    }
}

fn in_line(line: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let mut at = 0;
    // Quotation marks that have no partner in the rest of the line, remembered to avoid searching
    // twice.
    let mut unpaired = Vec::new();
    std::iter::from_fn(move || {
        loop {
            let open = at + memchr3(b'"', b'\'', b'`', &line[at..])?;
            at = open + 1;
            let quote = line[open];
            if unpaired.contains(&quote) || (quote == b'\'' && is_wordy(line, open.checked_sub(1)))
            {
                continue;
            }
            if let Some(close) = closing(line, quote, at) {
                at = close + 1;
                return Some(open + 1..close);
            }
            unpaired.push(quote);
        }
    })
}

/// Returns the position of the next `quote` that is neither escaped nor an apostrophe.
fn closing(line: &[u8], quote: u8, mut at: usize) -> Option<usize> {
    while at < line.len() {
        match line[at] {
            b'\\' => at += 1,
            byte if byte == quote && (quote != b'\'' || !is_wordy(line, Some(at + 1))) => {
                return Some(at);
            }
            _ => {}
        }
        at += 1;
    }
    None
}

fn is_wordy(line: &[u8], at: Option<usize>) -> bool {
    let byte = at.and_then(|at| line.get(at));
    byte.is_some_and(|byte| byte.is_ascii_alphanumeric() || !byte.is_ascii())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(line: &str, expected: &[&str]) {
        let literals = Literals::of(line);
        let found: Vec<_> = literals.0.iter().map(|span| &line[span.clone()]).collect();
        assert_eq!(found, expected, "{line}");
        let inside: usize = found.iter().map(|literal| literal.len()).sum();
        assert_eq!(
            (0..line.len()).filter(|&at| literals.hold(at)).count(),
            inside
        );
    }

    #[test]
    fn what_stands_between_quotes_is_a_literal() {
        check(r#"f("a b", 'c', `d`) + "e""#, &["a b", "c", "d", "e"]);
        check(
            r#"say "it's \" so" and 'no "way"'"#,
            &[r#"it's \" so"#, r#"no "way""#],
        );
        check("it's the dogs' food, isn't it", &[]);
        check("5\" wide\n\"é\" high", &["é"]);
        check("fn f<'a>(x: &'a str)", &[]);
    }
}
