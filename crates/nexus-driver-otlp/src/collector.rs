//! The HTTP client that posts traces to the collector, and logs when the collector fails or
//! recovers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use nexus_kernel::Result;
use nexus_outbound::{Policy, Trust, http_client};
use opentelemetry_http::{Bytes, HttpClient, HttpError, Request, Response};
use reqwest::{Client, Url};

/// The timeout from the start of connecting until the response headers arrive.
const DEADLINE: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Collector {
    http: Client,
    url: Url,
    is_away: AtomicBool,
}

impl Collector {
    pub(crate) fn at(url: Url) -> Result<Self> {
        let http = http_client(Policy::for_service(&url), Trust::for_url(&url), |http| {
            // Each request has its own runtime, so a pooled connection would be unusable afterwards.
            http.timeout(DEADLINE).pool_max_idle_per_host(0)
        })?;
        Ok(Self {
            http,
            url,
            is_away: AtomicBool::new(false),
        })
    }

    /// Posts a request, blocking the exporter's thread. It creates its own runtime, because that
    /// thread has none and the node's runtime has already stopped when the last traces are sent.
    fn post(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let (head, body) = request.into_parts();
        let post = self
            .http
            .post(self.url.clone())
            .headers(head.headers)
            .body(body);
        let answer = runtime.block_on(async { post.send().await });
        let answer = answer.map_err(reqwest::Error::without_url)?;
        let mut response = Response::new(Bytes::new());
        *response.status_mut() = answer.status();
        *response.headers_mut() = answer.headers().clone();
        Ok(response)
    }
}

#[async_trait]
impl HttpClient for Collector {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let sent = self.post(request);
        let problem = match &sent {
            Ok(answer) if answer.status().is_success() => None,
            Ok(answer) => Some(answer.status().to_string()),
            Err(error) => Some(format!("{error:?}")),
        };
        match (
            self.is_away.swap(problem.is_some(), Ordering::Relaxed),
            problem,
        ) {
            (false, Some(problem)) => {
                tracing::warn!(
                    problem,
                    "cannot send traces to the collector; they are dropped until it \
                     recovers"
                );
            }
            (true, None) => tracing::info!("the collector is accepting traces again"),
            _ => {}
        }
        sent
    }
}
