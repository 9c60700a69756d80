//! Opens the HTTPS connections to the hosts of secrets, to put the values into requests and to take
//! them out of responses. The run trusts an authority that exists only in this process's memory.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::http1::{self as client, SendRequest};
use hyper::header::{self, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use nexus_kernel::{Error, Result};
use parking_lot::Mutex;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::rules::{Host, host_name};
use super::secrets::{Placeholders, Replacements};
use super::traffic::Counts;

type Body = UnsyncBoxBody<Bytes, hyper::Error>;

pub(super) struct Interceptor {
    placeholders: Arc<Placeholders>,
    authority: Issuer<'static, KeyPair>,
    /// The machine's authorities and this one, in PEM.
    authorities: String,
    outward: TlsConnector,
    inward: Mutex<HashMap<String, TlsAcceptor>>,
}

#[expect(
    deprecated,
    reason = "ring is the one provider here, and has no post-quantum algorithms"
)]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Handshakes are much slower with rcgen's default of P-384.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

fn pem(certificate: &CertificateDer<'_>) -> String {
    let lines: Vec<_> = certificate
        .chunks(48)
        .map(|line| BASE64_STANDARD.encode(line))
        .collect();
    format!(
        "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
        lines.join("\n")
    )
}

impl Interceptor {
    /// Trusts the machine's authorities, and those in the files that `variables` name.
    pub(super) fn new(placeholders: Arc<Placeholders>, variables: &[&str]) -> Result<Self> {
        let mut trusted = rustls_native_certs::load_native_certs().certs;
        for file in variables
            .iter()
            .filter_map(std::env::var_os)
            .collect::<BTreeSet<_>>()
        {
            // The program that the variable is meant for could not read a missing file either.
            trusted.extend(
                CertificateDer::pem_file_iter(file)
                    .into_iter()
                    .flatten()
                    .flatten(),
            );
        }
        trusted.sort_by(|a, b| a[..].cmp(b));
        trusted.dedup();
        if trusted.is_empty() {
            return Err(Error::unavailable(
                "secrets need this machine's certificate authorities; install ca-certificates, or set SSL_CERT_FILE",
            ));
        }
        Self::trusting(placeholders, trusted).map_err(|error| {
            Error::unavailable("could not create a certificate authority").with("reason", error)
        })
    }

    fn trusting(
        placeholders: Arc<Placeholders>,
        trusted: Vec<CertificateDer<'static>>,
    ) -> Result<Self, Box<dyn std::error::Error>> {
        let (mut own, key) = (CertificateParams::default(), new_key()?);
        own.distinguished_name.push(DnType::CommonName, "nexus run");
        own.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        // Python refuses an authority without this.
        own.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let authorities = trusted
            .iter()
            .chain([own.self_signed(&key)?.der()])
            .map(pem)
            .collect();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted);
        let config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?;
        Ok(Self {
            placeholders,
            authority: Issuer::new(own, key),
            authorities,
            outward: Arc::new(config.with_root_certificates(roots).with_no_client_auth()).into(),
            inward: Mutex::default(),
        })
    }

    pub(super) fn authorities(&self) -> &str {
        &self.authorities
    }

    pub(super) fn has_secret_for(&self, host: &Host, port: u16) -> bool {
        !self.placeholders.revealing(host, port).is_empty()
    }

    fn acceptor(
        &self,
        name: &str,
    ) -> Result<TlsAcceptor, Box<dyn std::error::Error + Send + Sync>> {
        let mut known = self.inward.lock();
        if let Some(acceptor) = known.get(name) {
            return Ok(acceptor.clone());
        }
        let (mut leaf, key) = (CertificateParams::new([name.to_owned()])?, new_key()?);
        leaf.distinguished_name
            .push(DnType::CommonName, "a host of nexus run");
        leaf.use_authority_key_identifier_extension = true;
        leaf.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        let chain = vec![leaf.signed_by(&key, &self.authority)?.der().clone()];
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain, PrivateKeyDer::Pkcs8(key.serialize_der().into()))?;
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(known
            .entry(name.to_owned())
            .or_insert(Arc::new(config).into())
            .clone())
    }

    /// Serves one connection. It fails if either side does not trust the other's certificate.
    pub(super) async fn serve(
        &self,
        program: TcpStream,
        server: TcpStream,
        (name, port): (&str, u16),
        counts: Arc<Counts>,
    ) -> io::Result<()> {
        let explained = |what: &'static str| {
            move |error: io::Error| io::Error::other(format!("{what}: {error}"))
        };
        let server = self.outward.connect(
            ServerName::try_from(name.to_owned()).map_err(io::Error::other)?,
            server,
        );
        let server = server
            .await
            .map_err(explained("TLS with the host failed"))?;
        let program = self
            .acceptor(name)
            .map_err(io::Error::other)?
            .accept(program);
        let program = program.await.map_err(explained(
            "the program must trust $SSL_CERT_FILE and speak HTTP/1.1",
        ))?;
        let (sender, outward) = client::handshake(TokioIo::new(server))
            .await
            .map_err(io::Error::other)?;
        let exchange = Arc::new(Exchange {
            name: name.to_owned(),
            revealing: self
                .placeholders
                .revealing(&Host::Name(name.to_owned()), port),
            hiding: self.placeholders.hiding(),
            sender: sender.into(),
            counts,
        });
        let service =
            hyper::service::service_fn(move |request| Arc::clone(&exchange).forward(request));
        let mut inward = std::pin::pin!(
            hyper::server::conn::http1::Builder::new()
                .serve_connection(TokioIo::new(program), service)
        );
        // Either side may end the connection in any way, and the other side then sees that.
        tokio::select! {
            _ = &mut inward => {}
            _ = outward => {
                inward.as_mut().graceful_shutdown();
                let _ = inward.await;
            }
        }
        Ok(())
    }
}

/// The requests of one connection.
struct Exchange {
    name: String,
    revealing: Replacements,
    hiding: Replacements,
    sender: tokio::sync::Mutex<SendRequest<Body>>,
    counts: Arc<Counts>,
}

impl Exchange {
    /// Fails if the host does, which closes the program's connection too. The program can then retry.
    async fn forward(self: Arc<Self>, request: Request<Incoming>) -> hyper::Result<Response<Body>> {
        let (status, why) = match self.exchange(request).await {
            Ok(response) => return response,
            Err(refusal) => refusal,
        };
        let text = Full::from(format!("nexus run: {why}\n")).map_err(|never| match never {});
        let mut response = Response::new(text.boxed_unsync());
        *response.status_mut() = status;
        response
            .headers_mut()
            .insert(header::CONNECTION, HeaderValue::from_static("close"));
        Ok(response)
    }

    async fn exchange(
        &self,
        request: Request<Incoming>,
    ) -> Result<hyper::Result<Response<Body>>, (StatusCode, &'static str)> {
        let (mut head, body) = request.into_parts();
        let is_own = |host: &HeaderValue| {
            host.to_str()
                .ok()
                .and_then(|it| host_name(it.split(':').next()?))
                .as_ref()
                == Some(&self.name)
        };
        let hosts = head.headers.get_all(header::HOST);
        if hosts.iter().count() != 1 || !hosts.iter().all(is_own) || head.uri.authority().is_some()
        {
            return Err((
                StatusCode::MISDIRECTED_REQUEST,
                "a request with a secret must name the host that it is sent to",
            ));
        }
        if head.headers.contains_key(header::UPGRADE) && head.headers[header::UPGRADE] != "h2c" {
            return Err((
                StatusCode::UPGRADE_REQUIRED,
                "WebSocket is not available on a host that has a secret",
            ));
        }
        let head_bytes = head
            .headers
            .iter()
            .map(|(name, value)| name.as_str().len() + value.len() + 4);
        let head_bytes = head.uri.to_string().len() + head_bytes.sum::<usize>();
        self.counts
            .sent
            .fetch_add(head_bytes as u64, Ordering::Relaxed);
        let (mut hiding, is_head) = (self.hiding.clone(), head.method == Method::HEAD);
        self.reveal(&mut head, &mut hiding).ok_or((
            StatusCode::BAD_REQUEST,
            "the secret does not fit into this request",
        ))?;
        let counts = Arc::clone(&self.counts);
        let body = body.map_frame(move |frame| {
            counts.sent.fetch_add(
                frame.data_ref().map_or(0, Bytes::len) as u64,
                Ordering::Relaxed,
            );
            frame
        });
        let mut sender = self.sender.lock().await;
        let sent = async {
            sender.ready().await?;
            sender
                .send_request(Request::from_parts(head, body.boxed_unsync()))
                .await
        };
        let response = match sent.await {
            Ok(response) => response,
            Err(error) => return Ok(Err(error)),
        };
        let unreadable = (
            StatusCode::BAD_GATEWAY,
            "the host sent a compressed response, which cannot be checked for the secret",
        );
        self.hide(response, hiding, is_head)
            .map(Ok)
            .ok_or(unreadable)
    }

    /// Puts the values into the headers and the query. A body gets none, because hosts store and publish bodies.
    fn reveal(
        &self,
        head: &mut hyper::http::request::Parts,
        hiding: &mut Replacements,
    ) -> Option<()> {
        head.headers.remove(header::UPGRADE);
        head.headers.insert(
            header::ACCEPT_ENCODING,
            HeaderValue::from_static("identity"),
        );
        for value in head.headers.values_mut() {
            *value =
                HeaderValue::from_bytes(&self.revealing.apply_to_header(value.as_bytes(), hiding))
                    .ok()?;
        }
        if let Some(query) = head.uri.query() {
            head.uri = format!(
                "{}?{}",
                head.uri.path(),
                self.revealing.apply_to_query(query)
            )
            .parse()
            .ok()?;
        }
        Some(())
    }

    fn hide(
        &self,
        response: Response<Incoming>,
        hiding: Replacements,
        is_head: bool,
    ) -> Option<Response<Body>> {
        let (mut head, body) = response.into_parts();
        if head
            .headers
            .get_all(header::CONTENT_ENCODING)
            .iter()
            .any(|encoding| encoding != "identity")
        {
            return None;
        }
        // The extensions hold the host's own text for the status.
        head.extensions.clear();
        if !is_head {
            head.headers.remove(header::CONTENT_LENGTH);
        }
        for value in head.headers.values_mut() {
            *value = HeaderValue::from_bytes(&hiding.apply(value.as_bytes())).ok()?;
        }
        let (counts, mut held) = (Arc::clone(&self.counts), Vec::new());
        let pieces = body
            .into_data_stream()
            .map_ok(Some)
            .chain(stream::iter([Ok(None)]));
        let pieces = pieces.map_ok(move |piece| match piece {
            Some(piece) => {
                counts
                    .received
                    .fetch_add(piece.len() as u64, Ordering::Relaxed);
                hiding.apply_to_piece(&mut held, &piece)
            }
            None => std::mem::take(&mut held),
        });
        let frames = pieces.map_ok(|piece| Frame::data(Bytes::from(piece)));
        Some(Response::from_parts(
            head,
            StreamBody::new(frames).boxed_unsync(),
        ))
    }
}
