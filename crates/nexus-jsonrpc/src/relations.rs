//! The JSON-RPC methods for relationship-based access control (`rebac_*`). Every check uses the
//! latest relationships, whatever consistency the client requests.

use nexus_api::time::parse_rfc3339;
use nexus_api::{At, LookUpRelations, Verdict, ask};
use nexus_dispatch::requests::{
    Decide, ListRelationships, Relate, SearchEntities, Triple, Unrelate,
};
use nexus_kernel::{Error, Result, Revision, Timestamp};
use nexus_service_api::entities::Entity;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::json;

use crate::call::{Call, Outcome, Reply};
use crate::value::iso8601;
use crate::zone;

const CHECKS_MAX: usize = 1_000;

#[derive(Deserialize)]
pub(crate) struct Create {
    subject: Entity,
    relation: String,
    object: Object,
    expires_at: Option<String>,
}

pub(crate) async fn create(call: &Call, request: Create) -> Outcome {
    let triple = triple(request.subject, &request.relation, request.object.0);
    let (id, revision) = call.run(Relate(triple, end(request.expires_at)?)).await?;
    Reply::of(
        &json!({ "tuple_id": id, "revision": revision.0, "consistency_token": format!("v{}", revision.0) }),
    )
}

#[derive(Deserialize)]
pub(crate) struct Delete {
    #[serde(alias = "share_id")]
    tuple_id: Id,
}

/// A tuple id. Some clients pass the whole result of `rebac_create` instead of the id alone.
#[derive(Deserialize)]
#[serde(untagged)]
enum Id {
    Bare(String),
    Created { tuple_id: String },
}

pub(crate) async fn delete(call: &Call, request: Delete) -> Outcome {
    let (Id::Bare(id) | Id::Created { tuple_id: id }) = request.tuple_id;
    Reply::of(&call.run(Unrelate(id)).await?)
}

#[derive(Deserialize)]
pub(crate) struct Check {
    subject: Entity,
    permission: String,
    object: Object,
    min_revision: Option<u64>,
}

/// Fails unless the zone has reached the revision that the caller names.
async fn reach(call: &Call, min_revision: Option<u64>) -> Result<()> {
    let Some(least) = min_revision else {
        return Ok(());
    };
    let reached = call.stat("/", At::at_least(Revision(least))).await;
    reached
        .map(drop)
        .map_err(|error| error.with("min_revision", least))
}

async fn verdict(
    call: &Call,
    subject: Entity,
    permission: &str,
    object: Entity,
) -> Result<Verdict> {
    let relation = subject.relation.as_deref();
    if object.kind == "file" && relation.is_some_and(|relation| relation != "member") {
        return Err(Error::invalid(
            "files can be shared only with users, agents and the members of groups; omit \
             the relation from `subject`",
        ));
    }
    let question = triple(subject, permission, object);
    call.run(Decide(question, None)).await
}

pub(crate) async fn check(call: &Call, request: Check) -> Outcome {
    reach(call, request.min_revision).await?;
    let verdict = verdict(call, request.subject, &request.permission, request.object.0).await?;
    Reply::of(&verdict.allowed)
}

#[derive(Deserialize)]
pub(crate) struct Checks {
    checks: Vec<BatchedCheck>,
    min_revision: Option<u64>,
}

/// One check, given as an object or as an array of its leading fields.
#[derive(Deserialize)]
struct BatchedCheck {
    subject: Entity,
    permission: String,
    object: Object,
    #[serde(default, alias = "zone_id")]
    tenant_id: Option<String>,
}

pub(crate) async fn check_batch(call: &Call, request: Checks) -> Outcome {
    if request.checks.len() > CHECKS_MAX {
        return Err(
            Error::limit("too many checks in one call; split them into several calls")
                .with("most", CHECKS_MAX)
                .into(),
        );
    }
    reach(call, request.min_revision).await?;
    let mut answers = Vec::new();
    for check in request.checks {
        tokio::task::coop::consume_budget().await;
        if let Some(named) = &check.tenant_id {
            zone::check(call, "zone_id", named)?;
        }
        let verdict = verdict(call, check.subject, &check.permission, check.object.0).await?;
        answers.push(verdict.allowed);
    }
    Reply::of(&answers)
}

pub(crate) async fn explain(call: &Call, request: Check) -> Outcome {
    reach(call, request.min_revision).await?;
    let verdict = verdict(call, request.subject, &request.permission, request.object.0);
    let Verdict { allowed, reasons } = verdict.await?;
    let path = json!({ "granted": allowed, "steps": reasons });
    Reply::of(&json!({
        "result": allowed,
        "cached": false,
        "reason": reasons.join("; "),
        "successful_path": allowed.then_some(&path),
        "paths": [path],
    }))
}

#[derive(Deserialize)]
pub(crate) struct Expand {
    permission: String,
    object: Object,
}

pub(crate) async fn expand(call: &Call, request: Expand) -> Outcome {
    Reply::of(&holders(call, &request.permission, &request.object.0).await?)
}

/// Returns the agents and users that have a permission on an object.
pub(crate) async fn holders(
    call: &Call,
    permission: &str,
    object: &Entity,
) -> Result<Vec<[String; 2]>> {
    let mut found = Vec::new();
    for kind in ["agent", "user"] {
        let question = triple(Entity::new(kind, ""), permission, object.clone());
        found.extend(search(call, question).await?);
    }
    Ok(found)
}

#[derive(Deserialize)]
pub(crate) struct ListObjects {
    subject: Entity,
    permission: String,
    object_type: Option<String>,
}

pub(crate) async fn list_objects(call: &Call, request: ListObjects) -> Outcome {
    let sought = Entity::new(request.object_type.as_deref().unwrap_or("file"), "");
    Reply::of(&search(call, triple(request.subject, &request.permission, sought)).await?)
}

async fn search(call: &Call, question: Triple) -> Result<Vec<[String; 2]>> {
    let request = |cursor| SearchEntities(question.clone(), ask!(LookUpRelations { cursor }));
    let found = call.all_pages(request, |page| page).await?;
    Ok(found.into_iter().map(|one| [one.kind, one.id]).collect())
}

#[derive(Deserialize)]
pub(crate) struct ListTuples {
    subject: Option<Entity>,
    relation: Option<String>,
    object: Option<Object>,
}

pub(crate) async fn list_tuples(call: &Call, request: ListTuples) -> Outcome {
    let (subject, object) = (request.subject.clone(), request.object.map(|it| it.0));
    let mut found = call.run(ListRelationships { subject, object }).await?;
    if let Some(relation) = request.subject.and_then(|subject| subject.relation) {
        found.retain(|one| one.subject.relation.as_ref() == Some(&relation));
    }
    found.retain(|one| {
        request
            .relation
            .as_ref()
            .is_none_or(|requested| native_relation(&one.object, requested) == one.relation)
    });
    let tuples = found.iter().map(|one| {
        let direct = if one.object.kind == "file" && one.relation != "denied" {
            "direct_"
        } else {
            ""
        };
        json!({
            "tuple_id": one.id,
            "subject_type": one.subject.kind,
            "subject_id": one.subject.id,
            "subject_relation": one.subject.relation,
            "relation": format!("{direct}{}", one.relation),
            "object_type": one.object.kind,
            "object_id": one.object.id,
            "created_at": null,
            "expires_at": one.expires.map(iso8601),
        })
    });
    Reply::of(&tuples.collect::<Vec<_>>())
}

pub(crate) fn triple(subject: Entity, relation: &str, object: Entity) -> Triple {
    (
        subject,
        native_relation(&object, relation).to_owned(),
        object,
    )
}

/// Translates the Python names of file and group relations to the names that Nexus uses.
fn native_relation<'a>(object: &Entity, relation: &'a str) -> &'a str {
    match (object.kind.as_str(), relation) {
        ("file", _) => relation
            .trim_start_matches("direct_")
            .trim_start_matches("shared-"),
        ("group", "member-of") => "member",
        _ => relation,
    }
}

/// Parses `expires_at`. Python omits the offset of a naive datetime, which is read as UTC.
pub(crate) fn end(text: Option<String>) -> Result<Option<Timestamp>> {
    let read = |text: String| {
        let time = parse_rfc3339(&text).or_else(|| parse_rfc3339(&format!("{text}Z")));
        time.ok_or_else(|| {
            Error::invalid("expires_at must be a time such as 2030-01-31T12:00:00+00:00")
        })
    };
    text.map(read).transpose()
}

/// The object of a relationship. Unlike a subject, it has no relation.
pub(crate) struct Object(pub(crate) Entity);

impl<'de> Deserialize<'de> for Object {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let entity = Entity::deserialize(from)?;
        if entity.relation.is_some() {
            let message = "an object consists of a type and an id; only a subject has a `relation`";
            return Err(D::Error::custom(message));
        }
        Ok(Self(entity))
    }
}
