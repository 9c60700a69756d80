//! Requests for relationship-based access control, with which an application defines and checks
//! permissions on its own objects.

use nexus_kernel::Revision;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::history::CurrentRevision;
use crate::json::Number;
use crate::operation::operations;
use crate::sharing::Verdict;

operations! { "relations":
    GetRelationSchema => RelationSchema:
        "get_relation_schema", Get "/api/v2/relations/schema", "Relations/GetSchema", for_admins [Zone; Stays];
    SetRelationSchema => CurrentRevision:
        "set_relation_schema", Put "/api/v2/relations/schema", "Relations/SetSchema", for_admins [Zone; Stays];
    WriteRelations => CurrentRevision:
        "write_relations", Post "/api/v2/relations", "Relations/Write", for_admins [Zone; Stays];
    ReadRelations => RelationPage:
        "read_relations", Get "/api/v2/relations", "Relations/Read", for_admins [Zone; Stays];
    CheckRelations => Vec<Verdict>:
        "check_relations", Post "/api/v2/relations/check", "Relations/Check", for_admins [Zone; Stays];
    LookUpRelations => RelationPage:
        "look_up_relations", Get "/api/v2/relations/lookup", "Relations/LookUp", for_admins [Zone; Stays];
    ExpandRelation => RelationExpansion:
        "expand_relation", Get "/api/v2/relations/expand", "Relations/Expand", for_admins [Zone; Stays];
    WatchRelations => RelationChanges:
        "watch_relations", Get "/api/v2/relations/changes", "Relations/Watch", for_admins [Zone; Stays];
}

/// Show the schema that defines the object types for relationships.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetRelationSchema {}

/// The schema that defines the object types for relationships.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RelationSchema {
    /// The built-in definitions of users, agents, groups and files.
    pub built_in: String,
    /// The zone's own definitions, exactly as they were submitted.
    pub definitions: String,
}

/// Replace the zone's own type definitions. The request fails if an existing relationship does not
/// fit the new schema.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SetRelationSchema {
    /// The definitions, in SpiceDB's schema language or as an OpenFGA model.
    pub definitions: String,
}

/// Write and delete relationships, such as `report:plan#reader@user:ann`, in one commit.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct WriteRelations {
    /// The relationships to write.
    #[serde(default)]
    pub write: Vec<String>,
    /// The relationships to delete.
    #[serde(default)]
    pub delete: Vec<String>,
}

/// List the stored relationships, without evaluating permissions.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ReadRelations {
    /// Only list relationships whose object is this `type` or `type:id`.
    pub object: Option<String>,
    /// Only list relationships whose subject is this `type` or `type:id`.
    pub subject: Option<String>,
    /// The maximum number of results to return. Defaults to 1,000.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
}

/// Check whether subjects have permissions, and return the reasons for each result.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CheckRelations {
    /// Up to 100 checks, such as `report:plan#read@user:ann`.
    pub questions: Vec<String>,
    /// The context in which caveats are evaluated, as the text of a JSON object.
    pub facts: Option<String>,
}

/// List the objects on which a subject has a permission, or the subjects that have a permission on
/// an object.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct LookUpRelations {
    /// The query, with only a type on the side to look up: `report#read@user:ann` or
    /// `report:plan#read@user`.
    pub question: String,
    /// The context in which caveats are evaluated, as the text of a JSON object.
    pub facts: Option<String>,
    /// The maximum number of results to return. Defaults to 1,000.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
}

/// A page of relationships, objects or subjects.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RelationPage {
    /// The results, in order. `user:*` means all users except those listed in `conditional` or
    /// `except` on any page.
    pub items: Vec<String>,
    /// The results that depend on caveat context that the request did not provide.
    pub conditional: Vec<String>,
    /// The subjects that are excluded from a `*` wildcard.
    pub except: Vec<String>,
    /// The `cursor` for the next page. Absent on the last page.
    pub next: Option<String>,
}

/// Expand a permission on an object by one level, to show how it is composed.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ExpandRelation {
    /// The object and permission, such as `report:plan#read`.
    pub question: String,
}

/// The composition of a permission on an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RelationExpansion {
    /// An expression of subjects joined by `+`, `&` and `-`. Subjects that contain `#` can be
    /// expanded further.
    pub expression: String,
}

/// List the changes to relationships, roles and groups after a revision. The request waits up to 30
/// seconds for a change.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct WatchRelations {
    /// The `revision` of the previous response. If it is omitted, the response contains only the
    /// latest revision.
    #[serde_as(as = "Option<Number>")]
    pub after: Option<Revision>,
}

/// A sequence of changes to relationships.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RelationChanges {
    /// The changes, in order. A commit is never split across responses.
    pub changes: Vec<RelationChange>,
    /// The revision to pass as `after` in the next request.
    #[serde_as(as = "Number")]
    pub revision: Revision,
}

/// A relationship that was written or deleted.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RelationChange {
    /// The revision of the commit.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// The principal that made the change.
    pub actor: String,
    /// The relationship, without its caveat or expiry, or `schema` if the definitions changed.
    pub relationship: String,
    /// Whether the relationship was deleted rather than written.
    pub deleted: bool,
}
