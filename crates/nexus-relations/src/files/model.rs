//! The default schema for files, the ids of its names, and the constraints on its tuples that the
//! schema language cannot express.

use nexus_kernel::{Error, Result};

use crate::schema::{KindId, RuleId, Schema};
use crate::tuple::{Object, Tuple};

/// The default schema: users, agents, groups and files.
pub const FILES_SCHEMA: &str = include_str!("schema.zed");

const FILE: &str = "file";

/// A level of access to a file. Each level includes the levels before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Access {
    /// No access.
    None,
    /// The permission `view`.
    View,
    /// The permission `edit`.
    Edit,
    /// The permission `own`.
    Own,
}

impl Access {
    /// Returns the relation that grants this access.
    #[must_use]
    pub const fn relation(self) -> Option<&'static str> {
        match self {
            Self::None => None,
            Self::View => Some("viewer"),
            Self::Edit => Some("editor"),
            Self::Own => Some("owner"),
        }
    }
}

/// The user or agent whose access is checked, by id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Principal<'a> {
    /// `user:ID`
    User(&'a str),
    /// `agent:ID`
    Agent(&'a str),
}

impl<'a> Principal<'a> {
    /// Parses `user:ID` or `agent:ID`.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for anything else.
    pub fn parse(text: &'a str) -> Result<Self> {
        let user = text.strip_prefix("user:").map(Self::User);
        user.or_else(|| text.strip_prefix("agent:").map(Self::Agent))
            .ok_or_else(|| {
                let message = "only users and agents can access files; write user:ID or agent:ID";
                Error::invalid(message).with("found", text)
            })
    }
}

impl Object {
    /// Returns the object for the file or directory with this inode number.
    #[must_use]
    pub fn file(inode: u64) -> Self {
        Self::new(FILE, inode.to_string())
    }

    /// Returns the inode number, if this object is a file.
    #[must_use]
    pub fn inode(&self) -> Option<u64> {
        // Accept only one spelling of each number, or a revocation could miss its grant.
        let is_plain = self.id == "0" || !self.id.starts_with(['0', '+']);
        self.id
            .parse()
            .ok()
            .filter(|_| self.kind == FILE && is_plain)
    }
}

/// The numeric ids of the default schema's names.
#[derive(Debug)]
pub(super) struct Model {
    pub(super) user: KindId,
    pub(super) agent: KindId,
    pub(super) group: KindId,
    pub(super) file: KindId,
    pub(super) member: RuleId,
    pub(super) owner: RuleId,
    pub(super) editor: RuleId,
    pub(super) viewer: RuleId,
    pub(super) denied: RuleId,
    pub(super) stop: RuleId,
}

impl Model {
    pub(super) fn of(schema: &Schema) -> Self {
        const THERE: &str = "the default schema has it";
        let kind = |name| schema.kind(name).expect(THERE);
        let rule = |of, name| schema.rule_id(kind(of), name).expect(THERE);
        Self {
            user: kind("user"),
            agent: kind("agent"),
            group: kind("group"),
            file: kind(FILE),
            member: rule("group", "member"),
            owner: rule(FILE, "owner"),
            editor: rule(FILE, "editor"),
            viewer: rule(FILE, "viewer"),
            denied: rule(FILE, "denied"),
            stop: rule(FILE, "stop"),
        }
    }

    /// Returns the relations between a file and a principal, strongest first.
    pub(super) fn roles(&self) -> [RuleId; 4] {
        [self.denied, self.owner, self.editor, self.viewer]
    }

    pub(super) fn grants(&self, relation: RuleId) -> Access {
        match relation {
            _ if relation == self.owner => Access::Own,
            _ if relation == self.editor => Access::Edit,
            _ if relation == self.viewer => Access::View,
            _ => Access::None,
        }
    }
}

pub(super) fn schema(definitions: &str) -> Result<Schema> {
    Schema::with_built_in(FILES_SCHEMA, FILE, definitions)
}

pub(super) fn check(tuple: &Tuple) -> Result<()> {
    let (object, subject) = (&tuple.object, &tuple.subject.object);
    let is_misnamed = |end: &Object| end.kind == FILE && end.inode().is_none();
    let message = match (object.kind.as_str(), tuple.relation.as_str()) {
        _ if is_misnamed(object) || is_misnamed(subject) => {
            "the id of a file must be its inode number, as in file:42"
        }
        (FILE, "parent") => {
            "a file's parent is the directory that contains it and cannot be written as a \
             relationship; move the file instead"
        }
        (FILE, "stop") if object != subject => {
            "a stop must point to the file itself, as in file:42#stop@file:42"
        }
        _ => return Ok(()),
    };
    Err(Error::invalid(message).with("relationship", tuple))
}
