//! The JSON-RPC methods that share resources with users, and list and revoke those shares.

use nexus_dispatch::requests::{ListRelationships, Relate, Unrelate};
use nexus_service_api::entities::{Entity, Relationship};
use serde::Deserialize;
use serde_json::json;

use crate::call::{Call, Outcome, Reply};
use crate::relations::{Object, end, triple};
use crate::value::iso8601;
use crate::zone;

const USER: &str = "user";

#[derive(Deserialize)]
pub(crate) struct Share {
    resource: Object,
    user_id: String,
    relation: Option<String>,
    #[serde(alias = "user_zone_id")]
    user_tenant_id: Option<String>,
    expires_at: Option<String>,
}

pub(crate) async fn share(call: &Call, request: Share) -> Outcome {
    if let Some(named) = &request.user_tenant_id
        && !zone::is_current(call, named)
    {
        let message =
            "`user_tenant_id` names another zone; use a public link to share with other zones";
        return Err(nexus_kernel::Error::unsupported(message).into());
    }
    let relation = request.relation.as_deref().unwrap_or("viewer");
    let triple = triple(
        Entity::new(USER, &request.user_id),
        relation,
        request.resource.0,
    );
    Reply::of(&call.run(Relate(triple, end(request.expires_at)?)).await?.0)
}

#[derive(Deserialize)]
pub(crate) struct Revoke {
    resource: Object,
    user_id: String,
}

pub(crate) async fn revoke(call: &Call, request: Revoke) -> Outcome {
    let mut any = false;
    for share in shares(call, Some(request.user_id), Some(request.resource)).await? {
        any |= call.run(Unrelate(share.id)).await?;
    }
    Reply::of(&any)
}

#[derive(Deserialize)]
pub(crate) struct List {
    user_id: Option<String>,
    resource: Option<Object>,
    limit: Option<usize>,
    offset: Option<usize>,
}

pub(crate) async fn list(call: &Call, request: List) -> Outcome {
    let all = shares(call, request.user_id, request.resource).await?;
    let page = all
        .iter()
        .skip(request.offset.unwrap_or(0))
        .take(request.limit.unwrap_or(100));
    let entries = page.map(|share| {
        json!({
            "share_id": share.id,
            "resource_type": share.object.kind,
            "resource_id": share.object.id,
            "recipient_id": share.subject.id,
            "owner_tenant_id": call.caller().zone,
            "permission_level": share.relation,
            "expires_at": share.expires.map(iso8601),
        })
    });
    Reply::of(&entries.collect::<Vec<_>>())
}

/// Returns the matching shares. Denials are excluded, so that revoking a share does not lift a
/// denial.
async fn shares(
    call: &Call,
    user: Option<String>,
    object: Option<Object>,
) -> nexus_kernel::Result<Vec<Relationship>> {
    let subject = user.map(|id| Entity::new(USER, &id));
    let object = object.map(|object| object.0);
    let mut found = call.run(ListRelationships { subject, object }).await?;
    found.retain(|one| {
        one.subject.kind == USER && ["viewer", "editor", "owner"].contains(&&*one.relation)
    });
    Ok(found)
}
