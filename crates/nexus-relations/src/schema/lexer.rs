//! The lexer for both schema languages, SpiceDB's and OpenFGA's.

use nexus_kernel::{Error, Result};

use super::written::{Caveat, Word, error_at};
use crate::text::is_part_of_name;

/// Multi-character tokens, which take precedence over their first character.
const LONG_SIGNS: [&str; 2] = ["->", "..."];

#[derive(Clone, Copy, Debug)]
pub(super) struct Token<'a> {
    pub(super) text: &'a str,
    pub(super) at: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Language {
    /// SpiceDB's: comments as in C, and `a-b` is a difference.
    Zed,
    /// OpenFGA's: `#` after whitespace begins a comment, and `a-b` is a name.
    OpenFga,
}

pub(super) struct Lexer<'a> {
    source: &'a str,
    language: Language,
    at: usize,
}

impl<'a> Lexer<'a> {
    pub(super) fn new(source: &'a str, language: Language) -> Self {
        let at = 0;
        Self {
            source,
            language,
            at,
        }
    }

    pub(super) fn error_at(&self, at: usize, message: impl Into<String>) -> Error {
        error_at(self.source, at, message)
    }

    /// An error at the next token.
    pub(super) fn error(&self, message: impl Into<String>) -> Error {
        let at = self.after_blanks().unwrap_or(self.at);
        self.error_at(at, message)
    }

    pub(super) fn peek(&self) -> Result<Option<Token<'a>>> {
        let at = self.after_blanks()?;
        let rest = &self.source[at..];
        let Some(first) = rest.chars().next() else {
            return Ok(None);
        };
        let joins = |c| is_part_of_name(c) && (c != '-' || self.language == Language::OpenFga);
        let length = if joins(first) {
            rest.find(|c| !joins(c)).unwrap_or(rest.len())
        } else {
            let long = LONG_SIGNS.iter().find(|sign| rest.starts_with(**sign));
            long.map_or(first.len_utf8(), |sign| sign.len())
        };
        Ok(Some(Token {
            text: &rest[..length],
            at,
        }))
    }

    fn advance(&mut self, token: Token<'_>) {
        self.at = token.at + token.text.len();
    }

    /// Consumes the next token if it is `text`, and returns whether it did.
    pub(super) fn take(&mut self, text: &str) -> Result<bool> {
        let next = self.peek()?.filter(|token| token.text == text);
        if let Some(token) = next {
            self.advance(token);
        }
        Ok(next.is_some())
    }

    pub(super) fn expect(&mut self, text: &str) -> Result<()> {
        if self.take(text)? {
            return Ok(());
        }
        Err(self.unexpected(&format!("`{text}`")))
    }

    pub(super) fn unexpected(&self, expected: &str) -> Error {
        let found = match self.peek() {
            Ok(Some(token)) => format!("`{}`", token.text),
            Ok(None) => "the end of the text".to_owned(),
            Err(error) => return error,
        };
        self.error(format!("expected {expected}, found {found}"))
    }

    /// Consumes the next word, or returns `None` at the end. Skips semicolons between statements.
    pub(super) fn next_word(&mut self) -> Result<Option<Word>> {
        while self.take(";")? {}
        match self.peek()? {
            Some(_) => self.name("a statement").map(Some),
            None => Ok(None),
        }
    }

    /// Consumes a name. `what` describes the expected name in the error.
    pub(super) fn name(&mut self, what: &str) -> Result<Word> {
        while self.take(";")? {}
        match self.peek()? {
            Some(token)
                if token
                    .text
                    .starts_with(|c: char| c.is_ascii_alphabetic() || c == '_') =>
            {
                self.advance(token);
                let text = token.text.to_owned();
                Ok(Word { text, at: token.at })
            }
            _ => Err(self.unexpected(what)),
        }
    }

    /// Consumes names separated by `/`.
    pub(super) fn path(&mut self, what: &str) -> Result<Word> {
        let mut path = self.name(what)?;
        while self.take("/")? {
            path.text.push('/');
            path.text.push_str(&self.name(what)?.text);
        }
        Ok(path)
    }

    /// Consumes the parameters and body of a caveat, which OpenFGA calls a condition.
    pub(super) fn caveat(&mut self, name: Word) -> Result<Caveat> {
        self.expect("(")?;
        let mut parameters = Vec::new();
        while !self.take(")")? {
            if !parameters.is_empty() {
                self.expect(",")?;
            }
            let name = self.name("the name of a parameter")?;
            if self.language == Language::OpenFga {
                self.expect(":")?;
            }
            parameters.push((name, self.parameter_type()?));
        }
        let body = self.braces()?;
        Ok(Caveat {
            name,
            parameters,
            body,
        })
    }

    /// Consumes the type of a caveat's parameter, such as `map<list<int>>`, and returns it without
    /// whitespace.
    fn parameter_type(&mut self) -> Result<Word> {
        let mut found = self.name("the type of the parameter")?;
        let mut open = 0_usize;
        while self.take("<")? {
            found.text.push('<');
            found.text.push_str(&self.name("a type")?.text);
            open += 1;
        }
        for _ in 0..open {
            self.expect(">")?;
            found.text.push('>');
        }
        Ok(found)
    }

    /// Consumes a CEL expression between braces, allowing for quotes and nested braces, and returns
    /// its text.
    fn braces(&mut self) -> Result<Word> {
        let open = self.after_blanks()?;
        self.expect("{")?;
        let start = self.at;
        let (mut depth, mut quote, mut escaped) = (1_usize, None, false);
        for (at, c) in self.source[start..].char_indices() {
            match (quote, c) {
                _ if escaped => escaped = false,
                (Some(_), '\\') => escaped = true,
                (Some(open), c) if c == open => quote = None,
                (Some(_), _) => {}
                (None, '"' | '\'') => quote = Some(c),
                (None, '{') => depth += 1,
                (None, '}') if depth == 1 => {
                    self.at = start + at + 1;
                    let text = self.source[start..start + at].to_owned();
                    return Ok(Word { text, at: start });
                }
                (None, '}') => depth -= 1,
                _ => {}
            }
        }
        Err(self.error_at(open, "this brace is not closed; add `}`"))
    }

    /// Returns the offset of the next token.
    fn after_blanks(&self) -> Result<usize> {
        let mut at = self.at;
        loop {
            let rest = &self.source[at..];
            let trimmed = rest.trim_start();
            at += rest.len() - trimmed.len();
            let is_zed = self.language == Language::Zed;
            let is_comment = if is_zed {
                trimmed.starts_with("//")
            } else {
                // The `#` in `group#member` does not begin a comment.
                trimmed.starts_with('#')
                    && self.source[..at]
                        .chars()
                        .next_back()
                        .is_none_or(char::is_whitespace)
            };
            if is_comment {
                at += trimmed.find('\n').unwrap_or(trimmed.len());
            } else if is_zed && trimmed.starts_with("/*") {
                let end = trimmed.find("*/");
                let end =
                    end.ok_or_else(|| self.error_at(at, "this comment is not closed; add `*/`"))?;
                at += end + 2;
            } else {
                return Ok(at);
            }
        }
    }
}
