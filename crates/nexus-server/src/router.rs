//! Combines the routes and middleware of all protocols into one router.

use std::sync::LazyLock;

use axum::Router;
use axum::extract::{Extension, Request};
use axum::handler::Handler;
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Redirect, Response};
use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use http::header::{ACCEPT_ENCODING, ACCEPT_RANGES, CONTENT_TYPE};
use http::{Extensions, HeaderMap, Method, StatusCode};
use nexus_kernel::Error;
use tower::{Layer, Service, ServiceExt};
use tower_http::compression::CompressionLayer;
use tower_http::compression::predicate::{Predicate, SizeAbove};

use crate::auth::{ZONE_HEADERS, require_key};
use crate::observe::observe;
use crate::rest::Problem;
use crate::shared::Shared;
use crate::{App, Services, s3, s3_request};
use crate::{authzen, browsers, console, cross_origin, grpc, health, mcp, oauth, rest, rpc};
use nexus_app::encoded::{Served, catalog};

/// Returns a router that serves all protocols for `app`.
///
/// The router handles HTTP/1.1 and HTTP/2 requests. [`serve`](crate::serve) runs it on a listener,
/// with limits on connections.
pub fn router(app: App) -> Router {
    let shared = Shared::new(app, Services::default());
    ROUTES.clone().layer(Extension(shared))
}

/// All zones share one router, because it takes half a megabyte. Each request carries the state of
/// its zone as an extension.
static ROUTES: LazyLock<Router> = LazyLock::new(routes);

/// Passes a request to its handler in a zone.
pub(crate) async fn route(zone: Shared, mut request: Request) -> Response {
    if s3_request::is_s3(&request) {
        return Box::pin(route_s3(zone, request)).await;
    }
    static CROSS_ORIGIN: LazyLock<Router> =
        LazyLock::new(|| ROUTES.clone().layer(from_fn(cross_origin::allow)));
    let is_plain = zone.services.origins.is_empty() && !cross_origin::is_allowed(&zone, &request);
    if is_plain
        && request.method() == Method::POST
        && let Some(served) = grpc::served_at(request.uri().path())
    {
        return route_grpc(zone, served, request).await;
    }
    let router = match is_plain {
        true => ROUTES.clone(),
        false => CROSS_ORIGIN.clone(),
    };
    request.extensions_mut().insert(zone);
    let Ok(response) = router.oneshot(request).await;
    response
}

/// Takes a gRPC call through the steps of [`with_key`] without the router, whose layers would each
/// be cloned and allocate a future.
fn route_grpc(
    zone: Shared,
    served: &'static Served,
    request: Request,
) -> BoxFuture<'static, Response> {
    Box::pin(async move {
        let own = zone.clone();
        let handle = move |request: Request| grpc::answer(own, served, request).boxed();
        observe(&zone, request, |request| {
            require_key(&zone, request, handle)
        })
        .await
    })
}

async fn route_s3(zone: Shared, mut request: Request) -> Response {
    if zone.services.origins.is_empty() {
        return s3::respond(Extension(zone), request).await;
    }
    request.extensions_mut().insert(zone);
    Handler::call(s3::respond.layer(from_fn(cross_origin::allow)), request, ()).await
}

/// Takes the S3 requests from those that match no route.
async fn divert_s3(zone: Extension<Shared>, mut request: Request, next: Next) -> Response {
    if zone.services.s3.is_none() || !s3_request::looks_like_s3(&request) {
        return next.run(request).await;
    }
    request.extensions_mut().insert(s3_request::Recognised);
    s3::respond(zone, request).await
}

fn routes() -> Router {
    // `merge` inserts each route of its argument again, so the large router comes first.
    let compressed = rest::router()
        .merge(rpc::router())
        .layer(from_fn(with_key::<true>));
    let uncompressed = mcp::router()
        .merge(authzen::router())
        .merge(browsers::router())
        .merge(oauth::router())
        .merge(crate::scim::router())
        .merge(rest::links::router())
        .merge(rest::triggers::router())
        .merge(grpc::router(catalog()))
        .layer(from_fn(with_key::<false>));
    let observed = from_fn(without_key);
    let public = health::router()
        .merge(console::router())
        .merge(rest::described())
        .merge(rpc::described())
        .layer(observed.clone());
    compressed
        .merge(uncompressed)
        .merge(public)
        .fallback(unknown.layer(observed.clone()).layer(from_fn(divert_s3)))
        .method_not_allowed_fallback(wrong_method.layer(observed))
        // This turns the handlers into services now, instead of for each request.
        .with_state(())
}

/// The middleware of a route that needs a key. Its steps are plain calls within one axum layer,
/// because each layer costs a request several allocations.
async fn with_key<const COMPRESSES: bool>(
    Extension(shared): Extension<Shared>,
    request: Request,
    mut next: Next,
) -> Response {
    let handle = move |request: Request| {
        if !COMPRESSES || !request.headers().contains_key(ACCEPT_ENCODING) {
            return Service::call(&mut next, request);
        }
        let response = json_compression().layer(next).oneshot(request);
        response.map_ok(IntoResponse::into_response).boxed()
    };
    let handle = |request| handle(request).unwrap_or_else(|never| match never {});
    observe(&shared, request, |request| {
        require_key(&shared, request, handle)
    })
    .await
}

async fn without_key(
    Extension(shared): Extension<Shared>,
    request: Request,
    next: Next,
) -> Response {
    observe(&shared, request, |request| next.run(request)).await
}

async fn unknown(
    Extension(shared): Extension<Shared>,
    method: Method,
    uri: http::Uri,
    headers: HeaderMap,
) -> Response {
    if console::is_wanted(&method, &uri, &headers) {
        // A relative URL keeps any path that a proxy has removed.
        let is_bare = uri
            .path_and_query()
            .is_some_and(|it| it.as_str() == console::BARE_ZONE);
        let is_below_zone = headers.contains_key(ZONE_HEADERS[0]) && !is_bare;
        let root = if is_below_zone { ".." } else { "." };
        let console = console::path(&shared.app.zone_id);
        return Redirect::to(&format!("{root}{console}")).into_response();
    }
    let error = Error::not_found("there is no such route; see /api/v2/openapi.json");
    Problem(error.with("address", uri.path())).into_response()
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
