//! Makes an undefined name in a template an error in slices and filters, as it is elsewhere.
//!
//! The semi-strict mode of minijinja lets `if` test an undefined name. However, it also turns a
//! slice of that name into `[]`, and filters such as `tojson`, `urlencode` and `bool` turn it into
//! `null`, an empty string or `false`. minijinja has no extension point for either case, so a check
//! is inserted before each slice and each filter when a template is rendered.

use minijinja::machinery::{Token, tokenize};
use minijinja::syntax::SyntaxConfig;
use minijinja::{Environment, Error, ErrorKind, State, Value};

use super::dialect::OPERATORS;

/// The filters whose purpose is to handle an undefined name.
pub(super) const DEFAULTS: [&str; 2] = ["default", "d"];

/// Registers the function and the filter that [`checked`] inserts.
pub(super) fn with_checks(mut jinja: Environment<'static>) -> Environment<'static> {
    jinja.add_function("_sliced", |value: Value| match value {
        _ if value.is_undefined() => Err(Error::from(ErrorKind::UndefinedError)),
        _ if value.is_none() => Err(Error::new(
            ErrorKind::InvalidOperation,
            "null cannot be sliced",
        )),
        value => Ok(value),
    });
    // `string` rejects an undefined name, but accepts the empty result of an `if` without `else`.
    jinja.add_filter(
        "_filtered",
        |state: &State<'_, '_>, value: Value| match value.is_undefined() {
            true => minijinja::filters::string(state, &value),
            false => Ok(value),
        },
    );
    jinja
}

/// Returns the template with the checks inserted.
pub(super) fn checked(template: &str) -> String {
    let tokens: Vec<_> = tokenize(template, false, SyntaxConfig::default())
        .map_while(Result::ok)
        .collect();
    // `start` is the offset of the current operand. For each open bracket, `open` holds the offset
    // of its operand and, if the bracket may still turn out to be a slice, its own offset.
    let (mut start, mut open) = (0, Vec::<(usize, Option<usize>)>::new());
    let (mut inserted, mut follows_a_value, mut follows_a_dot) = (Vec::new(), false, false);
    for (at, (token, span)) in tokens.iter().enumerate() {
        let offset = span.start_offset as usize;
        match token {
            Token::BracketOpen | Token::ParenOpen => {
                let indexes = follows_a_value && matches!(token, Token::BracketOpen);
                let operand = if follows_a_value { start } else { offset };
                open.push((operand, indexes.then_some(offset)));
            }
            Token::BracketClose | Token::ParenClose => start = open.pop().unwrap_or_default().0,
            Token::Colon => {
                if let Some((operand, bracket)) = open.last_mut()
                    && let Some(bracket) = bracket.take()
                {
                    inserted.extend([(*operand, " _sliced("), (bracket, ")")]);
                }
            }
            Token::Pipe => match tokens.get(at + 1) {
                Some((Token::Ident(name), _)) if DEFAULTS.contains(name) => {}
                _ => inserted.push((offset, "|_filtered")),
            },
            Token::Dot => {}
            _ if follows_a_dot => {}
            _ => start = offset,
        }
        follows_a_value = match token {
            Token::Ident(word) => follows_a_dot || !OPERATORS.contains(word),
            Token::BracketClose | Token::ParenClose | Token::Str(_) | Token::String(_) => true,
            _ => follows_a_dot,
        };
        follows_a_dot = matches!(token, Token::Dot);
    }
    inserted.sort_by_key(|(offset, _)| *offset);
    let (mut text, mut copied) = (String::new(), 0);
    for (offset, check) in inserted {
        text.extend([&template[copied..offset], check]);
        copied = offset;
    }
    text + &template[copied..]
}
