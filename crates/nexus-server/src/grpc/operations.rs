//! Serves the operations of the operation table as gRPC methods.

use std::collections::BTreeSet;

use axum::Router;
use axum::body::Body;
use axum::extract::Extension;
use axum::response::Response;
use axum::routing::any;
use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryFutureExt, TryStreamExt, stream};
use nexus_api::{REPLICATION_HEADER, Retry};
use nexus_app::encoded::{self, Reply, Served};
use nexus_dispatch::SkippedDocuments;
use nexus_kernel::Result;
use nexus_proto::Encoded;
use nexus_resources::memory::Reservation;
use tonic::codec::{Codec, EncodeBuf, Encoder};
use tonic::metadata::AsciiMetadataValue;
use tonic::server::Grpc;
use tonic::{Request, Status};
use tower::service_fn;

use super::{FEW_NAMES_BYTES_MAX, server, status};
use crate::protocol::Protocol;
use crate::shared::Shared;
use crate::skipped_documents;

/// The size limit for messages from a mount. A mount splits its writes to fit this limit,
/// regardless of the node's limit.
pub(super) const INODES_BYTES_MAX: usize = 4 << 20;
/// The size limit for messages that may list ten thousand paths.
const MANY_NAMES_BYTES_MAX: usize = 8 << 20;

pub(super) fn router(table: &'static [Served]) -> Router {
    let mut router = Router::new();
    let mut services = BTreeSet::from(["Archive"]);
    let methods = table.iter().filter(|served| !served.row.method.is_empty());
    for served in methods {
        let serve = move |Extension(shared), request| answer(shared, served, request);
        let method = served.row.method;
        services.extend(method.split('/').next());
        router = router.route(&format!("/nexus.v1.{method}"), any(serve));
    }
    let unknown = || async { Status::unimplemented("there is no such method").into_http::<Body>() };
    for service in services {
        router = router.route(&format!("/nexus.v1.{service}/{{*method}}"), any(unknown));
    }
    router
}

pub(super) async fn answer(
    shared: Shared,
    served: &'static Served,
    mut request: http::Request<Body>,
) -> Response {
    let _reserved = match reserve_message(&shared, request.body_mut()).await {
        Ok(reserved) => reserved,
        Err(error) => return Protocol::Grpc.refuse(error),
    };
    let response = match (&served.message, &served.message_items) {
        (Some(codec), _) => {
            let service =
                service_fn(|message| call(&shared, served, codec, message).map_err(status));
            let mut server = server_of(&shared, served, Replies);
            server.unary(service, request).boxed().await
        }
        (None, Some(codec)) => {
            let items = |items: encoded::EncodedItems| items.map_err(status).boxed();
            let service = service_fn(|message| {
                call(&shared, served, codec, message)
                    .map_ok(move |response| response.map(items))
                    .map_err(status)
            });
            let mut server = server_of(&shared, served, Encoded);
            server.server_streaming(service, request).boxed().await
        }
        (None, None) => super::internal().into_http(),
    };
    let mut response = response.map(Body::new);
    match response.extensions_mut().remove::<SkippedDocuments>() {
        Some(skipped) => skipped_documents::in_trailer(response, skipped),
        None => response,
    }
}

/// Reserves memory for the first message of a body, which begins with a flag and the message's length.
async fn reserve_message(shared: &Shared, body: &mut Body) -> Result<Reservation> {
    const PREFIX_BYTES: usize = 5;
    let (mut rest, mut first, mut prefix) = (
        std::mem::take(body).into_data_stream().fuse(),
        Vec::new(),
        Vec::new(),
    );
    while prefix.len() < PREFIX_BYTES
        && first.last().is_none_or(Result::is_ok)
        && let Some(piece) = rest.next().await
    {
        prefix.extend(piece.iter().flatten().take(PREFIX_BYTES));
        first.extend(Some(piece).filter(|it| !it.as_ref().is_ok_and(Bytes::is_empty)));
    }
    *body = Body::from_stream(stream::iter(first).chain(rest));
    let length = match prefix[..] {
        [_, a, b, c, d, ..] => u32::from_be_bytes([a, b, c, d]),
        _ => 0,
    };
    shared.common.buffers.reserve_incoming(length.into()).await
}

fn server_of<C: Codec>(shared: &Shared, served: &Served, codec: C) -> Grpc<C> {
    let bytes_max = match served.row.method.split_once('/') {
        Some(("Inodes", _)) => return Grpc::new(codec).max_decoding_message_size(INODES_BYTES_MAX),
        // The margin is for the envelope.
        Some(("SiteLink", _)) => nexus_app::mechanisms::SITE_MESSAGE_BYTES_MAX + 1024,
        Some(("Files", _) | ("Skills", "Import")) => usize::MAX,
        Some(("Undo" | "Search" | "Memories" | "Learning" | "Contexts", _)) => MANY_NAMES_BYTES_MAX,
        _ => FEW_NAMES_BYTES_MAX,
    };
    server(shared, codec, bytes_max)
}

async fn call<A>(
    shared: &Shared,
    served: &Served,
    codec: &encoded::Codec<A>,
    request: Request<Bytes>,
) -> Result<tonic::Response<A>> {
    // Hash the body only for operations that use an idempotency key. Hashing a mount's writes would
    // waste time.
    let hashed = (served.policy.retry == Retry::WithKey).then_some(&request.get_ref()[..]);
    let mut zone = shared.client_of(request.extensions(), hashed)?;
    let notes = zone.take_notes();
    let mut response = tonic::Response::new(codec.call(&zone, request.into_inner()).await?);
    notes.left_out.write_to(response.metadata_mut().as_mut());
    if let Some(skipped) = notes.skipped_documents() {
        response.extensions_mut().insert(skipped);
    }
    if let Some(level) = notes.level() {
        response.metadata_mut().insert(
            REPLICATION_HEADER,
            AsciiMetadataValue::from_static(level.as_str()),
        );
    }
    Ok(response)
}

/// A codec that receives a message as raw bytes, and sends a [`Reply`].
struct Replies;

impl Codec for Replies {
    type Encode = Reply;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Encoded;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Encoded {
        Encoded
    }
}

impl Encoder for Replies {
    type Item = Reply;
    type Error = Status;

    fn encode(&mut self, reply: Reply, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        reply(out);
        Ok(())
    }
}
