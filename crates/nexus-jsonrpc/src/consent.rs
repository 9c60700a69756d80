//! The JSON-RPC methods for consent, which records whom a subject allows to discover it. Consent
//! only filters the results of `rebac_expand_with_privacy`, and grants no access.
//!
//! A consent is a relationship in the namespace `consent`. The first consent creates that
//! namespace.

use nexus_dispatch::requests::{
    Decide, ListNamespaces, ListRelationships, Relate, SetNamespace, Unrelate,
};
use nexus_kernel::{Error, Result};
use nexus_service_api::entities::{Entity, Relationship};
use serde::Deserialize;
use serde_json::{Map, json};

use crate::call::{Call, Outcome, Reply};
use crate::relations::{Object, end, holders};

const CONSENT: &str = "consent";
const FINDER: &str = "finder";
const EVERYONE: &str = "*";

#[derive(Deserialize)]
pub(crate) struct Grant {
    from_subject: Object,
    to_subject: Entity,
    expires_at: Option<String>,
}

#[derive(Deserialize)]
pub(crate) struct Revoke {
    from_subject: Object,
    to_subject: Entity,
}

#[derive(Deserialize)]
pub(crate) struct Public {
    resource: Object,
}

pub(crate) async fn grant(call: &Call, request: Grant) -> Outcome {
    let (object, end) = (
        consent_of(&request.from_subject.0)?,
        end(request.expires_at)?,
    );
    if !is_defined(call).await? {
        let config = Map::from_iter([("relations".to_owned(), json!({ FINDER: {} }))]);
        call.run(SetNamespace(CONSENT.into(), Some(config))).await?;
    }
    let triple = (request.to_subject, FINDER.into(), object);
    Reply::of(&call.run(Relate(triple, end)).await?.0)
}

pub(crate) async fn revoke(call: &Call, request: Revoke) -> Outcome {
    let (object, mut any) = (consent_of(&request.from_subject.0)?, false);
    if is_defined(call).await? {
        for given in given(call, &request.to_subject, &object).await? {
            any |= call.run(Unrelate(given.id)).await?;
        }
    }
    Reply::of(&any)
}

pub(crate) async fn make_public(call: &Call, request: Public) -> Outcome {
    let to_everyone = Grant {
        from_subject: request.resource,
        to_subject: Entity::new(EVERYONE, EVERYONE),
        expires_at: None,
    };
    grant(call, to_everyone).await
}

pub(crate) async fn make_private(call: &Call, request: Public) -> Outcome {
    let from_everyone = Revoke {
        from_subject: request.resource,
        to_subject: Entity::new(EVERYONE, EVERYONE),
    };
    revoke(call, from_everyone).await
}

#[derive(Deserialize)]
pub(crate) struct Expand {
    permission: String,
    object: Object,
    respect_consent: Option<bool>,
    requester: Option<Entity>,
}

pub(crate) async fn expand(call: &Call, request: Expand) -> Outcome {
    let found = holders(call, &request.permission, &request.object.0).await?;
    if request.respect_consent == Some(false) {
        return Reply::of(&found);
    }
    let (caller, requester) = (call.caller(), request.requester);
    let requester = requester.unwrap_or_else(|| Entity::new(caller.kind.as_str(), &caller.id));
    let (is_defined, everyone) = (is_defined(call).await?, Entity::new(EVERYONE, EVERYONE));
    let mut visible = Vec::new();
    for [kind, id] in found {
        tokio::task::coop::consume_budget().await;
        let holder = Entity::new(&kind, &id);
        let object = consent_of(&holder)?;
        let question = (requester.clone(), FINDER.into(), object.clone());
        if id == EVERYONE
            || holder == requester
            || is_defined
                && (!given(call, &everyone, &object).await?.is_empty()
                    || call.run(Decide(question, None)).await?.allowed)
        {
            visible.push([kind, id]);
        }
    }
    Reply::of(&visible)
}

/// Returns whether the namespace `consent` exists. Fails unless the caller is an administrator.
async fn is_defined(call: &Call) -> Result<bool> {
    let all = call.run(ListNamespaces).await?;
    Ok(all.iter().any(|one| one.object_type == CONSENT))
}

async fn given(call: &Call, to: &Entity, object: &Entity) -> Result<Vec<Relationship>> {
    let (subject, object) = (Some(to.clone()), Some(object.clone()));
    call.run(ListRelationships { subject, object }).await
}

fn consent_of(giver: &Entity) -> Result<Entity> {
    if giver.kind == "file" {
        return Err(Error::invalid(
            "consent makes a subject discoverable and does not apply to files; share the \
             file with [\"*\", \"*\"], or create a public link",
        ));
    }
    Ok(Entity::new(
        CONSENT,
        &format!("{}:{}", giver.kind, giver.id),
    ))
}
