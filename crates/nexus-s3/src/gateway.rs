//! Takes a request from the server to an operation. `s3s` parses the request and verifies its
//! signature; this module adds the rules and bounds that `s3s` lacks.

use std::sync::{Arc, LazyLock};

use futures::future::BoxFuture;
use http::header::{CONNECTION, CONTENT_LENGTH, EXPECT, ORIGIN};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::BodyExt;
use nexus_dispatch::s3_gateway::{Body, S3Call};
use nexus_service_api::Context;
use s3s::config::{S3Config, StaticConfigProvider};
use s3s::service::S3ServiceBuilder;
use s3s::{HttpResponse, S3Error, S3Result, s3_error};

use crate::operations::{Address, Buckets, Operations, Query, cors_headers, finish, record};
use access::{Access, XML_BYTES_MAX};
use bodies::{FORM_BYTES_MAX, FORM_FIELDS_BYTES_MAX, Fault};

mod access;
mod bodies;
mod signatures;

static CONFIG: LazyLock<Arc<StaticConfigProvider>> = LazyLock::new(|| {
    let mut config = S3Config::default();
    config.xml_max_body_size = XML_BYTES_MAX as usize;
    config.post_object_max_file_size = FORM_BYTES_MAX;
    config.form_max_fields_size = FORM_FIELDS_BYTES_MAX;
    Arc::new(StaticConfigProvider::new(Arc::new(config)))
});

/// Serves one S3 request.
pub fn respond(
    call: Arc<dyn S3Call>,
    request: Request<Body>,
) -> BoxFuture<'static, Response<Body>> {
    Box::pin(async move {
        let (head, body) = request.into_parts();
        let address = Address::of(&head, &*call, bodies::is_form(&head));
        let is_preflight = head.method == Method::OPTIONS;
        let holds_body_back =
            head.headers.contains_key(EXPECT) && head.version < http::Version::HTTP_2;
        let is_empty = head.headers.get(CONTENT_LENGTH).is_some_and(|it| it == "0");
        let mut cors = Ok(HeaderMap::new());
        if is_preflight || head.headers.contains_key(ORIGIN) {
            cors = cors_of(&*call, &head, &address).await;
        }
        let (mut response, cors) = match cors {
            Ok(cors) if is_preflight => (HttpResponse::default(), cors),
            Err(error) if is_preflight => (error_response(error), HeaderMap::new()),
            cors => {
                let access = Access::new(Arc::clone(&call), &head, address.clone());
                let request = Request::from_parts(head, body);
                let response = serve(call, &access, address, request).await;
                let response = response.unwrap_or_else(error_response);
                access.report_refusal(&response);
                (response, cors.unwrap_or_default())
            }
        };
        response.headers_mut().extend(cors);
        // The server closes a connection whose body it has not read, and the client must not reuse it.
        // For an empty body, hyper omits `100 Continue`. The AWS CLI would then apply this response's
        // status to its next upload on the connection.
        if holds_body_back && (is_empty || !response.status().is_success()) {
            response
                .headers_mut()
                .insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response.map(BodyExt::boxed_unsync)
    })
}

/// A preflight may not show which bucket it is for, and is then allowed if any of them allows it.
async fn cors_of(call: &dyn S3Call, head: &Parts, address: &Address) -> S3Result<HeaderMap> {
    let buckets = Buckets {
        zone: call.unaudited(Context::system()),
    };
    let mut found = Ok(HeaderMap::new());
    for bucket in address.buckets(&head.uri) {
        found = cors_headers(&buckets, bucket, &head.method, &head.headers).await;
        if found.is_ok() {
            break;
        }
    }
    found
}

async fn serve(
    call: Arc<dyn S3Call>,
    access: &Access,
    address: Address,
    request: Request<Body>,
) -> S3Result<HttpResponse> {
    let (mut head, body) = request.into_parts();
    Query::attach(&head.uri, &mut head.extensions)?;
    head.extensions.insert(address.clone());
    signatures::check(&mut head, call.now())?;
    if let Some(response) = signatures::redirect_to_region(&head.headers) {
        return Ok(response);
    }
    let fault = Fault::default();
    let body = bodies::bounded(&head, body, call, &fault);
    let parsed = if bodies::is_form(&head) {
        2 * FORM_FIELDS_BYTES_MAX
    } else {
        XML_BYTES_MAX as usize
    };
    let body = record(&mut head, body, parsed);
    // `s3s` passes no request to its hooks, so each request has a service of its own.
    let mut service = S3ServiceBuilder::new(Operations);
    service.set_config(Arc::<StaticConfigProvider>::clone(&CONFIG));
    service.set_host(address);
    service.set_auth(access.clone());
    service.set_route(access.clone());
    service.set_access(access.clone());
    let service = service.build();
    let response = Box::pin(service.call(Request::from_parts(head, body))).await;
    let mut response =
        response.map_err(|_| s3_error!(InternalError, "the response could not be encoded"))?;
    if !response.status().is_success() {
        fault.check()?;
        access.check_document(&response)?;
    }
    finish(&mut response);
    Ok(response)
}

fn error_response(error: S3Error) -> HttpResponse {
    error.to_http_response().unwrap_or_else(|_| {
        let mut response = HttpResponse::default();
        *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        response
    })
}
