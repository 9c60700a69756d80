//! A zone on another node.

use async_trait::async_trait;
use nexus_client::{Client, Fence};
use nexus_kernel::Result;
use nexus_service_api::Context;

use crate::{AnyAnswer, AnyRequest, Caller, Dispatcher};

/// Sends each request to the node that has the zone, over gRPC.
pub struct Remote(Box<Connect>);

type Connect = dyn Fn(&Context) -> Result<Client> + Send + Sync;

impl Remote {
    /// `connect` returns the client whose credential stands for a caller on the other node, or refuses the caller.
    pub fn new(connect: impl Fn(&Context) -> Result<Client> + Send + Sync + 'static) -> Self {
        Self(Box::new(connect))
    }
}

#[async_trait]
impl Dispatcher for Remote {
    async fn dispatch(&self, caller: &Caller, request: AnyRequest) -> Result<AnyAnswer> {
        let context = &caller.context;
        let fences = context.fences.iter().map(|fence| Fence {
            token: fence.token,
            resource: fence.resource.to_string(),
        });
        let client = self.0(context)?
            .acting_for(context.session.as_deref(), context.program.as_deref())
            .standing_on(&fences.collect::<Vec<_>>());
        request.send(client).await
    }
}
