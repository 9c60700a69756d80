//! Normalises the white space of a text, and maps positions in the result back to the original.

use std::ops::Range;

/// A normalised text. In the form that [`new`](Self::new) produces, lines have no indentation or
/// trailing white space, consecutive blanks become one space, and every line, including the last,
/// ends in `\n`.
pub(super) struct Normal {
    pub(super) text: String,
    /// For each byte of `text`, its range in the original. The gaps between ranges are indentation.
    spans: Vec<(u32, u32)>,
}

impl Normal {
    /// Normalises a text of at most 4 GiB.
    pub(super) fn new(text: &str) -> Self {
        let mut normal = Self::with_capacity(text.len());
        let mut start = 0;
        for line in text.split_inclusive('\n') {
            normal.push_line(line, start);
            start += line.len();
        }
        normal
    }

    fn push_line(&mut self, line: &str, start: usize) {
        let content = line.trim_ascii_end();
        let mut rest = content.trim_ascii_start();
        while !rest.is_empty() {
            let at = start + content.len() - rest.len();
            let word = rest.find(|c: char| c.is_ascii_whitespace());
            let (word, after) = rest.split_at(word.unwrap_or(rest.len()));
            self.text.push_str(word);
            self.spans.extend((at..at + word.len()).map(|i| span(i, 1)));
            rest = after.trim_ascii_start();
            if !rest.is_empty() {
                self.push(" ", at + word.len(), after.len() - rest.len());
            }
        }
        self.push("\n", start + content.len(), line.len() - content.len());
    }

    pub(super) fn with_capacity(bytes: usize) -> Self {
        Self {
            text: String::with_capacity(bytes),
            spans: Vec::with_capacity(bytes),
        }
    }

    /// Appends `part` as the normalised form of the `len` original bytes at `start`.
    pub(super) fn push(&mut self, part: &str, start: usize, len: usize) {
        self.text.push_str(part);
        self.spans.extend(part.bytes().map(|_| span(start, len)));
    }

    /// Maps a non-empty range of the normalised text to its range in the original.
    pub(super) fn origin(&self, range: &Range<usize>) -> Range<usize> {
        self.spans[range.start].0 as usize..self.spans[range.end - 1].1 as usize
    }
}

fn span(start: usize, len: usize) -> (u32, u32) {
    let position = |at| u32::try_from(at).expect("the text is under 4 GiB");
    (position(start), position(start + len))
}

/// Normalises a quote. The result ends in a line ending only if the quote does.
pub(super) fn normal_quote(quote: &str) -> String {
    let mut normal = Normal::new(quote).text;
    if !quote.ends_with('\n') {
        normal.pop();
    }
    normal
}
