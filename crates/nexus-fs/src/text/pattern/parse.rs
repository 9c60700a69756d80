//! Parses a glob into tokens, and translates the tokens into a regular expression.

use std::str::Chars;

use nexus_kernel::{Error, Result};

/// A token of a glob.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Token {
    Literal(char),
    /// `?`
    One,
    /// `*`. Two of them as a whole component also match `/`.
    Star,
    /// `[..]`
    Class {
        negated: bool,
        ranges: Vec<(char, char)>,
    },
    /// `{`
    Open,
    /// `,` inside braces
    Or,
    /// `}`
    Close,
    Slash,
}

/// One component of a glob, between two slashes.
#[derive(Default)]
pub(super) struct Part {
    tokens: Vec<Token>,
    /// The same tokens with brackets and braces taken literally.
    plain: Vec<Token>,
    /// The component as a literal name, with escapes resolved.
    pub(super) name: String,
}

/// Splits a glob at each `/` outside braces, and drops empty and `.` components.
pub(super) fn components(glob: &str) -> Result<Vec<Part>> {
    let mut depth = 0_usize;
    let mut parts = vec![Part::default()];
    for (token, text) in tokens(glob)? {
        match token {
            Token::Open => depth += 1,
            Token::Close => depth -= 1,
            _ => {}
        }
        if token == Token::Slash && depth == 0 {
            parts.push(Part::default());
            continue;
        }
        let part = parts.last_mut().expect("there is always a last part");
        match token {
            Token::Literal(c) => part.name.push(c),
            Token::Slash => part.name.push('/'),
            _ => part.name.push_str(text),
        }
        match token {
            Token::Class { .. } | Token::Open | Token::Or | Token::Close => {
                part.plain.extend(text.chars().map(itself));
            }
            _ => part.plain.push(token.clone()),
        }
        part.tokens.push(token);
    }
    parts.retain(|part| !part.tokens.is_empty() && part.tokens != [Token::Literal('.')]);
    if parts
        .iter()
        .any(|part| part.tokens == [Token::Literal('.'), Token::Literal('.')])
    {
        return Err(Error::invalid(
            "a glob cannot have a .. component; name the directory directly",
        ));
    }
    Ok(parts)
}

impl Part {
    /// Returns tokens that match the component either as a pattern or with its brackets and braces
    /// taken literally. A caller that writes `app/[id]` may mean that directory, as in a shell.
    pub(super) fn wanted(self) -> Vec<Token> {
        if self.plain == self.tokens {
            return self.tokens;
        }
        let either = [vec![Token::Open], self.tokens, vec![Token::Or], self.plain];
        either.into_iter().flatten().chain([Token::Close]).collect()
    }
}

fn itself(c: char) -> Token {
    match c {
        '/' => Token::Slash,
        c => Token::Literal(c),
    }
}

/// Returns the tokens of a glob, each with its source text.
fn tokens(glob: &str) -> Result<Vec<(Token, &str)>> {
    let mut chars = glob.chars();
    let mut tokens = Vec::with_capacity(glob.len());
    let mut depth = 0_usize;
    loop {
        let rest = chars.as_str();
        let Some(c) = chars.next() else { break };
        let token = match c {
            '\0' => return Err(Error::invalid("a glob cannot contain a NUL character")),
            '/' => Token::Slash,
            '?' => Token::One,
            '*' => Token::Star,
            '[' => class(&mut chars)?,
            '{' => Token::Open,
            '}' if depth == 0 => {
                return Err(Error::invalid(
                    "a } in the glob closes nothing; write \\} for a literal brace",
                ));
            }
            '}' => Token::Close,
            ',' if depth > 0 => Token::Or,
            '\\' => itself(chars.next().ok_or_else(|| {
                Error::invalid(
                    "the glob ends in a \\ that escapes nothing; write \\\\ for a literal \
                     backslash",
                )
            })?),
            c => Token::Literal(c),
        };
        match token {
            Token::Open => depth += 1,
            Token::Close => depth -= 1,
            _ => {}
        }
        tokens.push((token, &rest[..rest.len() - chars.as_str().len()]));
    }
    if depth > 0 {
        return Err(Error::invalid(
            "a { in the glob is never closed; add }, or write \\{ for a literal brace",
        ));
    }
    Ok(tokens)
}

/// Parses a character class, from after its `[` to its `]`.
fn class(chars: &mut Chars<'_>) -> Result<Token> {
    let unclosed = || {
        Error::invalid("a [ in the glob is never closed; add ], or write \\[ for a literal bracket")
    };
    let negated = chars.as_str().starts_with(['!', '^']);
    if negated {
        chars.next();
    }
    let mut ranges = Vec::new();
    loop {
        let low = match chars.next().ok_or_else(unclosed)? {
            ']' if !ranges.is_empty() => return Ok(Token::Class { negated, ranges }),
            '\\' => chars.next().ok_or_else(unclosed)?,
            c => c,
        };
        let mut high = low;
        let mut ahead = chars.clone();
        if ahead.next() == Some('-') && ahead.next().is_some_and(|c| c != ']') {
            chars.next();
            high = match chars.next().ok_or_else(unclosed)? {
                '\\' => chars.next().ok_or_else(unclosed)?,
                c => c,
            };
        }
        if low > high {
            return Err(Error::invalid(
                "a range in the glob runs backwards; put the lower end first",
            )
            .with("range", format!("{low}-{high}")));
        }
        ranges.push((low, high));
    }
}

/// Returns a regular expression that matches a whole relative path.
pub(super) fn regex_text(tokens: &[Token]) -> String {
    let mut text = String::from("(?s)^");
    let mut rest = tokens;
    let mut before = None;
    while let Some(token) = rest.first() {
        let taken = match rest {
            [Token::Star, Token::Star, after @ ..] if starts_component(before) => {
                push_any_depth(&mut text, after)
            }
            _ => push_token(&mut text, token),
        };
        before = rest.get(taken - 1);
        rest = &rest[taken..];
    }
    text.push('$');
    text
}

/// Translates `**` at the start of a component, and returns the number of tokens consumed.
fn push_any_depth(text: &mut String, after: &[Token]) -> usize {
    match after.first() {
        Some(Token::Slash) => {
            text.push_str("(?:[^/]+/)*");
            3
        }
        None | Some(Token::Or | Token::Close) => {
            text.push_str(".+");
            2
        }
        Some(_) => {
            text.push_str("[^/]*");
            2
        }
    }
}

fn push_token(text: &mut String, token: &Token) -> usize {
    match token {
        Token::Literal(c) => push_escaped(text, *c),
        Token::One => text.push_str("[^/]"),
        Token::Star => text.push_str("[^/]*"),
        Token::Class { negated, ranges } => push_class(text, *negated, ranges),
        Token::Open => text.push_str("(?:"),
        Token::Or => text.push('|'),
        Token::Close => text.push(')'),
        Token::Slash => text.push('/'),
    }
    1
}

fn push_class(text: &mut String, negated: bool, ranges: &[(char, char)]) {
    text.push_str(if negated { "[[^" } else { "[[" });
    for (low, high) in ranges {
        push_escaped(text, *low);
        text.push('-');
        push_escaped(text, *high);
    }
    text.push_str("]&&[^/]]");
}

fn push_escaped(text: &mut String, c: char) {
    text.push_str(&regex::escape(c.encode_utf8(&mut [0; 4])));
}

fn starts_component(before: Option<&Token>) -> bool {
    matches!(before, None | Some(Token::Slash | Token::Open | Token::Or))
}
