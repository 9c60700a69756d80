//! `ZoneClient`, the typed interface through which a protocol sends one caller's requests to a
//! dispatcher.

use std::sync::Arc;

use futures::stream::BoxStream;
use nexus_api::Streamed;
use nexus_kernel::Result;
use nexus_proto::Wire;
use nexus_service_api::Context;

use crate::{Answering, AnyRequest, Caller, Dispatcher, Idempotency, Items, Notes, Request};

/// A handle that sends requests to a zone as one caller. It is the only access that a protocol has
/// to the zone.
#[derive(Clone, nexus_macros::SendSync)]
pub struct ZoneClient {
    dispatcher: Arc<dyn Dispatcher>,
    caller: Caller,
}

impl ZoneClient {
    /// Creates a client that sends requests to `dispatcher` as the caller in `context`.
    #[must_use]
    pub fn new(dispatcher: Arc<dyn Dispatcher>, context: Context) -> Self {
        let caller = Caller::new(context);
        Self { dispatcher, caller }
    }

    /// Sets the idempotency key, for a protocol message that makes a single change.
    #[must_use]
    pub fn with_idempotency(mut self, idempotency: Option<Idempotency>) -> Self {
        self.caller.idempotency = idempotency;
        self
    }

    /// Sends all requests into the mount that these mount points lead to; see [`Caller::via`].
    #[must_use]
    pub fn via(mut self, via: Vec<u64>) -> Self {
        self.caller.via = via;
        self
    }

    /// Begins to note how far the changes of this client are replicated, and which mounts it misses.
    pub fn take_notes(&mut self) -> Arc<Notes> {
        let note = Arc::new(Notes::new(Arc::clone(&self.dispatcher)));
        self.dispatcher = note.clone();
        note
    }

    /// Returns the context of the caller.
    #[must_use]
    pub fn context(&self) -> &Context {
        &self.caller.context
    }

    /// Runs an operation.
    ///
    /// # Errors
    ///
    /// Returns the errors of the operation.
    pub async fn call<R: Request>(&self, request: R) -> Result<R::Answer> {
        Ok(self.dispatch(AnyRequest::new(request)).await?.into_inner())
    }

    /// Runs an operation whose response is a stream.
    ///
    /// # Errors
    ///
    /// Returns the errors of the operation. An error can also arrive as the last item of the
    /// stream.
    pub async fn stream<O>(&self, request: O) -> Result<BoxStream<'static, Result<O::Item>>>
    where
        O: Streamed<Item: Wire> + Wire,
    {
        self.call(Items(request)).await
    }

    /// Runs an operation whose type is known only at run time.
    #[must_use]
    pub fn dispatch(&self, request: AnyRequest) -> Answering<'_> {
        self.dispatcher.dispatch(&self.caller, request)
    }
}
