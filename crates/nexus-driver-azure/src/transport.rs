//! The HTTP client that the Azure SDK is given. Unlike the SDK's default client, it reports the
//! progress of uploads and downloads.

use std::sync::Arc;

use async_trait::async_trait;
use azure_core::error::ErrorKind;
use azure_core::http::headers::Headers;
use azure_core::http::{AsyncRawResponse, Body, HttpClient, Method, Request, Transport, Url};
use futures::TryStreamExt;
use nexus_kernel::Result;
use nexus_outbound::{Policy, Trust, http_client};
use nexus_store_api::Progress;

pub(crate) fn transport(url: &Url) -> Result<Transport> {
    let http = http_client(Policy::for_service(url), Trust::for_url(url), |http| http)?;
    Ok(Transport::new(Arc::new(Reporting(http))))
}

#[derive(Debug)]
struct Reporting(reqwest::Client);

#[async_trait]
impl HttpClient for Reporting {
    async fn execute_request(&self, request: &Request) -> azure_core::Result<AsyncRawResponse> {
        let Body::Bytes(body) = request.body() else {
            unreachable!("this driver sends bodies from memory");
        };
        let method = request.method().to_string().parse().map_err(failed)?;
        let mut outgoing = self.0.request(method, request.url().clone());
        for (name, value) in request.headers().iter() {
            if name.as_str() != "content-length" {
                outgoing = outgoing.header(name.as_str(), value.as_str());
            }
        }
        // Azure returns 411 for a PUT without `Content-Length`, such as a copy, and hyper does not
        // add the header to an empty body.
        if !body.is_empty() || matches!(request.method(), Method::Put | Method::Post) {
            outgoing = outgoing.header("content-length", body.len());
        }
        let progress = Progress::current();
        if !body.is_empty() {
            let pieces = progress.clone().body(vec![body.clone()]);
            outgoing = outgoing.body(reqwest::Body::wrap_stream(pieces));
        }
        let answer = outgoing.send().await.map_err(failed)?;
        let mut headers = Headers::new();
        for (name, value) in answer.headers() {
            let value = String::from_utf8_lossy(value.as_bytes());
            headers.insert(name.as_str().to_owned(), value.into_owned());
        }
        let status = answer.status().as_u16().into();
        let body = answer.bytes_stream().inspect_ok(move |_| progress.moved());
        let body = Box::pin(body.map_err(failed));
        Ok(AsyncRawResponse::new(status, headers, body))
    }
}

fn failed(error: impl std::error::Error + Send + Sync + 'static) -> azure_core::Error {
    azure_core::Error::new(ErrorKind::Io, error)
}
