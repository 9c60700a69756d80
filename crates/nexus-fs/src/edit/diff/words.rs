//! Changed lines, word by word.

use super::{Run, diff_within};

/// Writes lines that are equal, or what was made of them.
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

/// Runs of words of one kind, each on a line of its own.
struct Runs<'t> {
    text: &'t mut String,
    open: Option<char>,
}

impl Runs<'_> {
    fn add(&mut self, mark: char, word: &str) {
        if word == "\n" {
            // A line that ends in both texts, or that came or went.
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

/// The words of a line: letters and digits, white space, the line's end, and any other
/// character by itself.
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
