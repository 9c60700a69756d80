//! Permissions on a program's own things, by a schema and relationships.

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
        "get_relation_schema", Get "/api/v2/relations/schema", "Relations/GetSchema", for_admins [Zone];
    SetRelationSchema => CurrentRevision:
        "set_relation_schema", Put "/api/v2/relations/schema", "Relations/SetSchema", for_admins [Zone];
    WriteRelations => CurrentRevision:
        "write_relations", Post "/api/v2/relations", "Relations/Write", for_admins [Zone];
    ReadRelations => RelationPage:
        "read_relations", Get "/api/v2/relations", "Relations/Read", for_admins [Zone];
    CheckRelations => Vec<Verdict>:
        "check_relations", Post "/api/v2/relations/check", "Relations/Check", for_admins [Zone];
    LookUpRelations => RelationPage:
        "look_up_relations", Get "/api/v2/relations/lookup", "Relations/LookUp", for_admins [Zone];
    ExpandRelation => RelationExpansion:
        "expand_relation", Get "/api/v2/relations/expand", "Relations/Expand", for_admins [Zone];
    WatchRelations => RelationChanges:
        "watch_relations", Get "/api/v2/relations/changes", "Relations/Watch", for_admins [Zone];
}

/// The types of things that relationships are between.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetRelationSchema {}

/// The types of things that relationships are between.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RelationSchema {
    /// Users, agents, groups and files.
    pub built_in: String,
    /// The zone's own, as they were given.
    pub definitions: String,
}

/// Replace the zone's own definitions of types; refused while a relationship does not fit them.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SetRelationSchema {
    /// In SpiceDB's schema language, or a model of OpenFGA.
    pub definitions: String,
}

/// Write and delete relationships, like `report:plan#reader@user:ann`, in one commit.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct WriteRelations {
    /// Those that are to be there.
    #[serde(default)]
    pub write: Vec<String>,
    /// Those that are not.
    #[serde(default)]
    pub delete: Vec<String>,
}

/// Relationships as they were written.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ReadRelations {
    /// Only to this `type` or `type:id`.
    pub object: Option<String>,
    /// Only of this `type` or `type:id`.
    pub subject: Option<String>,
    /// Most in a page; 1,000 unless given.
    pub limit: Option<usize>,
    /// `next` of the page before.
    pub cursor: Option<String>,
}

/// Whether subjects have permissions, each with its reasons.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CheckRelations {
    /// Up to 100, like `report:plan#read@user:ann`.
    pub questions: Vec<String>,
    /// What caveats go by, as the text of a JSON object.
    pub facts: Option<String>,
}

/// The objects on which a subject has a permission, or the subjects that have it on an object.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct LookUpRelations {
    /// With only a type on one side: `report#read@user:ann`, or `report:plan#read@user`.
    pub question: String,
    /// What caveats go by, as the text of a JSON object.
    pub facts: Option<String>,
    /// Most in a page; 1,000 unless given.
    pub limit: Option<usize>,
    /// `next` of the page before.
    pub cursor: Option<String>,
}

/// A page of relationships, objects or subjects.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RelationPage {
    /// In order. `user:*` stands for all users that are in neither of the other lists, on any page.
    pub items: Vec<String>,
    /// Those for which it depends on facts that were not given.
    pub conditional: Vec<String>,
    /// Those that a `*` does not stand for.
    pub except: Vec<String>,
    /// The cursor of the next page; none after the last.
    pub next: Option<String>,
}

/// What a permission on an object consists of, one level deep.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ExpandRelation {
    /// Like `report:plan#read`.
    pub question: String,
}

/// What a permission on an object consists of.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RelationExpansion {
    /// Subjects joined by `+`, `&` and `-`; those with a `#` can be expanded in turn.
    pub expression: String,
}

/// The changes of relationships, roles and groups after a revision; waits up to 30 seconds for one.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct WatchRelations {
    /// `revision` of the answer before. Without it, only the newest revision is told.
    #[serde_as(as = "Option<Number>")]
    pub after: Option<Revision>,
}

/// Changes of relationships, in order.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RelationChanges {
    /// Of whole commits.
    pub changes: Vec<RelationChange>,
    /// Where to go on.
    #[serde_as(as = "Number")]
    pub revision: Revision,
}

/// A relationship that was written or deleted.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RelationChange {
    /// The commit.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// By whom.
    pub actor: String,
    /// Without its brackets; `schema` for the definitions.
    pub relationship: String,
    /// Whether it has gone.
    pub deleted: bool,
}
