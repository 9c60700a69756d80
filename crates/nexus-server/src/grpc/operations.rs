//! The operations of the table as methods of gRPC.

use std::collections::BTreeSet;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use axum::routing::any;
use bytes::Bytes;
use futures::future::BoxFuture;
use nexus_proto::Encoded;
use tonic::server::{Grpc, ServerStreamingService, UnaryService};
use tonic::{Request, Status};

use super::{Answers, FEW_NAMES_BYTES_MAX, MANY_NAMES_BYTES_MAX, Reply, answers, caller, status};
use crate::once::Once;
use crate::shared::Shared;
use nexus_app::encoded::Served;

pub(super) fn router(table: &'static [Served]) -> Router<Shared> {
    let mut router = Router::new();
    let mut services = BTreeSet::new();
    let methods = table.iter().filter(|served| !served.row.method.is_empty());
    for served in methods {
        let serve = move |State(shared): State<Shared>, request: http::Request<Body>| {
            answer(shared, served, request)
        };
        let method = served.row.method;
        services.extend(method.split('/').next());
        router = router.route(&format!("/nexus.v1.{method}"), any(serve));
    }
    for service in services {
        router = router.route(&format!("/nexus.v1.{service}/{{*method}}"), any(unknown));
    }
    router
}

/// A method that the service does not have.
async fn unknown() -> Response {
    let unknown = Status::unimplemented("there is no such method");
    unknown.into_http()
}

async fn answer(shared: Shared, served: &'static Served, request: http::Request<Body>) -> Response {
    let bytes_max = bytes_max(served).min(shared.app.limits.message_bytes_max);
    let mut grpc = Grpc::new(Encoded).max_decoding_message_size(bytes_max);
    let is_stream = served.message.is_none();
    let asked = Asked { shared, served };
    let response = match is_stream {
        true => grpc.server_streaming(asked, request).await,
        false => grpc.unary(asked, request).await,
    };
    response.map(Body::new)
}

/// Largest message that a method takes: more is refused before it is read.
fn bytes_max(served: &Served) -> usize {
    match served.row.method.split_once('/') {
        Some(("Files", _) | ("Skills", "Import")) => usize::MAX,
        Some(("Undo" | "Search" | "Memories" | "Learning" | "Contexts", _)) => MANY_NAMES_BYTES_MAX,
        _ => FEW_NAMES_BYTES_MAX,
    }
}

struct Asked {
    shared: Shared,
    served: &'static Served,
}

impl UnaryService<Bytes> for Asked {
    type Response = Bytes;
    type Future = BoxFuture<'static, Reply<Bytes>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let (shared, served) = (self.shared.clone(), self.served);
        Box::pin(async move {
            let once = Once::of(request.extensions());
            let (context, ask) = caller(request)?;
            let codec = served.message.as_ref().ok_or_else(super::internal)?;
            let once = once.map(|once| once.asking(&ask).into_idempotency());
            let zone = shared.client(context).with_idempotency(once);
            let answer = codec.call(&zone, ask).await.map_err(status)?;
            Ok(tonic::Response::new(answer))
        })
    }
}

impl ServerStreamingService<Bytes> for Asked {
    type Response = Bytes;
    type ResponseStream = Answers<Bytes>;
    type Future = BoxFuture<'static, Reply<Self::ResponseStream>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let (shared, served) = (self.shared.clone(), self.served);
        Box::pin(async move {
            let (context, ask) = caller(request)?;
            let codec = served.message_items.as_ref().ok_or_else(super::internal)?;
            let items = codec.call(&shared.client(context), ask).await;
            let items = answers(items.map_err(status)?, |item| item);
            Ok(tonic::Response::new(items))
        })
    }
}
