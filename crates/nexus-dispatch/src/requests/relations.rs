//! Internal requests for relationships, which treat files, users and the zone's own types uniformly
//! as entities.

use nexus_api::{LookUpRelations, Verdict};
use nexus_kernel::{Revision, Timestamp};
use nexus_service_api::entities::{Entity, Namespace, Relationship};
use serde_json::{Map, Value};

use super::requests;

requests! {
    Relate => (String, Revision): "relate", Change [Zone; Stays];
    Unrelate => bool: "unrelate", Change [Zone; Stays];
    ListRelationships => Vec<Relationship>: "list_relationships", Read [Zone; Stays];
    Decide => Verdict: "decide", Read [Zone; Stays];
    SearchEntities => (Vec<Entity>, Option<String>): "search_entities", Read [Zone; Stays];
    ListNamespaces => Vec<Namespace>: "list_namespaces", Admin [Zone; Stays];
    SetNamespace => bool: "set_namespace", Admin [Zone; Stays];
}

/// A subject, a relation or permission, and an object.
pub type Triple = (Entity, String, Entity);

/// Writes a relationship, which may expire. Returns its id and the revision.
pub struct Relate(pub Triple, pub Option<Timestamp>);

/// Deletes the relationship with this id. Returns whether there was one.
pub struct Unrelate(pub String);

/// Lists the relationships that the caller may see.
pub struct ListRelationships {
    /// Only list relationships with this subject.
    pub subject: Option<Entity>,
    /// Only list relationships with this object.
    pub object: Option<Entity>,
}

/// Checks a permission. The second field is the context for caveats, as a JSON object.
pub struct Decide(pub Triple, pub Option<String>);

/// Finds the entities that satisfy a triple in the position whose id is empty. Returns a page of
/// them, and the next cursor.
pub struct SearchEntities(pub Triple, pub LookUpRelations);

/// Lists the built-in namespaces and those that were set.
pub struct ListNamespaces;

/// Creates or replaces the namespace of a type, or removes it if the configuration is `None`.
/// Returns whether the namespace existed.
pub struct SetNamespace(pub String, pub Option<Map<String, Value>>);
