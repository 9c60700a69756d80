//! Relationships. Every answer goes by the newest of them, whatever consistency is asked for.

use nexus_api::time::parse_rfc3339;
use nexus_api::{LookUpRelations, Verdict, ask};
use nexus_fs::At;
use nexus_kernel::{Error, Result, Revision, Timestamp};
use nexus_services::sharing::Entity;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::json;

use super::Reply;
use super::call::{Call, Outcome};
use super::value::iso8601;
use super::zone;

const CHECKS_MAX: usize = 1_000;

#[derive(Deserialize)]
pub(super) struct Create {
    subject: Entity,
    relation: String,
    #[serde(deserialize_with = "object")]
    object: Entity,
    expires_at: Option<String>,
}

pub(super) async fn create(call: &Call, ask: Create) -> Outcome {
    let tuple = (&ask.subject, ours(&ask.object, &ask.relation), &ask.object);
    let (id, revision) = call
        .shared
        .services
        .shares()?
        .relate(&call.context, tuple, end(ask.expires_at)?)
        .await?;
    Reply::of(
        &json!({ "tuple_id": id, "revision": revision.0, "consistency_token": format!("v{}", revision.0) }),
    )
}

#[derive(Deserialize)]
pub(super) struct Delete {
    #[serde(alias = "share_id")]
    tuple_id: Id,
}

/// Some clients hand back all that `rebac_create` answered.
#[derive(Deserialize)]
#[serde(untagged)]
enum Id {
    Bare(String),
    Created { tuple_id: String },
}

pub(super) async fn delete(call: &Call, ask: Delete) -> Outcome {
    let (Id::Bare(id) | Id::Created { tuple_id: id }) = ask.tuple_id;
    Reply::of(
        &call
            .shared
            .services
            .shares()?
            .unrelate(&call.context, &id)
            .await?,
    )
}

#[derive(Deserialize)]
pub(super) struct Check {
    subject: Entity,
    permission: String,
    #[serde(deserialize_with = "object")]
    object: Entity,
    min_revision: Option<u64>,
}

/// Refuses to answer from a state older than the revision that the caller names.
async fn reach(call: &Call, min_revision: Option<u64>) -> Result<()> {
    let Some(least) = min_revision else {
        return Ok(());
    };
    let at = At::AtLeast(Revision(least));
    let reached = call.files.revision_at(&at).await;
    reached
        .map(drop)
        .map_err(|error| error.with("min_revision", least))
}

async fn verdict(call: &Call, ask: Check) -> Result<Verdict> {
    reach(call, ask.min_revision).await?;
    let relation = ask.subject.relation.as_deref();
    if ask.object.kind == "file" && relation.is_some_and(|relation| relation != "member") {
        return Err(Error::invalid(
            "files are shared with users, agents and the members of groups; leave the relation out of `subject`",
        ));
    }
    let question = (
        &ask.subject,
        ours(&ask.object, &ask.permission),
        &ask.object,
    );
    call.shared
        .services
        .shares()?
        .decide(&call.context, question, None)
        .await
}

pub(super) async fn check(call: &Call, ask: Check) -> Outcome {
    Reply::of(&verdict(call, ask).await?.allowed)
}

#[derive(Deserialize)]
pub(super) struct Checks {
    checks: Vec<BatchedCheck>,
    min_revision: Option<u64>,
}

/// An object, or a list of its first fields.
#[derive(Deserialize)]
struct BatchedCheck {
    subject: Entity,
    permission: String,
    #[serde(deserialize_with = "object")]
    object: Entity,
    #[serde(default, alias = "zone_id")]
    tenant_id: Option<String>,
}

pub(super) async fn check_batch(call: &Call, ask: Checks) -> Outcome {
    if ask.checks.len() > CHECKS_MAX {
        return Err(Error::limit("too many checks at once; ask in parts")
            .with("most", CHECKS_MAX)
            .into());
    }
    reach(call, ask.min_revision).await?;
    let mut answers = Vec::new();
    for check in ask.checks {
        tokio::task::coop::consume_budget().await;
        if let Some(named) = &check.tenant_id {
            zone::check(call, "zone_id", named)?;
        }
        let check = Check {
            subject: check.subject,
            permission: check.permission,
            object: check.object,
            min_revision: None,
        };
        answers.push(verdict(call, check).await?.allowed);
    }
    Reply::of(&answers)
}

pub(super) async fn explain(call: &Call, ask: Check) -> Outcome {
    let Verdict { allowed, reasons } = verdict(call, ask).await?;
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
pub(super) struct Expand {
    permission: String,
    #[serde(deserialize_with = "object")]
    object: Entity,
}

pub(super) async fn expand(call: &Call, ask: Expand) -> Outcome {
    Reply::of(&holders(call, &ask.permission, &ask.object).await?)
}

/// The agents and users who have a permission.
pub(super) async fn holders(
    call: &Call,
    permission: &str,
    object: &Entity,
) -> Result<Vec<[String; 2]>> {
    let mut found = Vec::new();
    for kind in ["agent", "user"] {
        found.extend(search(call, &Entity::new(kind, ""), permission, object).await?);
    }
    Ok(found)
}

#[derive(Deserialize)]
pub(super) struct ListObjects {
    subject: Entity,
    permission: String,
    object_type: Option<String>,
}

pub(super) async fn list_objects(call: &Call, ask: ListObjects) -> Outcome {
    let sought = Entity::new(ask.object_type.as_deref().unwrap_or("file"), "");
    Reply::of(&search(call, &ask.subject, &ask.permission, &sought).await?)
}

async fn search(
    call: &Call,
    subject: &Entity,
    permission: &str,
    object: &Entity,
) -> Result<Vec<[String; 2]>> {
    let (shares, question) = (
        call.shared.services.shares()?,
        (subject, ours(object, permission), object),
    );
    let (mut found, mut cursor) = (Vec::new(), None);
    loop {
        let (page, next) = shares
            .search(&call.context, question, ask!(LookUpRelations { cursor }))
            .await?;
        found.extend(page.into_iter().map(|entity| [entity.kind, entity.id]));
        call.check_entries(found.len())?;
        cursor = next;
        if cursor.is_none() {
            return Ok(found);
        }
    }
}

#[derive(Deserialize)]
pub(super) struct ListTuples {
    subject: Option<Entity>,
    relation: Option<String>,
    #[serde(default, deserialize_with = "optional_object")]
    object: Option<Entity>,
}

pub(super) async fn list_tuples(call: &Call, ask: ListTuples) -> Outcome {
    let shares = call.shared.services.shares()?;
    let mut found = shares
        .relationships(&call.context, ask.subject.as_ref(), ask.object.as_ref())
        .await?;
    if let Some(relation) = ask.subject.and_then(|subject| subject.relation) {
        found.retain(|one| one.subject.relation.as_ref() == Some(&relation));
    }
    found.retain(|one| {
        ask.relation
            .as_ref()
            .is_none_or(|asked| ours(&one.object, asked) == one.relation)
    });
    let told = found.iter().map(|one| {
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
    Reply::of(&told.collect::<Vec<_>>())
}

/// What these clients call the relations of files and groups.
pub(super) fn ours<'a>(object: &Entity, relation: &'a str) -> &'a str {
    match (object.kind.as_str(), relation) {
        ("file", _) => relation
            .trim_start_matches("direct_")
            .trim_start_matches("shared-"),
        ("group", "member-of") => "member",
        _ => relation,
    }
}

/// Python writes a time without an offset where it has none; that is taken as UTC.
pub(super) fn end(text: Option<String>) -> Result<Option<Timestamp>> {
    let read = |text: String| {
        let time = parse_rfc3339(&text).or_else(|| parse_rfc3339(&format!("{text}Z")));
        time.ok_or_else(|| Error::invalid("write expires_at like 2030-01-31T12:00:00+00:00"))
    };
    text.map(read).transpose()
}

/// Reads an object. Unlike a subject, it has no relation.
pub(super) fn object<'de, D: Deserializer<'de>>(from: D) -> Result<Entity, D::Error> {
    without_relation::<D>(Entity::deserialize(from)?)
}

pub(super) fn optional_object<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<Entity>, D::Error> {
    let entity = Option::<Entity>::deserialize(from)?;
    entity.map(without_relation::<D>).transpose()
}

fn without_relation<'de, D: Deserializer<'de>>(entity: Entity) -> Result<Entity, D::Error> {
    match entity.relation {
        None => Ok(entity),
        Some(_) => Err(D::Error::custom(
            "an object is a type and an id; only a subject has a `relation`",
        )),
    }
}
