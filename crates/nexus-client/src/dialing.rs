//! Connections over TLS, and to whichever of several nodes answers.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};
use tokio_rustls::TlsConnector;
use tonic::transport::Channel;

use crate::connection::{CONNECT_TIMEOUT, endpoint, no_url, unreachable};
use crate::trust::{Refused, Trust};

pub(crate) const TLS: &str = "https://";
/// One of several nodes is left when it has been silent for so long. While it waits for a leader, it is for five seconds.
const MISSED_AFTER: Duration = Duration::from_secs(6);

#[compile_once]
impl Trust {
    /// What the node at an `https://` URL could be known by from now on: the authorities of this
    /// system if one has signed its certificate, else its fingerprint. That proves nothing about
    /// who has answered; nothing is sent.
    ///
    /// # Errors
    ///
    /// `Unavailable` if nothing answers there, `Unauthenticated` for a certificate that has expired
    /// or is an authority's for another name.
    pub async fn at_first_use(url: &str) -> Result<Self> {
        if !url.starts_with(TLS) {
            return Err(no_url(url));
        }
        let Err(error) = Dialer::new(url, Self::System)?.dial().await else {
            return Ok(Self::System);
        };
        let refused = of_tls(&error).and_then(Refused::behind);
        let stranger = refused.and_then(Refused::stranger);
        stranger.map(Self::Pinned).ok_or_else(|| failed(url, error))
    }
}

/// Of several nodes that take turns, none listens for a moment.
const TAKEOVER_WITHIN: Duration = Duration::from_secs(5);

/// A channel that checks the node again whenever it connects anew, and then begins with the next of several.
pub(crate) async fn channel(url: &str, trust: Trust) -> Result<Channel> {
    let dialer = Arc::new(Dialer::new(url, trust)?);
    let first = dialer.nodes[0].0.clone();
    // For an `https` endpoint tonic would do the handshake itself.
    let mut endpoint = endpoint(&first.to_string().replacen(TLS, "http://", 1))?.origin(first);
    if dialer.nodes.len() > 1 {
        endpoint = endpoint
            .connect_timeout(CONNECT_TIMEOUT * dialer.nodes.len() as u32)
            .http2_keep_alive_interval(MISSED_AFTER / 4)
            .keep_alive_timeout(MISSED_AFTER);
    }
    let until = Instant::now()
        + if dialer.nodes.len() > 1 {
            TAKEOVER_WITHIN
        } else {
            Duration::ZERO
        };
    let connector = tower::service_fn(move |_: Uri| {
        let dialer = Arc::clone(&dialer);
        async move { dialer.dial().await.map(TokioIo::new) }
    });
    loop {
        let channel = Box::pin(endpoint.connect_with_connector(connector.clone())).await;
        match channel.map_err(|error| failed(url, error)) {
            Err(error) if error.kind() == Kind::Unavailable && Instant::now() < until => {
                sleep(TAKEOVER_WITHIN / 50).await;
            }
            channel => return channel,
        }
    }
}

trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Connection for S {}

struct Dialer {
    nodes: Vec<(Uri, ServerName<'static>)>,
    /// Which of them is tried first.
    next: AtomicUsize,
    tls: Option<TlsConnector>,
}

impl Dialer {
    /// All nodes have the scheme of the first.
    fn new(urls: &str, trust: Trust) -> Result<Self> {
        let has_tls = urls.starts_with(TLS);
        let node = |url: &str| {
            let uri = url
                .parse::<Uri>()
                .ok()
                .filter(|_| url.starts_with(if has_tls { TLS } else { "http://" }))?;
            let name = uri
                .host()?
                .trim_matches(['[', ']'])
                .to_owned()
                .try_into()
                .ok()?;
            Some((uri, name))
        };
        let nodes = urls
            .trim_end_matches([',', ' '])
            .split(',')
            .map(|url| node(url.trim()).ok_or_else(|| no_url(url)));
        let tls = || {
            let mut config = trust.tls_config();
            config.alpn_protocols = vec![b"h2".to_vec()];
            Arc::new(config).into()
        };
        Ok(Self {
            nodes: nodes.collect::<Result<_>>()?,
            next: AtomicUsize::new(0),
            tls: has_tls.then(tls),
        })
    }

    /// If none can be used, a refused certificate is told before a node that does not answer.
    async fn dial(&self) -> io::Result<Box<dyn Connection>> {
        let mut failure: Option<io::Error> = None;
        for _ in &self.nodes {
            let (uri, name) =
                &self.nodes[self.next.fetch_add(1, Ordering::Relaxed) % self.nodes.len()];
            let dialed =
                tokio::time::timeout(CONNECT_TIMEOUT, Box::pin(self.dial_one(uri, name))).await;
            match dialed.unwrap_or_else(|late| Err(late.into())) {
                Ok(connection) => return Ok(connection),
                Err(error) => {
                    failure = failure
                        .filter(|told| of_tls(told).is_some())
                        .or(Some(error));
                }
            }
        }
        Err(failure.expect("a URL names a node"))
    }

    async fn dial_one(
        &self,
        uri: &Uri,
        name: &ServerName<'static>,
    ) -> io::Result<Box<dyn Connection>> {
        let port = uri
            .port_u16()
            .unwrap_or(if self.tls.is_some() { 443 } else { 80 });
        let stream = TcpStream::connect((&*name.to_str(), port)).await?;
        stream.set_nodelay(true)?;
        Ok(match &self.tls {
            Some(tls) => Box::new(tls.connect(name.clone(), stream).await?),
            None => Box::new(stream),
        })
    }
}

/// What TLS had to say, among the causes of an error.
fn of_tls<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a rustls::Error> {
    let mut causes = std::iter::successors(Some(error), |error| error.source());
    causes.find_map(|cause| cause.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref())
}

fn failed(url: &str, error: impl std::error::Error + Send + Sync + 'static) -> Error {
    let Some(cause) = of_tls(&error) else {
        return unreachable(url, error);
    };
    let told = Refused::behind(cause).map_or_else(
        || {
            Error::invalid("no TLS could be agreed on at this address; start the node with --tls, or write http:// in its URL")
                .with("cause", cause)
        },
        Refused::error,
    );
    told.with("url", url)
}
