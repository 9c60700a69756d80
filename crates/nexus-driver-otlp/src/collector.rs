//! The way to a collector of traces.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use nexus_kernel::Result;
use opentelemetry_http::{Bytes, HttpClient, HttpError, Request, Response};
use reqwest::redirect::Policy;
use reqwest::{Client, Url};

/// From connecting to the head of the answer.
const DEADLINE: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Collector {
    http: Client,
    url: Url,
    is_away: AtomicBool,
}

impl Collector {
    pub(crate) fn at(url: Url) -> Result<Self> {
        // Refused when there is one, which is as good.
        #[expect(
            deprecated,
            reason = "ring is the one provider here, and has no post-quantum algorithms"
        )]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let mut http = Client::builder()
            .redirect(Policy::none())
            .timeout(DEADLINE)
            // A connection would not outlive the runtime of its call.
            .pool_max_idle_per_host(0);
        if url.scheme() == "http" {
            // Certificates are of no use, and the machine may have none.
            http = http.tls_certs_only([]);
        }
        Ok(Self {
            http: http.build().map_err(crate::error::no_client)?,
            url,
            is_away: AtomicBool::new(false),
        })
    }

    /// Blocks the thread that sends traces. That has no runtime, and the node's is gone when the last are sent.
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
                    "the collector takes no traces; they are dropped until it does"
                );
            }
            (true, None) => tracing::info!("the collector takes traces again"),
            _ => {}
        }
        sent
    }
}
