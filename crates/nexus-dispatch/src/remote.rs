//! The dispatcher that forwards requests to a zone on another node.

use std::sync::Arc;
use std::time::Duration;

use nexus_client::{Client, Fence, LeftOut};
use nexus_kernel::Result;
use nexus_service_api::{Clock, Context};

use crate::{Answering, AnyRequest, Caller, Dispatcher};

/// Forwards each request over gRPC to the node that hosts the zone. The caller's session, fences,
/// deadline and other headers are forwarded too, and the request fails if they cannot be.
///
/// An error keeps its kind, outcome, message and facts, up to gRPC's limit of six facts and 512 bytes for each text.
pub struct Remote {
    clock: Arc<dyn Clock>,
    connect: Box<Connect>,
}

type Connect = dyn Fn(&Context) -> Result<Client> + Send + Sync;

impl Remote {
    /// Creates the dispatcher. `connect` returns the client whose credential represents a caller on
    /// the other node, or rejects the caller. Deadlines are measured with `clock`.
    pub fn new(
        clock: Arc<dyn Clock>,
        connect: impl Fn(&Context) -> Result<Client> + Send + Sync + 'static,
    ) -> Self {
        let connect = Box::new(connect);
        Self { clock, connect }
    }

    /// Returns a client that sends the caller's headers and deadline to the other node.
    fn client_for(&self, caller: &Caller) -> Result<Client> {
        let (context, now) = (&caller.context, self.clock.now());
        context.check_deadline(now)?;
        let fences = context.fences.iter().map(|fence| Fence {
            token: fence.token,
            resource: fence.resource.to_string(),
        });
        let mut client = (self.connect)(context)?.standing_on(&fences.collect::<Vec<_>>());
        // Only the key is forwarded. The other node identifies the request from the message that it
        // receives.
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
        for point in &caller.via {
            client = client.through_mount(*point);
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
            let left_out = LeftOut::default();
            let mut client = self.client_for(caller)?.noting_left_out(left_out.clone());
            let note = client.note_replication();
            let mut answer = request.send(client).await?;
            answer.replication = answer.replication.or(note.get().copied());
            answer.left_out = left_out.take();
            answer.warnings = left_out.take_warnings();
            Ok(answer)
        })
    }
}
