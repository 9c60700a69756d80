//! Relationship tuples and their text form, such as `document:plan#viewer@group:eng#member`.

use std::fmt;
use std::str::FromStr;

use nexus_kernel::{Error, Result, Timestamp};

use crate::text;

/// The facts that a caveat is evaluated with, keyed by parameter name.
pub type Facts = serde_json::Map<String, serde_json::Value>;

/// The wildcard id, which stands for all subjects of a type, as in `user:*`.
pub const EVERYONE: &str = "*";

/// An object that can have relations, such as `document:plan`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Object {
    /// The object's type, which the schema must define.
    pub kind: String,
    /// The object's id, compared byte by byte.
    pub id: String,
}

impl Object {
    /// Creates an object from its type and id.
    #[must_use]
    pub fn new(kind: impl Into<String>, id: impl Into<String>) -> Self {
        let (kind, id) = (kind.into(), id.into());
        Self { kind, id }
    }
}

/// The subject of a relationship: one object, a wildcard (`user:*`), or a subject set, which is
/// everyone who has a relation to an object (`group:eng#member`).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Subject {
    /// The subject itself, or the object of the subject set.
    pub object: Object,
    /// The relation of the subject set, or `None` for a plain subject.
    pub relation: Option<String>,
}

impl From<Object> for Subject {
    fn from(object: Object) -> Self {
        let relation = None;
        Self { object, relation }
    }
}

/// The condition under which a tuple applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// The name of a caveat in the schema.
    pub caveat: String,
    /// The facts stored with the tuple. A check cannot override them.
    pub facts: Facts,
}

/// One relationship: this subject has this relation to this object.
///
/// Two tuples are the same relationship if their object, relation and subject are equal. Writing a
/// relationship again replaces its condition and expiry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tuple {
    /// The object of the relationship.
    pub object: Object,
    /// The name of the relation in the schema.
    pub relation: String,
    /// The subject that has the relation.
    pub subject: Subject,
    /// The condition under which the relationship applies, if any.
    pub condition: Option<Condition>,
    /// The first time at which the relationship no longer applies.
    pub expires: Option<Timestamp>,
}

impl Tuple {
    /// Creates a relationship without a condition or expiry.
    #[must_use]
    pub fn new(object: Object, relation: impl Into<String>, subject: impl Into<Subject>) -> Self {
        Self {
            object,
            relation: relation.into(),
            subject: subject.into(),
            condition: None,
            expires: None,
        }
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.id)
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.object.fmt(f)?;
        match &self.relation {
            Some(relation) => write!(f, "#{relation}"),
            None => Ok(()),
        }
    }
}

impl fmt::Display for Tuple {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}@{}", self.object, self.relation, self.subject)?;
        match &self.condition {
            Some(Condition { caveat, facts }) if facts.is_empty() => write!(f, "[{caveat}]")?,
            Some(Condition { caveat, facts }) => {
                let facts = serde_json::to_string(facts).map_err(|_| fmt::Error)?;
                write!(f, "[{caveat}:{facts}]")?;
            }
            None => {}
        }
        match self.expires {
            Some(moment) => write!(f, "[expiration:{}]", text::moment(moment)),
            None => Ok(()),
        }
    }
}

impl FromStr for Object {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let (kind, id) = text.split_once(':').ok_or_else(|| malformed(text))?;
        text::check_kind(kind)?;
        text::check_id(id)?;
        Ok(Self::new(kind, id))
    }
}

impl FromStr for Subject {
    type Err = Error;

    /// Parses `user:ann`, `user:*`, `group:eng#member`, and `user:ann#...`, which means `user:ann`.
    fn from_str(text: &str) -> Result<Self> {
        let (object, relation) = match text.split_once('#') {
            Some((object, "...")) => (object, None),
            Some((object, relation)) => (object, Some(relation)),
            None => (text, None),
        };
        if let Some(relation) = relation {
            text::check_name(relation)?;
        }
        let object: Object = object.parse()?;
        if relation.is_some() && object.id == EVERYONE {
            let message = "a wildcard subject cannot have a `#relation`; name one object, or remove the \
                 relation";
            return Err(Error::invalid(message).with("subject", text));
        }
        let relation = relation.map(str::to_owned);
        Ok(Self { object, relation })
    }
}

impl FromStr for Tuple {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let text = text.trim();
        let (object, rest) = text.split_once('#').ok_or_else(|| malformed(text))?;
        let (relation, rest) = rest.split_once('@').ok_or_else(|| malformed(text))?;
        text::check_name(relation)?;
        let (subject, traits) = rest.split_at(rest.find('[').unwrap_or(rest.len()));
        let mut tuple = Self::new(object.parse()?, relation, subject.parse::<Subject>()?);
        if tuple.object.id == EVERYONE {
            let message = "the object of a relationship cannot be `*`; wildcards are allowed only as \
                 subjects";
            return Err(Error::invalid(message).with("tuple", text));
        }
        let mut rest = traits;
        while !rest.is_empty() {
            let end = end_of_trait(rest).ok_or_else(|| malformed(text))?;
            read_trait(&mut tuple, &rest[1..end])?;
            rest = &rest[end + 1..];
        }
        Ok(tuple)
    }
}

/// Parses the text in one pair of brackets: an expiry, or a caveat with or without facts.
fn read_trait(tuple: &mut Tuple, text: &str) -> Result<()> {
    let (name, value) = match text.split_once(':') {
        Some((name, value)) => (name, Some(value)),
        None => (text, None),
    };
    if name == "expiration" {
        let value = value.ok_or_else(|| malformed(text))?;
        let first = tuple.expires.replace(text::read_moment(value)?).is_none();
        return if first { Ok(()) } else { Err(twice(text)) };
    }
    text::check_kind(name)?;
    let facts = match value {
        None => Facts::new(),
        Some(value) => serde_json::from_str(value).map_err(|error| {
            let message =
                "the facts of a caveat must be a JSON object, such as {\"day\":\"friday\"}";
            let error = Error::invalid(format!("{message}: {error}"));
            error.with("caveat", name).with("facts", value)
        })?,
    };
    let caveat = name.to_owned();
    let condition = Condition { caveat, facts };
    match tuple.condition.replace(condition) {
        None => Ok(()),
        Some(_) => Err(twice(text)),
    }
}

/// Returns the offset of the bracket that closes the first one in `text`, allowing for brackets and
/// quotes inside JSON.
fn end_of_trait(text: &str) -> Option<usize> {
    let (mut depth, mut quoted, mut escaped) = (0_usize, false, false);
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            _ if escaped => escaped = false,
            b'\\' if quoted => escaped = true,
            b'"' => quoted = !quoted,
            b'[' if !quoted => depth += 1,
            b']' if !quoted && depth == 1 => return Some(at),
            b']' if !quoted => depth -= 1,
            _ if depth == 0 => return None,
            _ => {}
        }
    }
    None
}

fn malformed(text: &str) -> Error {
    let message = "invalid relationship; expected type:id#relation@type:id, optionally followed by \
         #relation, [caveat:{..}] and [expiration:2030-01-01T00:00:00Z]";
    Error::invalid(message).with("found", text)
}

fn twice(text: &str) -> Error {
    let message = "a relationship may have at most one caveat and one expiry; combine the \
         conditions into one caveat";
    Error::invalid(message).with("found", text)
}

#[cfg(test)]
mod tests;
