//! Subjects, objects and their relationships. Programs use these types through `nexus_services::sharing`.

use nexus_kernel::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// A subject or an object. In JSON it is an object, or a list of its fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entity {
    /// `file`, `user`, `agent`, `group`, or one of the zone's own types.
    #[serde(rename = "type")]
    pub kind: String,
    /// Of a file, its path. `*` is everyone.
    #[serde(default)]
    pub id: String,
    /// Those are meant who have this relation to it; of a group its members, unless given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relation: Option<String>,
}

impl Entity {
    /// The one of this type and id.
    #[must_use]
    pub fn new(kind: &str, id: &str) -> Self {
        Self {
            kind: kind.to_owned(),
            id: id.to_owned(),
            relation: None,
        }
    }
}

/// A relationship between entities.
#[derive(Clone, Debug)]
pub struct Relationship {
    /// Names it also after its file was renamed.
    pub id: String,
    /// Who.
    pub subject: Entity,
    /// As what.
    pub relation: String,
    /// To what.
    pub object: Entity,
    /// When it ends.
    pub expires: Option<Timestamp>,
}

/// A type of things, with its relations and permissions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Namespace {
    /// What the type is called.
    pub object_type: String,
    /// `relations` and `permissions`, by name. Each is `{}` if it is written; else a list of which one is
    /// enough, or such a list as `union` or `intersection`.
    pub config: Map<String, Value>,
}
