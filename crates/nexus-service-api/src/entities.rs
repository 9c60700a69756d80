//! The subjects, objects and relationships of relationship-based access control. Programs use these
//! types through `nexus_services::sharing`.

use nexus_kernel::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// A subject or an object. In JSON it is an object, or a list of its fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entity {
    /// `file`, `user`, `agent`, `group`, or one of the zone's own types.
    #[serde(rename = "type")]
    pub kind: String,
    /// The id of the entity. For a file it is the path, and `*` means everyone.
    #[serde(default)]
    pub id: String,
    /// If set, the entity stands for all subjects that have this relation to it. For a group, the
    /// default is its members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relation: Option<String>,
}

impl Entity {
    /// Creates an entity with this type and id.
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
    /// The id of the relationship, which stays the same when its file is renamed.
    pub id: String,
    /// The entity that has the relation.
    pub subject: Entity,
    /// The name of the relation.
    pub relation: String,
    /// The entity to which the subject is related.
    pub object: Entity,
    /// When the relationship expires.
    pub expires: Option<Timestamp>,
}

/// The definition of an object type, with its relations and permissions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Namespace {
    /// The name of the type.
    pub object_type: String,
    /// The `relations` and `permissions`, by name. Each is `{}` if it is assigned directly.
    /// Otherwise it is a list of alternatives, or such a list under `union` or `intersection`.
    pub config: Map<String, Value>,
}
