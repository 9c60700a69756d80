//! Splits a text into tokens (words and punctuation) and the white space between them.

/// The tokens of a text and the white space between them. `gaps[i]` precedes `tokens[i]`, and there
/// is one more gap at the end.
#[derive(Debug)]
pub(super) struct Tokens<'a> {
    pub(super) tokens: Vec<&'a str>,
    /// The offset of each token.
    pub(super) starts: Vec<usize>,
    /// The white space, which is empty between adjacent tokens.
    pub(super) gaps: Vec<&'a str>,
}

impl<'a> Tokens<'a> {
    pub(super) fn of(text: &'a str) -> Self {
        let mut pieces = Self {
            tokens: Vec::new(),
            starts: Vec::new(),
            gaps: Vec::new(),
        };
        let mut at = 0;
        loop {
            let rest = &text[at..];
            let gap = rest.len() - rest.trim_start().len();
            pieces.gaps.push(&rest[..gap]);
            at += gap;
            let len = token_len(&text[at..]);
            if len == 0 {
                return pieces;
            }
            pieces.tokens.push(&text[at..at + len]);
            pieces.starts.push(at);
            at += len;
        }
    }

    /// Returns the part of the text that a range of tokens covers, which is empty for an empty
    /// range.
    pub(super) fn span(&self, text: &'a str, tokens: std::ops::Range<usize>) -> &'a str {
        match tokens.clone().next_back() {
            Some(last) => {
                &text[self.starts[tokens.start]..self.starts[last] + self.tokens[last].len()]
            }
            None => "",
        }
    }
}

/// Returns the length of the first token: a word including its digits, a sequence of full stops, or
/// one other character.
fn token_len(text: &str) -> usize {
    let Some(first) = text.chars().next() else {
        return 0;
    };
    let len_while = |belongs: fn(char) -> bool| text.find(|c| !belongs(c)).unwrap_or(text.len());
    match first {
        '.' => len_while(|c| c == '.'),
        first if is_wordy(first) => len_while(is_wordy),
        first => first.len_utf8(),
    }
}

/// Returns whether a character is part of a word. Combining marks are, so that a letter is never
/// separated from its accent.
pub(super) fn is_wordy(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '\u{300}'..='\u{36f}' | '\u{200c}' | '\u{200d}')
}

/// Returns the ASCII form of a typographic quotation mark, dash or ellipsis, and any other token
/// unchanged.
pub(super) fn plain(token: &str) -> &str {
    match token {
        "\u{2018}" | "\u{2019}" | "\u{201a}" | "\u{201b}" => "'",
        "\u{201c}" | "\u{201d}" | "\u{201e}" | "\u{201f}" => "\"",
        "\u{2010}" | "\u{2011}" | "\u{2012}" | "\u{2013}" | "\u{2014}" | "\u{2015}"
        | "\u{2212}" => "-",
        "\u{2026}" => "...",
        other => other,
    }
}
