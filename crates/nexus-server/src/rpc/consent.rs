//! Who agrees to be found by whom. It filters `rebac_expand_with_privacy`, and gives no access to anything.
//!
//! A consent is a relationship of the namespace `consent`, which the first one makes.

use nexus_kernel::{Error, Result};
use nexus_services::sharing::{Entity, Relationship};
use serde::Deserialize;
use serde_json::{Map, json};

use super::Reply;
use super::call::{Call, Outcome};
use super::relations::{end, holders, object};

const CONSENT: &str = "consent";
const FINDER: &str = "finder";
const EVERYONE: &str = "*";

#[derive(Deserialize)]
pub(super) struct Grant {
    #[serde(deserialize_with = "object")]
    from_subject: Entity,
    to_subject: Entity,
    expires_at: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Revoke {
    #[serde(deserialize_with = "object")]
    from_subject: Entity,
    to_subject: Entity,
}

#[derive(Deserialize)]
pub(super) struct Public {
    #[serde(deserialize_with = "object")]
    resource: Entity,
}

pub(super) async fn grant(call: &Call, ask: Grant) -> Outcome {
    let (object, end) = (consent_of(&ask.from_subject)?, end(ask.expires_at)?);
    let (shares, who) = (call.shared.services.shares()?, &call.context);
    if !is_defined(call).await? {
        let config = Map::from_iter([("relations".to_owned(), json!({ FINDER: {} }))]);
        shares.set_namespace(who, CONSENT, Some(config)).await?;
    }
    let tuple = (&ask.to_subject, FINDER, &object);
    Reply::of(&shares.relate(who, tuple, end).await?.0)
}

pub(super) async fn revoke(call: &Call, ask: Revoke) -> Outcome {
    let (object, mut any) = (consent_of(&ask.from_subject)?, false);
    if is_defined(call).await? {
        let shares = call.shared.services.shares()?;
        for given in given(call, &ask.to_subject, &object).await? {
            any |= shares.unrelate(&call.context, &given.id).await?;
        }
    }
    Reply::of(&any)
}

pub(super) async fn make_public(call: &Call, ask: Public) -> Outcome {
    let to_everyone = Grant {
        from_subject: ask.resource,
        to_subject: Entity::new(EVERYONE, EVERYONE),
        expires_at: None,
    };
    grant(call, to_everyone).await
}

pub(super) async fn make_private(call: &Call, ask: Public) -> Outcome {
    let from_everyone = Revoke {
        from_subject: ask.resource,
        to_subject: Entity::new(EVERYONE, EVERYONE),
    };
    revoke(call, from_everyone).await
}

#[derive(Deserialize)]
pub(super) struct Expand {
    permission: String,
    #[serde(deserialize_with = "object")]
    object: Entity,
    respect_consent: Option<bool>,
    requester: Option<Entity>,
}

pub(super) async fn expand(call: &Call, ask: Expand) -> Outcome {
    let found = holders(call, &ask.permission, &ask.object).await?;
    if ask.respect_consent == Some(false) {
        return Reply::of(&found);
    }
    let (shares, caller) = (call.shared.services.shares()?, &call.context.principal);
    let requester = ask.requester;
    let requester = requester.unwrap_or_else(|| Entity::new(caller.kind.as_str(), &caller.id));
    let (is_defined, everyone) = (is_defined(call).await?, Entity::new(EVERYONE, EVERYONE));
    let mut told = Vec::new();
    for [kind, id] in found {
        tokio::task::coop::consume_budget().await;
        let holder = Entity::new(&kind, &id);
        let object = consent_of(&holder)?;
        let question = (&requester, FINDER, &object);
        if id == EVERYONE
            || holder == requester
            || is_defined
                && (!given(call, &everyone, &object).await?.is_empty()
                    || shares.decide(&call.context, question, None).await?.allowed)
        {
            told.push([kind, id]);
        }
    }
    Reply::of(&told)
}

/// Refuses who is no administrator.
async fn is_defined(call: &Call) -> Result<bool> {
    let shares = call.shared.services.shares()?;
    let all = shares.namespaces(&call.context).await?;
    Ok(all.iter().any(|one| one.object_type == CONSENT))
}

async fn given(call: &Call, to: &Entity, object: &Entity) -> Result<Vec<Relationship>> {
    let shares = call.shared.services.shares()?;
    let found = shares.relationships(&call.context, Some(to), Some(object));
    found.await
}

fn consent_of(giver: &Entity) -> Result<Entity> {
    if giver.kind == "file" {
        return Err(Error::invalid(
            "consent lets somebody be found, and opens no file; share the file with [\"*\", \"*\"], or make a link",
        ));
    }
    Ok(Entity::new(
        CONSENT,
        &format!("{}:{}", giver.kind, giver.id),
    ))
}
