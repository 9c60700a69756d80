//! The part of Jinja that templates have.
//!
//! minijinja's fuel charges a list for its items, not for what they hold. So a list that holds another many times, and is held
//! many times itself, is cheap to make and endless to print or compare, and a deep one overflows the stack. Here nothing makes
//! such a list: a name stands for a part of the scope or for a constant.

use minijinja::machinery::{Token, tokenize};
use minijinja::syntax::SyntaxConfig;
use minijinja::value::{Kwargs, ValueKind};
use minijinja::{Environment, UndefinedBehavior, Value};

/// minijinja charges one for an instruction, and one for 64 bytes that a template makes or reads.
pub(super) const FUEL: u64 = 200_000;
const TOKENS_OF_A_TAG_MAX: usize = 64;
/// The parser recurses for each `elif`, past its own guard.
const STATEMENTS_MAX: usize = 50;
const STATEMENTS: [&str; 6] = ["if", "elif", "else", "endif", "for", "endfor"];
/// After these a bracket begins a value; after any other name it takes a part of one, or calls it.
pub(super) const OPERATORS: [&str; 7] = ["and", "elif", "else", "if", "in", "not", "or"];
/// They put values into new lists, or print them without being charged.
const WRAPPING: [&str; 9] = [
    "batch",
    "chain",
    "groupby",
    "map",
    "pprint",
    "slice",
    "zip",
    "dict",
    "namespace",
];

pub(super) fn environment() -> Environment<'static> {
    let mut jinja = Environment::new();
    jinja.set_undefined_behavior(UndefinedBehavior::SemiStrict);
    jinja.set_fuel(Some(FUEL));
    jinja.set_auto_escape_callback(|_| minijinja::AutoEscape::None);
    jinja.set_syntax(
        SyntaxConfig::builder()
            .keep_trailing_newline(true)
            .build()
            .expect("it is the usual syntax"),
    );
    for name in WRAPPING {
        jinja.remove_filter(name);
        jinja.remove_global(name);
    }
    jinja.set_formatter(|out, _, value| {
        match value.kind() {
            ValueKind::Undefined | ValueKind::String | ValueKind::Number => write!(out, "{value}"),
            _ => write!(
                out,
                "{}",
                serde_json::to_string(value).map_err(|_| std::fmt::Error)?
            ),
        }
        .map_err(Into::into)
    });
    // Its indentation is not charged either.
    jinja.add_filter("tojson", |value: &Value| {
        minijinja::filters::tojson(value, None, Kwargs::from_iter([("", Value::UNDEFINED); 0]))
    });
    jinja
}

/// What is in an open bracket.
#[derive(PartialEq)]
enum Inside {
    List,
    Parentheses,
    Arguments,
}

/// What is no Jinja at all is left to the parser.
pub(super) fn check(template: &str) -> Result<(), &'static str> {
    if template.contains("${{") {
        return Err(
            "an expression is written {{ so }}, without `$`; for a dollar before one, write {{ '$' }}",
        );
    }
    if template.matches("{%").count() > STATEMENTS_MAX {
        return Err("a template has at most 50 statements");
    }
    let (mut before, mut count, mut open) = (Token::VariableEnd, 0, Vec::new());
    for (token, _) in tokenize(template, false, SyntaxConfig::default()).map_while(Result::ok) {
        let follows_a_value = match before {
            Token::Ident(word) => !OPERATORS.contains(&word),
            _ => matches!(
                before,
                Token::BracketClose | Token::ParenClose | Token::Str(_) | Token::String(_)
            ),
        };
        count += 1;
        match token {
            Token::VariableStart | Token::BlockStart | Token::TemplateData(_) => count = 0,
            _ if count > TOKENS_OF_A_TAG_MAX => {
                return Err("an expression has at most 64 names, values and signs");
            }
            Token::Ident(word)
                if word == "recursive"
                    || matches!(before, Token::BlockStart) && !STATEMENTS.contains(&word) =>
            {
                return Err("of the statements of Jinja, a template has `if`, `for` and `raw`");
            }
            Token::Mul | Token::Pow => return Err("a template does not multiply"),
            Token::BracketClose | Token::ParenClose => drop(open.pop()),
            Token::Comma if open.last() == Some(&Inside::Parentheses) => return Err(CONSTANTS),
            Token::Comma if open.is_empty() && !matches!(before, Token::Ident(_) if count == 3) => {
                return Err(CONSTANTS);
            }
            Token::Comma | Token::Str(_) | Token::String(_) | Token::Int(_) | Token::Float(_) => {}
            Token::BraceOpen => return Err(CONSTANTS),
            _ if open.last() == Some(&Inside::List) => return Err(CONSTANTS),
            Token::BracketOpen | Token::ParenOpen if follows_a_value => {
                open.push(Inside::Arguments);
            }
            Token::BracketOpen => open.push(Inside::List),
            Token::ParenOpen => open.push(Inside::Parentheses),
            _ => {}
        }
        before = token;
    }
    Ok(())
}

const CONSTANTS: &str = "a list in a template has only texts and numbers, in square brackets; write other lists and objects in YAML";
