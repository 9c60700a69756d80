//! The JSON-RPC methods that create, list, update and revoke API keys.

use nexus_api::{CreateKey, GetKey, Key, KeyPage, ListKeys, PrincipalKind, RevokeKey, Rights, ask};
use nexus_dispatch::requests::ChangeKey;
use nexus_kernel::{Error, Kind, Result, Timestamp};
use nexus_service_api::KeyUpdate;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::call::{Call, Outcome, Reply};
use crate::value::TypedTime;
use crate::{agents, zone};

const NANOS_OF_DAY: f64 = 86_400e9;

#[derive(Deserialize)]
pub(crate) struct Create {
    name: String,
    user_id: Option<String>,
    is_admin: Option<bool>,
    rights: Option<String>,
    prefix: Option<String>,
    expires_days: Option<f64>,
    subject_type: Option<String>,
    subject_id: Option<String>,
}

pub(crate) async fn create(call: &Call, request: Create) -> Outcome {
    let kind = principal_kind(request.subject_type.as_deref().unwrap_or("user"))?;
    if let (Some(user), Some(subject)) = (&request.user_id, &request.subject_id) {
        check_user(call, user, kind, subject).await?;
    }
    let id = request.subject_id.or(request.user_id);
    let days = request.expires_days;
    let new = ask!(CreateKey {
        kind,
        id: id.ok_or_else(|| Error::invalid("specify the key's holder as user_id or subject_id"))?,
        rights: named_rights(request.rights.as_deref(), request.is_admin)?.unwrap_or(Rights::ReadWrite),
        expires: days.map(|days| in_days(call, days)).transpose()?,
        ..request.{name, prefix}
    });
    let created = call.run(new).await?;
    let mut reply = described(&created.key);
    for name in ["api_key", "raw_key", "key"] {
        reply[name] = json!(created.secret);
    }
    Reply::of(&reply)
}

/// Checks `user_id`, which clients always send, against `subject_id`. It must name the same user,
/// or the agent's owner if the subject is a registered agent.
async fn check_user(call: &Call, user: &str, kind: PrincipalKind, subject: &str) -> Result<()> {
    let owner = match kind {
        PrincipalKind::Agent => match agents::find(call, subject).await {
            Err(error) if error.kind() == Kind::Unsupported => None,
            agent => agent?.map(|agent| agent.owner),
        },
        _ => Some(subject.to_owned()),
    };
    match owner {
        Some(owner) if owner != user => Err(Error::invalid(
            "`user_id` is neither the user in `subject_id` nor the owner of that agent; correct \
                 one of them",
        )),
        _ => Ok(()),
    }
}

/// Returns the rights that a call requests. Existing clients send only `is_admin`, not `rights`.
fn named_rights(name: Option<&str>, is_admin: Option<bool>) -> Result<Option<Rights>, Error> {
    let Some(name) = name else {
        return Ok((is_admin == Some(true)).then_some(Rights::Admin));
    };
    let rights: Rights = name.parse()?;
    match is_admin {
        Some(is_admin) if is_admin != (rights == Rights::Admin) => Err(Error::invalid(
            "rights and is_admin contradict each other; omit is_admin",
        )),
        _ => Ok(Some(rights)),
    }
}

pub(crate) fn in_days(call: &Call, days: f64) -> Result<Timestamp, Error> {
    let nanos = days * NANOS_OF_DAY;
    if nanos.is_finite() && nanos > 0.0 {
        // The cast saturates, so a value that is too large becomes the latest possible time.
        return Ok(call.clock.now().plus_nanos(nanos as i64));
    }
    Err(Error::invalid("expires_days must be a positive number").with("expires_days", days))
}

fn described(key: &Key) -> Value {
    json!({
        "key_id": key.key_id,
        "name": key.name,
        "user_id": key.id,
        "subject_type": key.kind.as_str(),
        "subject_id": key.id,
        "zone_id": key.zone,
        "tenant_id": key.zone,
        "is_admin": key.rights == Rights::Admin,
        "rights": key.rights.as_str(),
        "prefix": key.prefix,
        "other_prefixes": key.other_prefixes,
        "created_at": TypedTime(key.created),
        "expires_at": key.expires.map(TypedTime),
        "revoked": key.revoked.is_some(),
        "revoked_at": key.revoked.map(TypedTime),
    })
}

#[derive(Deserialize)]
pub(crate) struct List {
    user_id: Option<String>,
    zone_id: Option<String>,
    tenant_id: Option<String>,
    is_admin: Option<bool>,
    include_revoked: Option<bool>,
    include_expired: Option<bool>,
}

impl List {
    fn shows(&self, key: &Key, now: Timestamp) -> bool {
        let expired = key.expires.is_some_and(|expires| expires <= now);
        self.user_id.as_ref().is_none_or(|id| *id == key.id)
            && self
                .is_admin
                .is_none_or(|is_admin| is_admin == (key.rights == Rights::Admin))
            && (self.include_revoked.unwrap_or(false) || key.revoked.is_none())
            && (self.include_expired.unwrap_or(false) || !expired)
    }
}

pub(crate) async fn list(call: &Call, request: List) -> Outcome {
    // A filter that names a zone which the caller cannot access matches no key.
    let mut is_elsewhere = false;
    for (parameter, named) in zone::PARAMETERS
        .into_iter()
        .zip([&request.zone_id, &request.tenant_id])
    {
        let Some(named) = named else { continue };
        if zone::can_enter(call, named).await {
            zone::check(call, parameter, named)?;
        }
        is_elsewhere |= !zone::is_current(call, named);
    }
    let now = call.clock.now();
    let shown = |mut page: KeyPage| {
        page.keys
            .retain(|key| !is_elsewhere && request.shows(key, now));
        (page.keys.iter().map(described).collect(), page.next)
    };
    let keys = call.all_pages(|cursor| ask!(ListKeys { cursor }), shown);
    Reply::of(&json!({ "keys": keys.await? }))
}

#[derive(Deserialize)]
pub(crate) struct OfKey {
    key_id: String,
}

pub(crate) async fn get(call: &Call, request: OfKey) -> Outcome {
    let key = call
        .run(ask!(GetKey {
            key_id: request.key_id
        }))
        .await?;
    let mut reply = described(&key);
    // The current Python client reads the nested `key`; other clients read the top-level fields.
    reply["key"] = described(&key);
    Reply::of(&reply)
}

pub(crate) async fn revoke(call: &Call, request: OfKey) -> Outcome {
    changed(
        &call
            .run(ask!(RevokeKey {
                key_id: request.key_id
            }))
            .await?,
    )
}

fn changed(key: &Key) -> Outcome {
    let mut reply = described(key);
    reply["success"] = json!(true);
    Reply::of(&reply)
}

#[derive(Deserialize)]
pub(crate) struct Update {
    key_id: String,
    name: Option<String>,
    /// `false` removes admin rights, and leaves lower rights unchanged.
    is_admin: Option<bool>,
    rights: Option<String>,
    expires_days: Option<f64>,
}

pub(crate) async fn update(call: &Call, request: Update) -> Outcome {
    let expires = request.expires_days.map(|days| in_days(call, days));
    let update = KeyUpdate {
        name: request.name,
        expires: expires.transpose()?.map(Some),
        rights: named_rights(request.rights.as_deref(), request.is_admin)?,
        rights_max: (request.is_admin == Some(false)).then_some(Rights::ReadWrite),
    };
    changed(&call.run(ChangeKey(request.key_id, update)).await?)
}

/// Parses the kind of principal that a key can belong to.
fn principal_kind(text: &str) -> Result<PrincipalKind> {
    match text {
        "user" => Ok(PrincipalKind::User),
        "agent" => Ok(PrincipalKind::Agent),
        _ => Err(Error::invalid("a key must belong to a user or an agent")
            .with("kind", text.escape_debug())),
    }
}
