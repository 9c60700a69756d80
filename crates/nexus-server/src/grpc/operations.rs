//! The operations of the table as methods of gRPC.

use std::collections::BTreeSet;
use std::sync::Arc;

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
use crate::app::Shared;
use crate::once::Once;
use crate::operations::{Call, Form, Served};

pub(super) fn router(table: &[Arc<Served>]) -> Router<Shared> {
    let mut router = Router::new();
    let mut services = BTreeSet::new();
    let methods = table.iter().filter(|served| !served.row.method.is_empty());
    for served in methods {
        let asked = Arc::clone(served);
        let serve = move |State(shared): State<Shared>, request: http::Request<Body>| {
            let served = Arc::clone(&asked);
            async move { answer(shared, served, request).await }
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

async fn answer(shared: Shared, served: Arc<Served>, request: http::Request<Body>) -> Response {
    let bytes_max = bytes_max(&served).min(shared.app.limits.message_bytes_max);
    let mut grpc = Grpc::new(Encoded).max_decoding_message_size(bytes_max);
    let is_stream = served.whole.is_none();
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
    served: Arc<Served>,
}

impl UnaryService<Bytes> for Asked {
    type Response = Bytes;
    type Future = BoxFuture<'static, Reply<Bytes>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let (shared, served) = (self.shared.clone(), Arc::clone(&self.served));
        Box::pin(async move {
            let once = Once::of(request.extensions());
            let (context, ask) = caller(request)?;
            let run = served.whole.as_ref().ok_or_else(super::internal)?;
            let call = Call::new(context, shared).once(&served.row, once, &ask);
            let answer = run(call, Form::Message, ask).await;
            let answer = answer.map_err(status)?;
            Ok(tonic::Response::new(answer.bytes))
        })
    }
}

impl ServerStreamingService<Bytes> for Asked {
    type Response = Bytes;
    type ResponseStream = Answers<Bytes>;
    type Future = BoxFuture<'static, Reply<Self::ResponseStream>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let (shared, served) = (self.shared.clone(), Arc::clone(&self.served));
        Box::pin(async move {
            let (context, ask) = caller(request)?;
            let run = served.items.as_ref().ok_or_else(super::internal)?;
            let items = run(Call::new(context, shared), Form::Message, ask).await;
            let items = answers(items.map_err(status)?, |item| item);
            Ok(tonic::Response::new(items))
        })
    }
}
