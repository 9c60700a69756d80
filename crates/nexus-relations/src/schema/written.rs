//! The syntax tree of a schema, before its names are resolved. Both schema languages are parsed
//! into this form.

use nexus_kernel::Error;

/// A word of the source text, with its byte offset.
#[derive(Clone, Debug)]
pub(crate) struct Word {
    pub(crate) text: String,
    pub(crate) at: usize,
}

#[derive(Debug, Default)]
pub(crate) struct SchemaAst {
    pub(crate) definitions: Vec<Definition>,
    pub(crate) caveats: Vec<Caveat>,
}

#[derive(Debug)]
pub(crate) struct Definition {
    pub(crate) name: Word,
    pub(crate) members: Vec<Member>,
}

/// A relation or a permission. In OpenFGA, one member can be both stored and computed from others.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) name: Word,
    /// The subjects that tuples may have. Empty for a permission.
    pub(crate) allowed: Vec<Allowed>,
    pub(crate) value: Expression,
}

#[derive(Debug)]
pub(crate) struct Allowed {
    pub(crate) kind: Word,
    pub(crate) who: SubjectForm,
    pub(crate) caveat: Option<Word>,
    pub(crate) expires: bool,
}

#[derive(Debug)]
pub(crate) enum SubjectForm {
    One,
    Everyone,
    HoldersOf(Word),
}

#[derive(Debug)]
pub(crate) enum Expression {
    /// `nil`
    Nobody,
    /// `self`: the object is its own subject.
    Itself,
    /// The subjects of this relation's stored tuples.
    Direct,
    Named(Word),
    /// `over->target`. With `all`, the subjects that have the target on every object that `over`
    /// leads to.
    Arrow {
        over: Word,
        target: Word,
        all: bool,
    },
    Union(Vec<Expression>),
    Intersection(Vec<Expression>),
    Exclusion(Box<Expression>, Box<Expression>),
}

#[derive(Debug)]
pub(crate) struct Caveat {
    pub(crate) name: Word,
    /// The name and type of each parameter. A type is text such as `list<string>`.
    pub(crate) parameters: Vec<(Word, Word)>,
    pub(crate) body: Word,
}

/// Builds an error with the line and column of a byte offset in the schema's text.
pub(crate) fn error_at(source: &str, at: usize, message: impl Into<String>) -> Error {
    let before = &source.as_bytes()[..at.min(source.len())];
    let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
    let start = before.iter().rposition(|byte| *byte == b'\n');
    let column = String::from_utf8_lossy(&before[start.map_or(0, |at| at + 1)..]);
    Error::invalid(message.into())
        .with("line", line)
        .with("column", column.chars().count() + 1)
}
