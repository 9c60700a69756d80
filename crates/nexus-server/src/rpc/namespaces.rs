//! Namespaces: the zone's own types of things.

use nexus_kernel::{Error, Kind};
use nexus_services::sharing::Namespace;
use serde::Deserialize;

use super::Reply;
use super::call::{Call, NoParameters, Outcome};

#[derive(Deserialize)]
pub(super) struct Register {
    namespace: Namespace,
}

pub(super) async fn register(call: &Call, ask: Register) -> Outcome {
    create(call, ask.namespace).await
}

pub(super) async fn create(call: &Call, ask: Namespace) -> Outcome {
    let shares = call.shared.services.shares()?;
    let set = shares.set_namespace(&call.context, &ask.object_type, Some(ask.config));
    set.await.map_err(as_invalid)?;
    Reply::of(&())
}

#[derive(Deserialize)]
pub(super) struct Named {
    object_type: String,
}

pub(super) async fn get(call: &Call, ask: Named) -> Outcome {
    let shares = call.shared.services.shares()?;
    let all = shares.namespaces(&call.context).await?;
    Reply::of(&all.iter().find(|one| one.object_type == ask.object_type))
}

pub(super) async fn delete(call: &Call, ask: Named) -> Outcome {
    let shares = call.shared.services.shares()?;
    let removed = shares.set_namespace(&call.context, &ask.object_type, None);
    Reply::of(&removed.await.map_err(as_invalid)?)
}

pub(super) async fn list(call: &Call, _: NoParameters) -> Outcome {
    let shares = call.shared.services.shares()?;
    Reply::of(&shares.namespaces(&call.context).await?)
}

/// Of a conflict these clients show two etags, and not the message.
fn as_invalid(error: Error) -> Error {
    if error.kind() != Kind::Conflict {
        return error;
    }
    let told = Error::invalid(error.message().to_owned());
    let facts = error.context().iter();
    facts.fold(told, |told, (fact, value)| told.with(fact, value))
}
