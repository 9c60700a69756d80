//! The JSON-RPC methods for namespaces, which define a zone's custom object types for
//! relationships.

use nexus_dispatch::requests::{ListNamespaces, SetNamespace};
use nexus_kernel::{Error, Kind};
use nexus_service_api::entities::Namespace;
use serde::Deserialize;

use crate::call::{Call, NoParameters, Outcome, Reply};

#[derive(Deserialize)]
pub(crate) struct Register {
    namespace: Namespace,
}

pub(crate) async fn register(call: &Call, request: Register) -> Outcome {
    create(call, request.namespace).await
}

pub(crate) async fn create(call: &Call, request: Namespace) -> Outcome {
    let set = call.run(SetNamespace(request.object_type, Some(request.config)));
    set.await.map_err(as_invalid)?;
    Reply::of(&())
}

#[derive(Deserialize)]
pub(crate) struct Named {
    object_type: String,
}

pub(crate) async fn get(call: &Call, request: Named) -> Outcome {
    let all = call.run(ListNamespaces).await?;
    Reply::of(
        &all.iter()
            .find(|one| one.object_type == request.object_type),
    )
}

pub(crate) async fn delete(call: &Call, request: Named) -> Outcome {
    let removed = call.run(SetNamespace(request.object_type, None));
    Reply::of(&removed.await.map_err(as_invalid)?)
}

pub(crate) async fn list(call: &Call, _: NoParameters) -> Outcome {
    Reply::of(&call.run(ListNamespaces).await?)
}

/// Converts a conflict to `InvalidArgument`, because for a conflict Python clients display two
/// etags instead of the message.
fn as_invalid(error: Error) -> Error {
    if error.kind() != Kind::Conflict {
        return error;
    }
    let invalid = Error::invalid(error.message().to_owned());
    let facts = error.context().iter();
    facts.fold(invalid, |invalid, (fact, value)| invalid.with(fact, value))
}
