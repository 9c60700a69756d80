//! Formats the matches of `nexus grep` as lines of text, in the layout of ripgrep.

use nexus_client::GrepMatch;

use crate::format::printable;
use crate::style::{Paint, Style};

/// Merges matches with their context. Each line is printed once, even if it is in the context of
/// several matches.
pub(super) struct Lines {
    style: Style,
    /// Whether lines are grouped under a heading for each file. Otherwise each line starts with its
    /// path.
    headings: bool,
    /// Whether context is shown, in which case `--` separates lines that are not adjacent.
    context: bool,
    path: String,
    last: u64,
    /// The context after the last match, held back until the position of the next match is known.
    after: Vec<String>,
}

impl Lines {
    pub(super) fn new(style: Style, headings: bool, context: bool) -> Self {
        let path = String::new();
        Self {
            style,
            headings,
            context,
            path,
            last: 0,
            after: Vec::new(),
        }
    }

    /// Adds a match and returns the lines that can now be printed.
    pub(super) fn add(&mut self, found: GrepMatch) -> Vec<String> {
        let mut lines = Vec::new();
        if found.path != self.path {
            lines.extend(self.finish());
            self.begin(&found.path, &mut lines);
        }
        if found.binary {
            lines.extend(self.finish());
            lines.push(self.binary_line(&found));
            return lines;
        }
        self.after_until(found.line, &mut lines);
        let first = found.line.saturating_sub(found.before.len() as u64);
        if self.context && self.last > 0 && first > self.last + 1 {
            lines.push(self.style.paint(Paint::Faint, "--"));
        }
        for (number, text) in (first..).zip(&found.before) {
            if number > self.last {
                lines.push(self.context_line(number, text));
            }
        }
        // A match that spans lines is one match with several lines.
        for (number, text) in (found.line..).zip(found.content.lines()) {
            if number > self.last {
                lines.push(self.match_line(number, text, &found));
                self.last = number;
            }
        }
        self.last = self.last.max(found.line);
        self.after = found.after;
        lines
    }

    /// Returns the context lines that were held back.
    pub(super) fn finish(&mut self) -> Vec<String> {
        let mut lines = Vec::new();
        self.after_until(u64::MAX, &mut lines);
        lines
    }

    fn begin(&mut self, path: &str, lines: &mut Vec<String>) {
        if self.headings {
            if !self.path.is_empty() {
                lines.push(String::new());
            }
            lines.push(self.style.paint(Paint::Path, &printable(path)));
        } else if self.context && !self.path.is_empty() {
            lines.push("--".to_owned());
        }
        path.clone_into(&mut self.path);
        self.last = 0;
    }

    fn after_until(&mut self, next: u64, lines: &mut Vec<String>) {
        for text in std::mem::take(&mut self.after) {
            if self.last + 1 >= next {
                break;
            }
            self.last += 1;
            lines.push(self.context_line(self.last, &text));
        }
    }

    fn context_line(&self, number: u64, text: &str) -> String {
        self.style.paint(
            Paint::Faint,
            &format!("{}{}", self.place(number, '-'), printable(text)),
        )
    }

    fn match_line(&self, number: u64, text: &str, found: &GrepMatch) -> String {
        let start = usize::try_from(found.column.saturating_sub(1)).unwrap_or(usize::MAX);
        let matched = found.matched.as_str();
        let there = number == found.line
            && text
                .get(start..)
                .is_some_and(|rest| rest.starts_with(matched));
        let text = match there {
            true => {
                let (before, rest) = text.split_at(start);
                let after = &rest[matched.len()..];
                let matched = self.style.paint(Paint::Match, &printable(matched));
                format!("{}{matched}{}", printable(before), printable(after))
            }
            false => printable(text),
        };
        self.place(number, ':') + &text
    }

    /// Formats a match in a binary file:
    /// `a.log: binary file matches (a zero byte is in line 42; -a shows all)`.
    fn binary_line(&self, found: &GrepMatch) -> String {
        let (content, line) = (printable(&found.content), found.line);
        let text = format!("{content} (a zero byte is in line {line}; -a shows all)");
        match self.headings {
            true => text,
            false => format!("{}: {text}", printable(&self.path)),
        }
    }

    fn place(&self, number: u64, mark: char) -> String {
        match self.headings {
            true => format!("{number}{mark}"),
            false => format!("{}{mark}{number}{mark}", printable(&self.path)),
        }
    }
}

#[cfg(test)]
mod tests;
