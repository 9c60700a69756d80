//! Extracts the variables, filters and tests that a workflow's template or condition refers to.

use cel::common::ast::{EntryExpr, Expr};
use minijinja::machinery::{Token, tokenize};
use minijinja::syntax::SyntaxConfig;

use super::dialect::OPERATORS;
use super::strict::DEFAULTS;

/// Jinja keywords and built-ins that are neither operators nor variables of the scope.
const WORDS: [&str; 13] = [
    "endif", "for", "endfor", "is", "loop", "range", "debug", "true", "True", "false", "False",
    "none", "None",
];
/// A tag that contains one of these words may only be testing whether a name is defined.
const ASKING: [&str; 6] = ["if", "elif", "and", "or", "not", "is"];
/// Types and namespaces of CEL.
const OF_CEL: [&str; 12] = [
    "bool",
    "bytes",
    "double",
    "google",
    "int",
    "list",
    "map",
    "null_type",
    "optional",
    "string",
    "type",
    "uint",
];

/// A name with its fields, like `steps.parse.text`.
pub(super) struct Reference {
    pub path: Vec<String>,
    /// Whether its last field may be missing without an error.
    pub is_optional: bool,
}

#[derive(Default)]
pub(super) struct References {
    pub names: Vec<Reference>,
    pub filters: Vec<String>,
    pub tests: Vec<String>,
}

impl References {
    pub(super) fn of_template(template: &str) -> Self {
        let tokens = tokenize(template, false, SyntaxConfig::default());
        let tokens: Vec<_> = tokens.map_while(|it| Some(it.ok()?.0)).collect();
        let (mut found, mut of_loops) = (Self::default(), Vec::new());
        for tag in tokens.split(|token| matches!(token, Token::VariableEnd | Token::BlockEnd)) {
            let words = || tag.iter().filter_map(word);
            if words().next() == Some("for") {
                of_loops.extend(words().take_while(|word| *word != "in"));
            }
            let is_optional = words().any(|it| ASKING.contains(&it) || DEFAULTS.contains(&it));
            for (at, name) in (0..).zip(tag).filter_map(|(at, it)| Some((at, word(it)?))) {
                match (&tag[..at], &tag[at + 1..]) {
                    ([.., Token::Dot], _) | (_, [Token::Assign, ..]) => {}
                    ([.., Token::Pipe], _) => found.filters.push(name.into()),
                    _ if OPERATORS.contains(&name) => {}
                    (
                        [.., Token::Ident("is")] | [.., Token::Ident("is"), Token::Ident("not")],
                        _,
                    ) => {
                        found.tests.push(name.into());
                    }
                    _ if WORDS.contains(&name) || of_loops.contains(&name) => {}
                    (_, after) => found.names.push(Reference {
                        path: path_of(name, after),
                        is_optional,
                    }),
                }
            }
        }
        found
    }

    pub(super) fn of_condition(condition: &Expr) -> Self {
        let (mut found, mut open) = (Self::default(), vec![condition]);
        while let Some(mut expression) = open.pop() {
            let is_optional = matches!(expression, Expr::Select(select) if select.test);
            let mut path = Vec::new();
            while let Expr::Select(select) = expression {
                path.insert(0, select.field.clone());
                expression = &select.operand.expr;
            }
            match expression {
                Expr::Ident(name) if !OF_CEL.contains(&name.as_str()) => {
                    path.insert(0, name.clone());
                    found.names.push(Reference { path, is_optional });
                }
                Expr::Call(call) => {
                    let parts = call.target.as_deref().into_iter().chain(&call.args);
                    open.extend(parts.map(|part| &part.expr));
                }
                Expr::List(list) => open.extend(list.elements.iter().map(|item| &item.expr)),
                Expr::Map(map) => {
                    for entry in &map.entries {
                        if let EntryExpr::MapEntry(entry) = &entry.expr {
                            open.extend([&entry.key.expr, &entry.value.expr]);
                        }
                    }
                }
                _ => {}
            }
        }
        found
    }
}

fn word<'t>(token: &Token<'t>) -> Option<&'t str> {
    match token {
        Token::Ident(word) => Some(word),
        _ => None,
    }
}

/// A name, and the fields that the tokens after it select.
fn path_of(name: &str, mut after: &[Token<'_>]) -> Vec<String> {
    let mut path = vec![name.to_owned()];
    while let [Token::Dot, Token::Ident(field), rest @ ..]
    | [
        Token::BracketOpen,
        Token::Str(field),
        Token::BracketClose,
        rest @ ..,
    ] = after
    {
        path.push((*field).to_owned());
        after = rest;
    }
    path
}
