//! Defines and enforces the subset of Jinja that workflow templates may use.
//!
//! The fuel accounting of minijinja charges a list for its number of items, not for their contents.
//! Lists that contain each other many times are therefore cheap to build but take practically
//! forever to print or compare, and a deeply nested list overflows the stack. This subset cannot
//! build such lists: a name refers only to a part of the scope or to a constant.

use minijinja::machinery::{Token, tokenize};
use minijinja::syntax::SyntaxConfig;
use minijinja::value::{Kwargs, ValueKind};
use minijinja::{Environment, UndefinedBehavior, Value};

/// The fuel limit. minijinja charges one unit per instruction, and one per 64 bytes that a template
/// creates or reads.
pub(super) const FUEL: u64 = 200_000;
const TOKENS_OF_A_TAG_MAX: usize = 64;
/// Limits the parser's recursion on `elif`, which its own depth guard does not cover.
const STATEMENTS_MAX: usize = 50;
const STATEMENTS: [&str; 6] = ["if", "elif", "else", "endif", "for", "endfor"];
/// A bracket after one of these words starts a value. After any other name, it is a subscript or a
/// call.
pub(super) const OPERATORS: [&str; 7] = ["and", "elif", "else", "if", "in", "not", "or"];
/// The built-ins that are removed because they wrap values in new lists, or print them without
/// consuming fuel.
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
            .expect("the default syntax is valid"),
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
    // The built-in `tojson` consumes no fuel for indentation, so replace it with one that does not
    // indent.
    jinja.add_filter("tojson", |value: &Value| {
        minijinja::filters::tojson(value, None, Kwargs::from_iter([("", Value::UNDEFINED); 0]))
    });
    jinja
}

/// The kind of construct that an open bracket started.
#[derive(PartialEq)]
enum BracketKind {
    List,
    Parentheses,
    Arguments,
}

/// Checks that a template uses only the allowed subset. Syntax errors are left for the parser to
/// report.
pub(super) fn check(template: &str) -> Result<(), &'static str> {
    if template.contains("${{") {
        return Err(
            "write expressions as {{ name }}, without `$`; for a literal `$` before one, write {{ '$' }}",
        );
    }
    if template.matches("{%").count() > STATEMENTS_MAX {
        return Err("a template can have at most 50 statements");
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
                return Err("an expression can have at most 64 names, values and operators");
            }
            Token::Ident(word)
                if word == "recursive"
                    || matches!(before, Token::BlockStart) && !STATEMENTS.contains(&word) =>
            {
                return Err("templates support only the Jinja statements `if`, `for` and `raw`");
            }
            Token::Mul | Token::Pow => {
                return Err("templates do not support multiplication or powers");
            }
            Token::BracketClose | Token::ParenClose => drop(open.pop()),
            Token::Comma if open.last() == Some(&BracketKind::Parentheses) => {
                return Err(CONSTANTS);
            }
            Token::Comma if open.is_empty() && !matches!(before, Token::Ident(_) if count == 3) => {
                return Err(CONSTANTS);
            }
            Token::Comma | Token::Str(_) | Token::String(_) | Token::Int(_) | Token::Float(_) => {}
            Token::BraceOpen => return Err(CONSTANTS),
            _ if open.last() == Some(&BracketKind::List) => return Err(CONSTANTS),
            Token::BracketOpen | Token::ParenOpen if follows_a_value => {
                open.push(BracketKind::Arguments);
            }
            Token::BracketOpen => open.push(BracketKind::List),
            Token::ParenOpen => open.push(BracketKind::Parentheses),
            _ => {}
        }
        before = token;
    }
    Ok(())
}

const CONSTANTS: &str = "a list in a template must be in square brackets and contain only string and number \
     literals; write other lists and objects in YAML";
