//! A zone on another node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_client::{Client, Fence};
use nexus_kernel::{Error, Outcome, Result};
use nexus_service_api::{Clock, Context};
use parking_lot::Mutex;

use crate::{AnyAnswer, AnyRequest, Caller, Dispatcher};

/// Bounds the names of facts that are kept for ever. Nexus has about 200.
const NAMES_MAX: usize = 1_000;

/// Sends each request to the node that has the zone, over gRPC. What the caller says goes with it, or is refused.
///
/// An error keeps its kind, outcome, message and facts, up to gRPC's limit of six facts and 512 bytes for each text.
pub struct Remote {
    clock: Arc<dyn Clock>,
    connect: Box<Connect>,
}

type Connect = dyn Fn(&Context) -> Result<Client> + Send + Sync;

impl Remote {
    /// `connect` returns the client whose credential stands for a caller on the other node, or refuses the caller.
    /// Deadlines are times of `clock`.
    pub fn new(
        clock: Arc<dyn Clock>,
        connect: impl Fn(&Context) -> Result<Client> + Send + Sync + 'static,
    ) -> Self {
        let connect = Box::new(connect);
        Self { clock, connect }
    }
}

#[async_trait]
impl Dispatcher for Remote {
    async fn dispatch(&self, caller: &Caller, request: AnyRequest) -> Result<AnyAnswer> {
        let (context, now) = (&caller.context, self.clock.now());
        context.check_deadline(now)?;
        let fences = context.fences.iter().map(|fence| Fence {
            token: fence.token,
            resource: fence.resource.to_string(),
        });
        let mut client = (self.connect)(context)?.standing_on(&fences.collect::<Vec<_>>());
        // The other node tells requests with one key apart by the message that it gets.
        let idempotency_key = caller.idempotency.as_ref().map(|name| &*name.key);
        for (header, value) in [
            ("x-nexus-on-behalf-of", context.on_behalf_of.as_deref()),
            ("x-nexus-session", context.session.as_deref()),
            ("x-nexus-program", context.program.as_deref()),
            ("x-request-id", context.request_id.as_deref()),
            ("idempotency-key", idempotency_key),
        ] {
            if let Some(value) = value {
                client = client.with_header(header, value)?;
            }
        }
        if let Some(deadline) = context.deadline {
            client = client.ending_in(Duration::from_nanos(deadline.0.abs_diff(now.0)));
        }
        request.send(client).await.map_err(with_all_facts)
    }
}

/// The client reports a fact whose name it does not know as `detail: NAME VALUE`. Protocols look facts up and filter them
/// by name, so this restores the names.
pub(crate) fn with_all_facts(error: Error) -> Error {
    if error.fact("detail").is_none() {
        return error;
    }
    let mut restored = Error::new(error.kind(), error.message().to_owned());
    for (name, value) in error.context() {
        let unknown = value.split_once(' ').filter(|_| *name == "detail");
        let fact = unknown.and_then(|(name, value)| Some((intern(name)?, value)));
        let (name, value) = fact.unwrap_or((*name, value.as_str()));
        restored = restored.with(name, value);
    }
    match error.outcome() {
        Outcome::Unknown => restored.outcome_unknown(),
        Outcome::NotApplied => restored,
    }
}

fn intern(name: &str) -> Option<&'static str> {
    static NAMES: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());
    let mut names = NAMES.lock();
    if !names.contains(name) && names.len() < NAMES_MAX {
        names.insert(name.to_owned().leak());
    }
    names.get(name).copied()
}
