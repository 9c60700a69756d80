//! `console`: opens the node's web console through a one-time sign-in link.

use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use http::{HeaderMap, Request, StatusCode};
use http_body_util::{BodyExt, Empty, Limited};
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use nexus_client::{Error, Kind, Result, Trust};
use serde_json::{Value, json};

use crate::app::App;
use crate::format::printable;

const ANSWER_WITHIN: Duration = Duration::from_secs(15);
const ANSWER_BYTES_MAX: usize = 64 << 10;

#[derive(Args, Debug)]
#[command(after_help = "\
The link signs one browser in with the identity and rights of your API key, for 12 hours. It works
once, within five minutes. The variable BROWSER names the program that opens it.

Examples:
  nexus console
  nexus console --print      Get a link for a browser on another machine")]
pub struct Console {
    /// Print the link instead of opening it; --json does so too
    #[arg(long)]
    print: bool,
}

impl Console {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        if app.on_behalf_of().is_some() {
            return Err(Error::invalid(
                "the console always acts as the holder of the key; omit --as",
            ));
        }
        // This reports a wrong URL, certificate or key as every other command does.
        app.client().await?.whoami().await?;
        let (trust, headers) = (app.trust().await?, app.headers()?);
        let url = link(app.url(), trust, &headers).await?;
        if self.print || app.out.is_json() {
            return app.out.show(|| json!({ "url": url }), |_| printable(&url));
        }
        crate::browser::open(&url)
    }
}

/// Returns a link to the first of the listed nodes that responds. The last URL carries the zone.
async fn link(urls: &str, trust: Trust, headers: &HeaderMap) -> Result<String> {
    let urls = urls.trim().trim_end_matches('/');
    let (nodes, zone) = urls.split_at(urls.rfind("/zone:").unwrap_or(urls.len()));
    let mut failure = no_response("no URL was given");
    for node in nodes.split(',') {
        let node = node.split("/zone:").next().unwrap_or(node);
        let node = node.trim().trim_end_matches('/');
        let asking = request_link(format!("{node}{zone}/auth/link"), trust, headers);
        let answer = tokio::time::timeout(ANSWER_WITHIN, asking).await;
        match answer.unwrap_or_else(|late| Err(no_response(late))) {
            Ok(path) => return Ok(format!("{node}{path}")),
            Err(error) if error.kind() == Kind::Unavailable => failure = error.with("url", node),
            Err(error) => return Err(error.with("url", node)),
        }
    }
    Err(failure)
}

async fn request_link(url: String, trust: Trust, headers: &HeaderMap) -> Result<String> {
    let is_http = url.starts_with("http://") || url.starts_with("https://");
    let request = Request::post(url).body(Empty::<Bytes>::new()).ok();
    let mut request = request.filter(|_| is_http).ok_or_else(|| {
        Error::invalid("a browser needs an http:// or https:// URL; pass one with --url")
    })?;
    request.headers_mut().clone_from(headers);
    let connector = HttpsConnectorBuilder::new().with_tls_config(trust.tls_config());
    let connector = connector.https_or_http().enable_http1().build();
    let client: Client<_, Empty<Bytes>> = Client::builder(TokioExecutor::new()).build(connector);
    let response = client.request(request).await.map_err(no_response)?;
    if response.status() == StatusCode::NOT_FOUND {
        return Err(Error::unsupported(
            "this node has no console; upgrade the node",
        ));
    }
    let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX);
    let body = body.collect().await.map_err(no_response)?.to_bytes();
    let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
    if let Some(path) = answer["url"].as_str().filter(|path| path.starts_with('/')) {
        return Ok(path.to_owned());
    }
    let kind = answer["error"]["kind"].as_str().and_then(Kind::from_name);
    let kind = kind.unwrap_or(Kind::Unavailable);
    let message = answer["error"]["message"].as_str();
    let message = message.unwrap_or("the response contains no sign-in link; check the URL");
    Err(Error::new(kind, message.to_owned()))
}

fn no_response(problem: impl std::fmt::Display) -> Error {
    Error::unavailable("the node does not respond; check that it is running")
        .with("problem", problem)
}
