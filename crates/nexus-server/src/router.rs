//! Combines the routes and middleware of all protocols into one router.

use std::sync::{Arc, LazyLock};

use axum::response::Response;
use axum::{Router, middleware};
use http::header::{ACCEPT_RANGES, CONTENT_TYPE};
use http::{Extensions, HeaderMap, Method, StatusCode};
use nexus_kernel::Error;
use tower_http::compression::CompressionLayer;
use tower_http::compression::predicate::{Predicate, SizeAbove};

use crate::auth::require_key;
use crate::observe::observe;
use crate::rest::Problem;
use crate::shared::Shared;
use crate::{App, Services};
use crate::{authzen, browsers, cross_origin, grpc, health, mcp, rest, rpc};
use nexus_app::encoded::catalog;

/// Returns a router that serves all protocols for `app`.
///
/// The router handles HTTP/1.1 and HTTP/2 requests. [`serve`](crate::serve) runs it on a listener,
/// with limits on connections.
pub fn router(app: App) -> Router {
    routes(Shared::new(app, Services::default()))
}

pub(crate) fn routes(shared: Shared) -> Router {
    // Built once, because a node may have a thousand zones.
    static REST: LazyLock<Router<Shared>> = LazyLock::new(rest::router);
    // `merge` inserts each route of its argument again, so the large router comes first.
    let keyed = REST
        .clone()
        .merge(rpc::router())
        .layer(json_compression())
        .merge(mcp::router(&shared))
        .merge(authzen::router())
        .merge(browsers::router())
        .merge(rest::links::router())
        .merge(rest::triggers::router())
        .merge(grpc::router(catalog()))
        .layer(middleware::from_fn_with_state(shared.clone(), require_key));
    // Each request clones every layer once for each layer outside it, so there are few of them.
    let all = keyed
        .merge(health::router())
        .merge(rest::described())
        .merge(rpc::described())
        .fallback(unknown)
        .method_not_allowed_fallback(wrong_method)
        .layer(middleware::from_fn_with_state(shared.clone(), observe));
    let origins: Arc<[String]> = shared.services.origins.as_slice().into();
    match origins.is_empty() {
        true => all,
        false => all.layer(middleware::from_fn_with_state(origins, cross_origin::allow)),
    }
    .with_state(shared)
}

async fn unknown(uri: http::Uri) -> Problem {
    Problem(
        Error::not_found("there is no such route; see /api/v2/openapi.json")
            .with("address", uri.path()),
    )
}

async fn wrong_method(method: Method) -> Response {
    let error =
        Error::unsupported("this route does not support the method; see /api/v2/openapi.json");
    Problem(error.with("method", method)).with_status(StatusCode::METHOD_NOT_ALLOWED)
}

/// Compresses JSON responses for clients that accept gzip. Streams are not compressed, and neither
/// are file contents, which support ranges.
fn json_compression() -> CompressionLayer<impl Predicate> {
    let is_json = |_: StatusCode, _: http::Version, headers: &HeaderMap, _: &Extensions| {
        let content_type = headers.get(CONTENT_TYPE);
        let is_json = content_type.is_some_and(|value| value == "application/json");
        is_json && !headers.contains_key(ACCEPT_RANGES)
    };
    let layer = CompressionLayer::new().gzip(true);
    layer.compress_when(SizeAbove::new(1024).and(is_json))
}
