//! Typed calls for one caller.

use std::sync::Arc;

use futures::stream::BoxStream;
use nexus_api::Streamed;
use nexus_kernel::Result;
use nexus_proto::Wire;
use nexus_service_api::Context;

use crate::{Answering, AnyRequest, Caller, Dispatcher, Idempotency, Items, Request};

/// A zone as one caller reaches it. This is all that a protocol gets.
#[derive(Clone, nexus_macros::SendSync)]
pub struct ZoneClient {
    dispatcher: Arc<dyn Dispatcher>,
    caller: Caller,
}

impl ZoneClient {
    /// Sends the requests of `context` to `dispatcher`.
    #[must_use]
    pub fn new(dispatcher: Arc<dyn Dispatcher>, context: Context) -> Self {
        let idempotency = None;
        let caller = Caller {
            context,
            idempotency,
        };
        Self { dispatcher, caller }
    }

    /// The same, for a message that makes one change and may have named it.
    #[must_use]
    pub fn with_idempotency(mut self, idempotency: Option<Idempotency>) -> Self {
        self.caller.idempotency = idempotency;
        self
    }

    /// Who calls.
    #[must_use]
    pub fn context(&self) -> &Context {
        &self.caller.context
    }

    /// Runs an operation.
    ///
    /// # Errors
    ///
    /// Those of the operation.
    pub async fn call<R: Request>(&self, request: R) -> Result<R::Answer> {
        Ok(self.dispatch(AnyRequest::new(request)).await?.into_inner())
    }

    /// Runs an operation that answers with a stream.
    ///
    /// # Errors
    ///
    /// Those of the operation, which may also end the stream.
    pub async fn stream<O>(&self, request: O) -> Result<BoxStream<'static, Result<O::Item>>>
    where
        O: Streamed<Item: Wire> + Wire,
    {
        self.call(Items(request)).await
    }

    /// Runs an operation that is known only at run time.
    #[must_use]
    pub fn dispatch(&self, request: AnyRequest) -> Answering<'_> {
        self.dispatcher.dispatch(&self.caller, request)
    }
}
