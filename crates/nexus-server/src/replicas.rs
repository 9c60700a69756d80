//! Serves the requests that other sites forward to a zone that this site leads. A connection is
//! authenticated for one zone, and no URL, header or key can select another.

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::Request;
use axum::response::Response;
use futures::FutureExt;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use nexus_app::{ConsistencyLevel, Replicas};
use nexus_kernel::Error;
use nexus_macros::compile_once;
use tokio::task::JoinSet;

use crate::front::serve_in_other;
use crate::protocol::Protocol;
use crate::request_body::complete_or_failing;
use crate::request_class::RequestClass;
use crate::shared::{Common, FromMember, FromSite};

/// One connection carries the requests and watches of all clients of a site.
const STREAMS_MAX: u32 = 100_000;

/// Serves until the future is dropped, which also closes the connections.
#[compile_once]
pub(crate) async fn serve(
    common: Common,
    replicas: Option<Arc<Replicas>>,
    mut builder: Builder<TokioExecutor>,
) {
    let Some(replicas) = replicas else {
        return;
    };
    builder
        .http2()
        .max_concurrent_streams(STREAMS_MAX)
        .max_local_error_reset_streams(None);
    let mut connections = JoinSet::new();
    while let Some((zone, stream)) = replicas.groups.accept().await {
        let (common, replicas) = (common.clone(), Arc::clone(&replicas));
        let service = tower::service_fn(move |request| {
            respond(
                common.clone(),
                Arc::clone(&replicas),
                zone.clone(),
                complete_or_failing(request),
            )
            .map(Ok::<_, Infallible>)
        });
        let serving =
            builder.serve_connection(TokioIo::new(stream), TowerToHyperService::new(service));
        connections.spawn(serving.into_owned());
        while connections.try_join_next().is_some() {}
    }
}

#[compile_once]
async fn respond(
    common: Common,
    replicas: Arc<Replicas>,
    zone: String,
    mut request: Request,
) -> Response {
    let protocol = Protocol::of_request(&request);
    if protocol != Protocol::Grpc {
        return protocol.refuse(Error::unsupported(
            "sites forward only gRPC calls to each other",
        ));
    }
    request.extensions_mut().insert(FromMember);
    request.extensions_mut().insert(FromSite);
    let change =
        (RequestClass::of(&request) == RequestClass::Change).then(ConsistencyLevel::of_change);
    let level = change.unwrap_or_else(ConsistencyLevel::now);
    match replicas.enter_as_leader(&zone, level).await {
        Ok(open) => serve_in_other(&common, open, request, change).await,
        Err(error) => protocol.refuse(error),
    }
}
