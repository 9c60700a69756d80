//! Formats the changed lines of a diff word by word.

use super::{Run, diff_within};

/// Writes a range of unchanged or changed lines in the word diff format.
pub(super) fn write_run<'a>(text: &mut String, run: Run<'a>, pairs_left: &mut usize) {
    let words_of = |lines: &[&'a str]| Vec::from_iter(lines.iter().copied().flat_map(words));
    let mut runs = Runs { text, open: None };
    let mut add = |mark, words: &[&str]| words.iter().for_each(|word| runs.add(mark, word));
    match run {
        Run::Equal(lines) => add(' ', &words_of(lines)),
        Run::Changed(old, new) => {
            let (old, new, mut at) = (words_of(old), words_of(new), 0);
            for change in diff_within(&old, &new, pairs_left) {
                add(' ', &old[at..change.old.start]);
                at = change.old.end;
                add('-', &old[change.old]);
                add('+', &new[change.new]);
            }
            add(' ', &old[at..]);
        }
    }
    runs.end();
}

/// Writes each sequence of words with the same mark on a line of its own.
struct Runs<'t> {
    text: &'t mut String,
    open: Option<char>,
}

impl Runs<'_> {
    fn add(&mut self, mark: char, word: &str) {
        if word == "\n" {
            // This line ending is in both texts, or it was added or removed.
            self.end();
            if mark == ' ' {
                self.text.push_str("~\n");
            } else {
                self.text.push(mark);
                self.text.push_str("\n~\n");
            }
            return;
        }
        if self.open != Some(mark) {
            self.end();
            self.text.push(mark);
            self.open = Some(mark);
        }
        self.text.push_str(word);
    }

    fn end(&mut self) {
        if self.open.take().is_some() {
            self.text.push('\n');
        }
    }
}

/// Splits a line into tokens: sequences of letters and digits, sequences of white space, the line
/// ending, and single other characters.
fn words(line: &str) -> impl Iterator<Item = &str> {
    let mut rest = line;
    std::iter::from_fn(move || {
        let first = rest.chars().next()?;
        let kind = kind_of(first);
        let end = match kind {
            Kind::Single => first.len_utf8(),
            _ => rest.find(|c| kind_of(c) != kind).unwrap_or(rest.len()),
        };
        let (word, after) = rest.split_at(end);
        rest = after;
        Some(word)
    })
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Word,
    Space,
    Single,
}

fn kind_of(c: char) -> Kind {
    match c {
        '\n' => Kind::Single,
        _ if c.is_alphanumeric() || c == '_' => Kind::Word,
        _ if c.is_whitespace() => Kind::Space,
        _ => Kind::Single,
    }
}
