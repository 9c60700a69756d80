//! The parser for SpiceDB's schema language.

use nexus_kernel::{Error, Result};

use super::lexer::{Language, Lexer, Token};
use super::written::{
    Allowed, Caveat, Definition, Expression, Member, SchemaAst, SubjectForm, Word,
};

/// How deep parentheses may be nested.
pub(super) const NESTING_MAX: usize = 64;

pub(super) fn parse(source: &str) -> Result<SchemaAst> {
    let mut parser = Parser {
        lexer: Lexer::new(source, Language::Zed),
        expiration: false,
        itself: false,
    };
    parser.schema()
}

struct Parser<'a> {
    lexer: Lexer<'a>,
    /// Whether the schema contains `use expiration`.
    expiration: bool,
    /// Whether the schema contains `use self`.
    itself: bool,
}

impl Parser<'_> {
    fn schema(&mut self) -> Result<SchemaAst> {
        let mut written = SchemaAst::default();
        while let Some(word) = self.lexer.next_word()? {
            match word.text.as_str() {
                "use" => self.flag()?,
                "definition" => written.definitions.push(self.definition()?),
                "caveat" => written.caveats.push(self.caveat()?),
                "partial" | "import" | "from" => {
                    let message = format!(
                        "`{}` is not supported; write all definitions in one schema text",
                        word.text
                    );
                    return Err(self.lexer.error_at(word.at, message));
                }
                found => {
                    let message =
                        format!("expected `definition`, `caveat` or `use`, found `{found}`");
                    return Err(self.lexer.error_at(word.at, message));
                }
            }
        }
        Ok(written)
    }

    fn flag(&mut self) -> Result<()> {
        let flag = self.lexer.name("the name of a feature")?;
        match flag.text.as_str() {
            "expiration" => self.expiration = true,
            "self" => self.itself = true,
            found => {
                let message = format!(
                    "`use {found}` is not supported; only `use expiration` and `use self` \
                     are"
                );
                return Err(self.lexer.error_at(flag.at, message));
            }
        }
        Ok(())
    }

    fn definition(&mut self) -> Result<Definition> {
        let name = self.lexer.path("the name of the definition")?;
        self.lexer.expect("{")?;
        let mut members = Vec::new();
        while !self.lexer.take("}")? {
            let word = self.lexer.name("`relation`, `permission` or `}`")?;
            match word.text.as_str() {
                "relation" => members.push(self.relation()?),
                "permission" => members.push(self.permission()?),
                found => {
                    let message =
                        format!("expected `relation`, `permission` or `}}`, found `{found}`");
                    return Err(self.lexer.error_at(word.at, message));
                }
            }
        }
        Ok(Definition { name, members })
    }

    fn relation(&mut self) -> Result<Member> {
        let name = self.lexer.name("the name of the relation")?;
        self.lexer.expect(":")?;
        let mut allowed = vec![self.allowed()?];
        while self.lexer.take("|")? {
            allowed.push(self.allowed()?);
        }
        let value = Expression::Direct;
        Ok(Member {
            name,
            allowed,
            value,
        })
    }

    fn allowed(&mut self) -> Result<Allowed> {
        let kind = self.lexer.path("the type of the subjects")?;
        let who = if self.lexer.take(":")? {
            self.lexer.expect("*")?;
            SubjectForm::Everyone
        } else if self.lexer.take("#")? && !self.lexer.take("...")? {
            SubjectForm::HoldersOf(self.lexer.name("a relation of that type")?)
        } else {
            SubjectForm::One
        };
        let mut allowed = Allowed {
            kind,
            who,
            caveat: None,
            expires: false,
        };
        if self.lexer.take("with")? {
            self.trait_of(&mut allowed)?;
            if self.lexer.take("and")? {
                self.trait_of(&mut allowed)?;
            }
        }
        Ok(allowed)
    }

    /// Reads `expiration` or the name of a caveat.
    fn trait_of(&mut self, allowed: &mut Allowed) -> Result<()> {
        let word = self.lexer.path("`expiration` or the name of a caveat")?;
        let is_new = if word.text == "expiration" {
            if !self.expiration {
                let message =
                    "to let relationships expire, write `use expiration` in the first line";
                return Err(self.lexer.error_at(word.at, message));
            }
            !std::mem::replace(&mut allowed.expires, true)
        } else {
            allowed.caveat.replace(word.clone()).is_none()
        };
        if is_new {
            return Ok(());
        }
        let message = "a subject may have at most one caveat and one `expiration`; combine the \
             conditions into one caveat";
        Err(self.lexer.error_at(word.at, message))
    }

    fn permission(&mut self) -> Result<Member> {
        let name = self.lexer.name("the name of the permission")?;
        self.lexer.expect("=")?;
        let value = self.exclusion(0)?;
        Ok(Member {
            name,
            allowed: Vec::new(),
            value,
        })
    }

    // As in SpiceDB, `+` binds more tightly than `&`, which binds more tightly than `-`.

    fn exclusion(&mut self, depth: usize) -> Result<Expression> {
        let from = self.intersection(depth)?;
        let mut excluded = Vec::new();
        while self.lexer.take("-")? {
            excluded.push(self.intersection(depth)?);
        }
        if excluded.is_empty() {
            return Ok(from);
        }
        // `a - b - c` becomes `a - (b + c)`, so the tree's depth does not grow with its length.
        let excluded = one_or(excluded, Expression::Union);
        Ok(Expression::Exclusion(Box::new(from), Box::new(excluded)))
    }

    fn intersection(&mut self, depth: usize) -> Result<Expression> {
        let mut parts = vec![self.union(depth)?];
        while self.lexer.take("&")? {
            parts.push(self.union(depth)?);
        }
        Ok(one_or(parts, Expression::Intersection))
    }

    fn union(&mut self, depth: usize) -> Result<Expression> {
        let mut parts = vec![self.operand(depth)?];
        while self.lexer.take("+")? {
            parts.push(self.operand(depth)?);
        }
        Ok(one_or(parts, Expression::Union))
    }

    fn operand(&mut self, depth: usize) -> Result<Expression> {
        if self.lexer.take("(")? {
            if depth == NESTING_MAX {
                let message = "parentheses are nested more than 64 deep; move subexpressions into their \
                     own permissions";
                return Err(self.lexer.error(message));
            }
            let inner = self.exclusion(depth + 1)?;
            self.lexer.expect(")")?;
            return Ok(inner);
        }
        let word = self.lexer.name("a relation, a permission or `nil`")?;
        match word.text.as_str() {
            "nil" => Ok(Expression::Nobody),
            "self" if self.itself => Ok(Expression::Itself),
            _ => self.arrow(word),
        }
    }

    fn arrow(&mut self, over: Word) -> Result<Expression> {
        if self.lexer.take("->")? {
            let target = self.lexer.name("the permission after the arrow")?;
            if matches!(
                self.lexer.peek()?,
                Some(Token {
                    text: "->" | ".",
                    ..
                })
            ) {
                let message = "arrows cannot be chained; define the rest as a permission on the \
                     target type";
                return Err(self.lexer.error(message));
            }
            return Ok(Expression::Arrow {
                over,
                target,
                all: false,
            });
        }
        if !self.lexer.take(".")? {
            return Ok(Expression::Named(over));
        }
        let function = self.lexer.name("`any` or `all`")?;
        let all = match function.text.as_str() {
            "any" => false,
            "all" => true,
            found => return Err(self.unknown_function(function.at, found)),
        };
        self.lexer.expect("(")?;
        let target = self
            .lexer
            .name("the permission to pass to `any` or `all`")?;
        self.lexer.expect(")")?;
        Ok(Expression::Arrow { over, target, all })
    }

    fn unknown_function(&self, at: usize, found: &str) -> Error {
        let message = format!("unknown function `.{found}()`; use `.any()` or `.all()`");
        self.lexer.error_at(at, message)
    }

    fn caveat(&mut self) -> Result<Caveat> {
        let name = self.lexer.path("the name of the caveat")?;
        self.lexer.caveat(name)
    }
}

/// Returns a single part unchanged, or combines several with `all`.
pub(super) fn one_or(
    mut parts: Vec<Expression>,
    all: fn(Vec<Expression>) -> Expression,
) -> Expression {
    match parts.pop() {
        Some(only) if parts.is_empty() => only,
        Some(last) => {
            parts.push(last);
            all(parts)
        }
        None => Expression::Nobody,
    }
}
