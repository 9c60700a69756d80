//! Connections over TLS.

use std::io;
use std::sync::Arc;

use http::Uri;
use hyper_util::rt::TokioIo;
use nexus_kernel::{Error, Result};
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::Channel;

use crate::connection::{CONNECT_TIMEOUT, endpoint, no_url, unreachable};
use crate::trust::{Refused, Trust};

pub(crate) const SCHEME: &str = "https://";
const USUAL_PORT: u16 = 443;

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
        let Err(error) = Dialer::new(url, Self::System)?.dial().await else {
            return Ok(Self::System);
        };
        let refused = of_tls(&error).and_then(Refused::behind);
        let stranger = refused.and_then(Refused::stranger);
        stranger.map(Self::Pinned).ok_or_else(|| failed(url, error))
    }
}

/// A channel that checks the node again whenever it connects anew.
pub(crate) async fn channel(url: &str, trust: Trust) -> Result<Channel> {
    let dialer = Dialer::new(url, trust)?;
    // For an `https` endpoint tonic would do the handshake itself.
    let endpoint = endpoint(&url.replacen(SCHEME, "http://", 1))?.origin(dialer.uri.clone());
    let connector = tower::service_fn(move |_: Uri| {
        let dialer = dialer.clone();
        async move { dialer.dial().await.map(TokioIo::new) }
    });
    let channel = Box::pin(endpoint.connect_with_connector(connector)).await;
    channel.map_err(|error| failed(url, error))
}

#[derive(Clone)]
struct Dialer {
    uri: Uri,
    name: ServerName<'static>,
    connector: TlsConnector,
}

impl Dialer {
    fn new(url: &str, trust: Trust) -> Result<Self> {
        let uri = url.parse::<Uri>().ok().filter(|_| url.starts_with(SCHEME));
        let uri = uri.ok_or_else(|| no_url(url))?;
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let mut config = trust.tls_config();
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Self {
            name: host.to_owned().try_into().map_err(|_| no_url(url))?,
            connector: Arc::new(config).into(),
            uri,
        })
    }

    async fn dial(&self) -> io::Result<TlsStream<TcpStream>> {
        let port = self.uri.port_u16().unwrap_or(USUAL_PORT);
        let dialing = Box::pin(async {
            let stream = TcpStream::connect((&*self.name.to_str(), port)).await?;
            stream.set_nodelay(true)?;
            self.connector.connect(self.name.clone(), stream).await
        });
        tokio::time::timeout(CONNECT_TIMEOUT, dialing).await?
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
