//! Parses caveat expressions, which are written in the Common Expression Language (CEL), into a
//! syntax tree.

use std::iter::Peekable;
use std::str::CharIndices;

use super::value::Value;

/// How deep an expression may be nested.
const NESTING_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Node {
    /// The byte offset of the node in the expression.
    pub(super) at: usize,
    pub(super) what: NodeKind,
}

#[derive(Debug)]
pub(super) enum NodeKind {
    Literal(Value),
    Name(String),
    List(Vec<Node>),
    Map(Vec<(Node, Node)>),
    /// `value.name`
    Field(Box<Node>, String),
    /// `value[key]`
    Item(Box<Node>, Box<Node>),
    /// `f(a)`, or `a.f(b)`, whose first argument is `a`.
    Call {
        name: String,
        on_value: bool,
        arguments: Vec<Node>,
    },
    Not(Box<Node>),
    Minus(Box<Node>),
    Both(Box<Node>, Box<Node>),
    Either(Box<Node>, Box<Node>),
    Binary(Sign, Box<Node>, Box<Node>),
    /// `test ? then : else`
    Choice(Box<[Node; 3]>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sign {
    Equal,
    Unequal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    In,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

/// An error in an expression, with its byte offset.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ExpressionError {
    pub(super) at: usize,
    pub(super) message: String,
}

pub(super) fn expression_error(at: usize, message: impl Into<String>) -> ExpressionError {
    let message = message.into();
    ExpressionError { at, message }
}

#[derive(Clone, Debug, PartialEq)]
enum Token {
    Name(String),
    Literal(Literal),
    Sign(&'static str),
    End,
}

#[derive(Clone, Debug, PartialEq)]
enum Literal {
    Int(u64),
    Uint(u64),
    Double(f64),
    Text(String),
}

/// Operators and punctuation. Each comes before its prefixes, so that the longest match wins.
const SIGNS: [&str; 25] = [
    "&&", "||", "==", "!=", "<=", ">=", "<", ">", "!", "+", "-", "*", "/", "%", "(", ")", "[", "]",
    "{", "}", ",", ".", "?", ":", "=",
];

pub(super) fn parse(text: &str) -> Result<Node, ExpressionError> {
    let tokens = tokens(text)?;
    let mut parser = Parser { tokens, at: 0 };
    let node = parser.choice(0)?;
    match parser.peek() {
        Token::End => Ok(node),
        _ => Err(parser.unexpected("an operator or the end of the expression")),
    }
}

fn tokens(text: &str) -> Result<Vec<(usize, Token)>, ExpressionError> {
    let mut tokens = Vec::new();
    let mut chars = text.char_indices().peekable();
    while let Some((at, c)) = chars.peek().copied() {
        let rest = &text[at..];
        let token = if c.is_whitespace() {
            chars.next();
            continue;
        } else if rest.starts_with("//") {
            while chars.next_if(|(_, c)| *c != '\n').is_some() {}
            continue;
        } else if c.is_ascii_alphabetic() || c == '_' {
            let name = take_while(&mut chars, |c| c.is_ascii_alphanumeric() || c == '_');
            Token::Name(name)
        } else if c.is_ascii_digit() {
            Token::Literal(number(&mut chars, at)?)
        } else if c == '"' || c == '\'' {
            chars.next();
            Token::Literal(Literal::Text(string(&mut chars, at, c)?))
        } else {
            let sign = SIGNS.iter().find(|sign| rest.starts_with(**sign));
            let sign = sign.ok_or_else(|| {
                expression_error(
                    at,
                    format!("unexpected character `{c}` in a caveat; remove it"),
                )
            })?;
            chars.by_ref().take(sign.len()).for_each(|_| ());
            Token::Sign(sign)
        };
        tokens.push((at, token));
    }
    tokens.push((text.len(), Token::End));
    Ok(tokens)
}

fn take_while(chars: &mut Peekable<CharIndices<'_>>, is_part: impl Fn(char) -> bool) -> String {
    std::iter::from_fn(|| chars.next_if(|(_, c)| is_part(*c)))
        .map(|(_, c)| c)
        .collect()
}

fn number(chars: &mut Peekable<CharIndices<'_>>, at: usize) -> Result<Literal, ExpressionError> {
    let mut digits = take_while(chars, |c| c.is_ascii_digit());
    let mut is_whole = true;
    if chars.next_if(|(_, c)| *c == '.').is_some() {
        is_whole = false;
        digits = digits + "." + &take_while(chars, |c| c.is_ascii_digit());
    }
    if chars.next_if(|(_, c)| matches!(c, 'e' | 'E')).is_some() {
        is_whole = false;
        digits += "e";
        digits.extend(
            chars
                .next_if(|(_, c)| matches!(c, '+' | '-'))
                .map(|(_, c)| c),
        );
        digits += &take_while(chars, |c| c.is_ascii_digit());
    }
    let unsigned = is_whole && chars.next_if(|(_, c)| matches!(c, 'u' | 'U')).is_some();
    let wrong = |_| expression_error(at, "invalid number; expected, for example, 42, 42u or 4.2");
    if is_whole {
        let value = digits
            .parse()
            .map_err(|error: std::num::ParseIntError| wrong(error.to_string()))?;
        return Ok(if unsigned {
            Literal::Uint(value)
        } else {
            Literal::Int(value)
        });
    }
    let value = digits
        .parse()
        .map_err(|error: std::num::ParseFloatError| wrong(error.to_string()))?;
    Ok(Literal::Double(value))
}

fn string(
    chars: &mut Peekable<CharIndices<'_>>,
    start: usize,
    quote: char,
) -> Result<String, ExpressionError> {
    let mut text = String::new();
    while let Some((at, c)) = chars.next() {
        if c == quote {
            return Ok(text);
        }
        if c != '\\' {
            text.push(c);
            continue;
        }
        text.push(match chars.next() {
            Some((_, 'n')) => '\n',
            Some((_, 't')) => '\t',
            Some((_, 'r')) => '\r',
            Some((_, c @ ('\\' | '"' | '\'' | '`'))) => c,
            _ => {
                return Err(expression_error(
                    at,
                    "unknown escape sequence; use \\n, \\t, \\r, \\\\, \\\" or \\'",
                ));
            }
        });
    }
    Err(expression_error(
        start,
        "unterminated string; add the closing quote",
    ))
}

struct Parser {
    tokens: Vec<(usize, Token)>,
    at: usize,
}

/// Binary operators, lowest precedence first.
const LEVELS: [&[(&str, Sign)]; 3] = [
    &[
        ("==", Sign::Equal),
        ("!=", Sign::Unequal),
        ("<=", Sign::LessOrEqual),
        (">=", Sign::GreaterOrEqual),
        ("<", Sign::Less),
        (">", Sign::Greater),
    ],
    &[("+", Sign::Add), ("-", Sign::Subtract)],
    &[
        ("*", Sign::Multiply),
        ("/", Sign::Divide),
        ("%", Sign::Remainder),
    ],
];

impl Parser {
    fn peek(&self) -> &Token {
        &self.tokens[self.at].1
    }

    fn place(&self) -> usize {
        self.tokens[self.at].0
    }

    fn take(&mut self, sign: &str) -> bool {
        let is_next = matches!(self.peek(), Token::Sign(next) if *next == sign);
        self.at += usize::from(is_next);
        is_next
    }

    fn expect(&mut self, sign: &str) -> Result<(), ExpressionError> {
        if self.take(sign) {
            Ok(())
        } else {
            Err(self.unexpected(&format!("`{sign}`")))
        }
    }

    fn unexpected(&self, expected: &str) -> ExpressionError {
        let found = match self.peek() {
            Token::Name(name) => format!("`{name}`"),
            Token::Literal(_) => "a value".to_owned(),
            Token::Sign(sign) => format!("`{sign}`"),
            Token::End => "the end of the expression".to_owned(),
        };
        expression_error(self.place(), format!("expected {expected}, found {found}"))
    }

    fn choice(&mut self, depth: usize) -> Result<Node, ExpressionError> {
        let at = self.place();
        if depth == NESTING_MAX {
            return Err(expression_error(
                at,
                "the expression is nested more than 64 deep; simplify it",
            ));
        }
        let test = self.either(depth)?;
        if !self.take("?") {
            return Ok(test);
        }
        let then = self.choice(depth + 1)?;
        self.expect(":")?;
        let what = NodeKind::Choice(Box::new([test, then, self.choice(depth + 1)?]));
        Ok(Node { at, what })
    }

    fn either(&mut self, depth: usize) -> Result<Node, ExpressionError> {
        let mut left = self.both(depth)?;
        while self.take("||") {
            let at = left.at;
            left = Node {
                at,
                what: NodeKind::Either(Box::new(left), Box::new(self.both(depth)?)),
            };
        }
        Ok(left)
    }

    fn both(&mut self, depth: usize) -> Result<Node, ExpressionError> {
        let mut left = self.binary(depth, 0)?;
        while self.take("&&") {
            let at = left.at;
            left = Node {
                at,
                what: NodeKind::Both(Box::new(left), Box::new(self.binary(depth, 0)?)),
            };
        }
        Ok(left)
    }

    fn binary(&mut self, depth: usize, level: usize) -> Result<Node, ExpressionError> {
        let Some(signs) = LEVELS.get(level) else {
            return self.unary(depth);
        };
        let mut left = self.binary(depth, level + 1)?;
        loop {
            let at = self.place();
            let sign = match self.peek() {
                Token::Name(name) if name == "in" && level == 0 => Some(Sign::In),
                Token::Sign(next) => signs
                    .iter()
                    .find(|(text, _)| text == next)
                    .map(|(_, sign)| *sign),
                _ => None,
            };
            let Some(sign) = sign else {
                return Ok(left);
            };
            self.at += 1;
            let right = self.binary(depth, level + 1)?;
            left = Node {
                at,
                what: NodeKind::Binary(sign, Box::new(left), Box::new(right)),
            };
        }
    }

    fn unary(&mut self, depth: usize) -> Result<Node, ExpressionError> {
        let at = self.place();
        let what: fn(Box<Node>) -> NodeKind = match () {
            () if self.take("!") => NodeKind::Not,
            () if self.take("-") => NodeKind::Minus,
            () => return self.member(depth),
        };
        if depth == NESTING_MAX {
            return Err(expression_error(
                at,
                "the expression is nested more than 64 deep; simplify it",
            ));
        }
        let what = what(Box::new(self.unary(depth + 1)?));
        Ok(Node { at, what })
    }

    fn member(&mut self, depth: usize) -> Result<Node, ExpressionError> {
        let mut value = self.primary(depth)?;
        loop {
            let at = self.place();
            let what = if self.take(".") {
                let name = self.name("the name of a field or function")?;
                if self.take("(") {
                    let mut arguments = vec![value];
                    arguments.extend(self.list(depth, ")")?);
                    NodeKind::Call {
                        name,
                        on_value: true,
                        arguments,
                    }
                } else {
                    NodeKind::Field(Box::new(value), name)
                }
            } else if self.take("[") {
                let key = self.choice(depth + 1)?;
                self.expect("]")?;
                NodeKind::Item(Box::new(value), Box::new(key))
            } else {
                return Ok(value);
            };
            value = Node { at, what };
        }
    }

    fn name(&mut self, what: &str) -> Result<String, ExpressionError> {
        let Token::Name(name) = self.peek().clone() else {
            return Err(self.unexpected(what));
        };
        self.at += 1;
        Ok(name)
    }

    fn list(&mut self, depth: usize, end: &str) -> Result<Vec<Node>, ExpressionError> {
        let mut items = Vec::new();
        while !self.take(end) {
            if !items.is_empty() {
                self.expect(",")?;
            }
            items.push(self.choice(depth + 1)?);
        }
        Ok(items)
    }

    fn primary(&mut self, depth: usize) -> Result<Node, ExpressionError> {
        let at = self.place();
        if self.take("(") {
            let inner = self.choice(depth + 1)?;
            self.expect(")")?;
            return Ok(inner);
        }
        let what = if self.take("[") {
            NodeKind::List(self.list(depth, "]")?)
        } else if self.take("{") {
            NodeKind::Map(self.map(depth)?)
        } else if let Token::Literal(literal) = self.peek().clone() {
            self.at += 1;
            NodeKind::Literal(self.literal(literal, at)?)
        } else {
            let name = self.name("a value")?;
            match name.as_str() {
                "true" | "false" => NodeKind::Literal(Value::Bool(name == "true")),
                "null" => NodeKind::Literal(Value::Null),
                _ if self.take("(") => {
                    let arguments = self.list(depth, ")")?;
                    NodeKind::Call {
                        name,
                        on_value: false,
                        arguments,
                    }
                }
                _ => NodeKind::Name(name),
            }
        };
        Ok(Node { at, what })
    }

    fn map(&mut self, depth: usize) -> Result<Vec<(Node, Node)>, ExpressionError> {
        let mut items = Vec::new();
        while !self.take("}") {
            if !items.is_empty() {
                self.expect(",")?;
            }
            let key = self.choice(depth + 1)?;
            self.expect(":")?;
            items.push((key, self.choice(depth + 1)?));
        }
        Ok(items)
    }

    fn literal(&self, literal: Literal, at: usize) -> Result<Value, ExpressionError> {
        Ok(match literal {
            Literal::Int(value) => {
                let too_big = |_| {
                    expression_error(
                        at,
                        "an int cannot exceed 9223372036854775807; append `u` for a uint",
                    )
                };
                Value::Int(i64::try_from(value).map_err(too_big)?)
            }
            Literal::Uint(value) => Value::Uint(value),
            Literal::Double(value) => Value::Double(value),
            Literal::Text(text) => Value::String(text.into()),
        })
    }
}
