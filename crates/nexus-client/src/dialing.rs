//! Opens TLS connections, and fails over between the nodes that a URL lists.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint};
use tower::util::MapResponse;

use crate::coalescing::Coalescing;
use crate::connection::{CONNECT_TIMEOUT, endpoint, invalid_url, unreachable};
use crate::routing::Transport;
use crate::trust::{RejectedCertificate, Trust};

pub(crate) const TLS: &str = "https://";
/// How long one of several nodes may be unresponsive before the client switches to another. It must
/// exceed the five seconds for which a member is silent while it waits for a leader.
const UNRESPONSIVE_AFTER: Duration = Duration::from_secs(6);

#[compile_once]
impl Trust {
    /// Determines how to verify the node at an `https://` URL in future (trust on first use).
    /// Returns `System` if a trusted certificate authority signed its certificate, and otherwise
    /// pins the certificate's fingerprint. This does not authenticate the node, and no request is
    /// sent.
    ///
    /// # Errors
    ///
    /// Returns `Unavailable` if the node cannot be reached, and `Unauthenticated` if its
    /// certificate has expired or a trusted authority issued it for another name.
    pub async fn at_first_use(url: &str) -> Result<Self> {
        if !url.starts_with(TLS) {
            return Err(invalid_url(url));
        }
        let Err(error) = Dialer::new(url, Self::System)?.dial().await else {
            return Ok(Self::System);
        };
        let refused = tls_cause(&error).and_then(RejectedCertificate::from_tls_error);
        let untrusted_fingerprint = refused.and_then(RejectedCertificate::untrusted_fingerprint);
        untrusted_fingerprint
            .map(Self::Pinned)
            .ok_or_else(|| connect_error(url, error))
    }
}

/// How long to keep trying when none of several nodes is listening, as happens briefly while one
/// takes over from another.
const TAKEOVER_WITHIN: Duration = Duration::from_secs(5);

/// Opens a channel that verifies the node's certificate on every reconnection. If the URL lists
/// several nodes, each reconnection starts with the next one.
pub(crate) async fn connect(url: &str, trust: Trust) -> Result<Transport> {
    let dialer = Arc::new(Dialer::new(url, trust)?);
    let endpoint = dialer.endpoint(0)?;
    let until = Instant::now()
        + if dialer.nodes.len() > 1 {
            TAKEOVER_WITHIN
        } else {
            Duration::ZERO
        };
    let shared = Arc::clone(&dialer);
    let connector = tower::service_fn(move |_: Uri| {
        let dialer = Arc::clone(&shared);
        async move { dialer.dial().await.map(Coalescing::io) }
    });
    loop {
        let channel = Box::pin(endpoint.connect_with_connector(connector.clone())).await;
        match channel.map_err(|error| connect_error(url, error)) {
            Err(error) if error.kind() == Kind::Unavailable && Instant::now() < until => {
                sleep(TAKEOVER_WITHIN / 50).await;
            }
            channel => return Ok(Transport::routed(channel?, dialer)),
        }
    }
}

/// Opens a channel to a single node without TLS.
pub(crate) async fn connect_plain(url: &str) -> Result<Transport> {
    let mut http = HttpConnector::new();
    http.set_nodelay(true);
    http.set_connect_timeout(Some(CONNECT_TIMEOUT));
    let connector = MapResponse::new(http, coalescing);
    // The connector's own timeout must come first, because only its error says that nothing was sent.
    let endpoint = endpoint(url)?.connect_timeout(4 * CONNECT_TIMEOUT);
    let channel = Box::pin(endpoint.connect_with_connector(connector)).await;
    let channel = channel.map_err(|error| unreachable(url, error))?;
    Ok(Transport::single(channel))
}

fn coalescing(stream: TokioIo<TcpStream>) -> TokioIo<Coalescing<TcpStream>> {
    Coalescing::io(stream.into_inner())
}

trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Connection for S {}

pub(crate) struct Dialer {
    nodes: Vec<(Uri, ServerName<'static>)>,
    /// The index of the node to try first.
    next: AtomicUsize,
    tls: Option<TlsConnector>,
}

impl Dialer {
    /// Parses comma-separated URLs, which must all have the same scheme.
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
            .map(|url| node(url.trim()).ok_or_else(|| invalid_url(url)));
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

    pub(crate) fn node_count(&self) -> usize {
        self.nodes.len()
    }

    fn endpoint(&self, index: usize) -> Result<Endpoint> {
        let uri = self.nodes[index].0.clone();
        // For an `https` endpoint tonic would do the handshake itself.
        let endpoint = endpoint(&uri.to_string().replacen(TLS, "http://", 1))?.origin(uri);
        if self.nodes.len() == 1 {
            return Ok(endpoint);
        }
        Ok(endpoint
            .connect_timeout(CONNECT_TIMEOUT * self.nodes.len() as u32)
            .http2_keep_alive_interval(UNRESPONSIVE_AFTER / 4)
            .keep_alive_timeout(UNRESPONSIVE_AFTER))
    }

    /// Creates a channel that connects to one node at its first request. A reconnection also tries
    /// the other nodes, so that a call does not fail because its zone's former leader has stopped.
    pub(crate) fn channel_to(self: &Arc<Self>, index: usize) -> Result<Channel> {
        let (dialer, has_dialed) = (Arc::clone(self), AtomicBool::new(false));
        let connector = tower::service_fn(move |_: Uri| {
            let (dialer, next) = (Arc::clone(&dialer), AtomicUsize::new(index));
            let count = match has_dialed.swap(true, Ordering::Relaxed) {
                true => dialer.nodes.len(),
                false => 1,
            };
            async move { dialer.dial_from(&next, count).await.map(Coalescing::io) }
        });
        Ok(self.endpoint(index)?.connect_with_connector_lazy(connector))
    }

    async fn dial(&self) -> io::Result<Box<dyn Connection>> {
        self.dial_from(&self.next, self.nodes.len()).await
    }

    /// Connects to the first of `count` nodes that works. If all fail, a rejected certificate is
    /// reported in preference to an unreachable node.
    async fn dial_from(&self, next: &AtomicUsize, count: usize) -> io::Result<Box<dyn Connection>> {
        let mut failure: Option<io::Error> = None;
        for _ in 0..count {
            let (uri, name) = &self.nodes[next.fetch_add(1, Ordering::Relaxed) % self.nodes.len()];
            let dialed =
                tokio::time::timeout(CONNECT_TIMEOUT, Box::pin(self.dial_one(uri, name))).await;
            match dialed.unwrap_or_else(|late| Err(late.into())) {
                Ok(connection) => return Ok(connection),
                Err(error) => {
                    failure = failure
                        .filter(|reported| tls_cause(reported).is_some())
                        .or(Some(error));
                }
            }
        }
        Err(failure.expect("a URL lists at least one node"))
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

/// Finds the TLS error in an error's chain of causes.
fn tls_cause<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a rustls::Error> {
    let mut causes = std::iter::successors(Some(error), |error| error.source());
    causes.find_map(|cause| cause.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref())
}

fn connect_error(url: &str, error: impl std::error::Error + Send + Sync + 'static) -> Error {
    let Some(cause) = tls_cause(&error) else {
        return unreachable(url, error);
    };
    let reported = RejectedCertificate::from_tls_error(cause).map_or_else(
        || {
            Error::invalid(
                "the TLS handshake with the node failed; start the node with --tls, or use \
                 http:// in the URL",
            )
            .with("cause", cause)
        },
        RejectedCertificate::error,
    );
    reported.with("url", url)
}
