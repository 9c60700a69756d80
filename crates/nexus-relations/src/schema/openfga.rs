//! The parser for OpenFGA's modelling language, schema versions 1.1 and 1.2.

use nexus_kernel::Result;

use super::lexer::{Language, Lexer, Token};
use super::written::{
    Allowed, Caveat, Definition, Expression, Member, SchemaAst, SubjectForm, Word,
};
use super::zed::NESTING_MAX;

/// Returns whether a schema is in OpenFGA's language, that is, whether its first word after any
/// comments is `model` or `module`.
pub(super) fn is_language_of(source: &str) -> bool {
    let mut lines = source.lines().map(str::trim);
    let first = lines.find(|line| !line.is_empty() && !line.starts_with('#'));
    first
        .and_then(|line| line.split_whitespace().next())
        .is_some_and(|word| matches!(word, "model" | "module"))
}

pub(super) fn parse(source: &str) -> Result<SchemaAst> {
    let mut parser = Parser {
        lexer: Lexer::new(source, Language::OpenFga),
    };
    parser.model()
}

struct Parser<'a> {
    lexer: Lexer<'a>,
}

impl Parser<'_> {
    fn model(&mut self) -> Result<SchemaAst> {
        if self.lexer.take("module")? {
            let message = "OpenFGA modules are not supported; write the model as one text";
            return Err(self.lexer.error(message));
        }
        self.lexer.expect("model")?;
        self.lexer.expect("schema")?;
        let version = [
            self.lexer.take("1")?,
            self.lexer.take(".")?,
            self.lexer.take("1")? || self.lexer.take("2")?,
        ];
        if version != [true; 3] {
            return Err(self
                .lexer
                .error("unsupported schema version; use `schema 1.1` or `schema 1.2`"));
        }
        let mut written = SchemaAst::default();
        while let Some(word) = self.lexer.next_word()? {
            match word.text.as_str() {
                "type" => written.definitions.push(self.definition()?),
                "condition" => written.caveats.push(self.condition()?),
                found => {
                    let message = format!("expected `type` or `condition`, found `{found}`");
                    return Err(self.lexer.error_at(word.at, message));
                }
            }
        }
        Ok(written)
    }

    fn definition(&mut self) -> Result<Definition> {
        let name = self.lexer.path("the name of the type")?;
        let mut members = Vec::new();
        if self.lexer.take("relations")? {
            while self.lexer.take("define")? {
                members.push(self.member()?);
            }
        }
        Ok(Definition { name, members })
    }

    fn member(&mut self) -> Result<Member> {
        let name = self.lexer.name("the name of the relation")?;
        self.lexer.expect(":")?;
        let mut allowed = Vec::new();
        let value = self.value(&mut allowed, 0)?;
        Ok(Member {
            name,
            allowed,
            value,
        })
    }

    /// Parses operands joined by one kind of operator. The language has no precedence, only
    /// parentheses.
    fn value(&mut self, allowed: &mut Vec<Allowed>, depth: usize) -> Result<Expression> {
        let first = self.operand(allowed, depth)?;
        let Some(Token {
            text: operator @ ("or" | "and" | "but"),
            ..
        }) = self.lexer.peek()?
        else {
            return Ok(first);
        };
        if self.lexer.take("but")? {
            self.lexer.expect("not")?;
            let value =
                Expression::Exclusion(Box::new(first), Box::new(self.operand(allowed, depth)?));
            return self.end(value);
        }
        let mut parts = vec![first];
        while self.lexer.take(operator)? {
            parts.push(self.operand(allowed, depth)?);
        }
        self.end(if operator == "or" {
            Expression::Union(parts)
        } else {
            Expression::Intersection(parts)
        })
    }

    fn end(&self, value: Expression) -> Result<Expression> {
        match self.lexer.peek()? {
            Some(Token {
                text: "or" | "and" | "but",
                ..
            }) => Err(self.lexer.error(
                "different operators cannot be mixed without parentheses; add parentheses \
                     to set their order",
            )),
            _ => Ok(value),
        }
    }

    fn operand(&mut self, allowed: &mut Vec<Allowed>, depth: usize) -> Result<Expression> {
        if self.lexer.take("(")? {
            if depth == NESTING_MAX {
                return Err(self.lexer.error(
                    "parentheses are nested more than 64 deep; move subexpressions into \
                     their own relations",
                ));
            }
            let inner = self.value(allowed, depth + 1)?;
            self.lexer.expect(")")?;
            return Ok(inner);
        }
        if self.lexer.take("[")? {
            if !allowed.is_empty() {
                return Err(self.lexer.error(
                    "a relation may have only one list of subject types; put them all in \
                     one pair of brackets",
                ));
            }
            allowed.push(self.allowed()?);
            while self.lexer.take(",")? {
                allowed.push(self.allowed()?);
            }
            self.lexer.expect("]")?;
            return Ok(Expression::Direct);
        }
        let name = self.lexer.name("a relation or the types of the subjects")?;
        if !self.lexer.take("from")? {
            return Ok(Expression::Named(name));
        }
        let over = self.lexer.name("the relation to follow")?;
        Ok(Expression::Arrow {
            over,
            target: name,
            all: false,
        })
    }

    fn allowed(&mut self) -> Result<Allowed> {
        let kind = self.lexer.path("the type of the subjects")?;
        let who = if self.lexer.take(":")? {
            self.lexer.expect("*")?;
            SubjectForm::Everyone
        } else if self.lexer.take("#")? {
            SubjectForm::HoldersOf(self.lexer.name("a relation of that type")?)
        } else {
            SubjectForm::One
        };
        let caveat: Option<Word> = if self.lexer.take("with")? {
            Some(self.lexer.name("a condition")?)
        } else {
            None
        };
        Ok(Allowed {
            kind,
            who,
            caveat,
            expires: false,
        })
    }

    fn condition(&mut self) -> Result<Caveat> {
        let name = self.lexer.name("the name of the condition")?;
        self.lexer.caveat(name)
    }
}
