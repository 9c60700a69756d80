//! Serves gRPC to a client in the same process, without a socket or an API key.

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::Response;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use nexus_app::encoded::catalog;
use nexus_app::{App, Services};
use nexus_service_api::Context;
use tokio::io::{DuplexStream, duplex};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::auth::{attach, with_headers};
use crate::grpc;
use crate::observe::{RequestId, request_id};
use crate::protocol::Protocol;
use crate::shared::Shared;

/// The number of bytes that a connection buffers in each direction.
const BUFFER_BYTES: usize = 1 << 20;

/// A server whose every caller has one fixed context. A node's own FUSE mount reaches mounted zones
/// through it, in the same way as a mount on another machine.
#[doc(hidden)]
pub struct InProcess {
    shared: Shared,
    router: Router,
    stopped: CancellationToken,
    _stops_when_dropped: DropGuard,
}

impl InProcess {
    /// Creates the server for a root zone.
    #[must_use]
    pub fn new(app: App, services: Services, context: Context) -> Self {
        let (shared, stopped) = (Shared::new(app, services), CancellationToken::new());
        shared.start_sweeping_handles(stopped.clone());
        shared.start_resolving_parts();
        let as_caller = middleware::from_fn_with_state((shared.clone(), context), admit);
        Self {
            router: grpc::router(catalog()).layer(as_caller).with_state(()),
            shared,
            _stops_when_dropped: stopped.clone().drop_guard(),
            stopped,
        }
    }

    /// Ends all connections, and closes the files that are still open and the other zones.
    pub async fn stop(&self) {
        self.stopped.cancel();
        self.shared.stop().await;
    }

    /// Opens a connection, which is served until this value is dropped.
    #[must_use]
    pub fn connect(&self) -> DuplexStream {
        let (client, server) = duplex(BUFFER_BYTES);
        let service = TowerToHyperService::new(self.router.clone());
        tokio::spawn(self.stopped.clone().run_until_cancelled_owned(async move {
            let builder = Builder::new(TokioExecutor::new());
            if let Err(error) = builder
                .serve_connection(TokioIo::new(server), service)
                .await
            {
                tracing::debug!(error, "a connection within the process failed");
            }
        }));
        client
    }
}

async fn admit(
    State((shared, context)): State<(Shared, Context)>,
    mut request: Request,
    next: Next,
) -> Response {
    // A mount recognises its own changes by the request id that it sends.
    match request_id(&shared, &request) {
        Ok(id) => request.extensions_mut().insert(RequestId(id)),
        Err(error) => return Protocol::Grpc.refuse(error),
    };
    let (mut parts, body) = request.into_parts();
    parts.extensions.insert(shared.clone());
    match with_headers(&shared, &parts, context).and_then(|it| attach(&shared, &mut parts, it)) {
        Ok(()) => next.run(Request::from_parts(parts, body)).await,
        Err(error) => Protocol::Grpc.refuse(error),
    }
}
