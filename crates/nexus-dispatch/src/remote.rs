//! A zone on another node.

use std::sync::Arc;
use std::time::Duration;

use nexus_client::{Client, Fence};
use nexus_kernel::Result;
use nexus_service_api::{Clock, Context};

use crate::{Answering, AnyRequest, Caller, Dispatcher};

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

    /// The client that says to the other node what the caller has said here.
    fn client_for(&self, caller: &Caller) -> Result<Client> {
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
        Ok(client)
    }
}

impl Dispatcher for Remote {
    fn dispatch<'a>(&'a self, caller: &'a Caller, request: AnyRequest) -> Answering<'a> {
        Box::pin(async move {
            let client = self.client_for(caller)?;
            request.send(client).await
        })
    }
}
