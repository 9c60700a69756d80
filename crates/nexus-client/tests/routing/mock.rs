//! Mock cluster members that use TLS. Each answers every call with an error that names the member.

use std::collections::HashMap;
use std::convert::Infallible;
use std::future::ready;
use std::sync::{Arc, Mutex, MutexGuard};

use http::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use nexus_api::{LEADER_HEADER, MEMBER_HEADER, NODE_HEADER};
use nexus_client::{Client, Options, Trust};
use nexus_proto::v1::{ErrorDetail, Fact};
use prost::Message;
use sha2::{Digest, Sha256};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};
use tokio_rustls::TlsAcceptor;
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::MetadataValue;

/// The start of an Ed25519 key in PKCS #8. The members' key continues with 32 zero bytes.
const KEY_PREFIX: &str = "302e020100300506032b657004220420";
/// A self-signed certificate for that key.
const CERTIFICATE: &str = "\
    3081ee3081a1a00302010202146a4ddf779f263fd896c1e8b7f9d2bdabcf061023300506032b6570300f310d300b\
    06035504030c046d6f636b3020170d3236313232393132343930395a180f32313236313230353132343930395a30\
    0f310d300b06035504030c046d6f636b302a300506032b65700321003b6a27bcceb6a42d62a3a8d02a6f0d736532\
    15771de243a63ac048a18b59da29a30d300b30090603551d1304023000300506032b65700341006674a54c1ca022\
    c1503ed7ecfbbabd6926323974f834c44942c90aea40b7bcbd4594550a6028be771c267025693642d3bb07595335\
    77d30bbfac68e69dbab401";
/// The member that presents another certificate.
pub(crate) const IMPOSTOR: &str = "impostor";

#[derive(Default)]
pub(crate) struct State {
    /// The leaders, by authorization header or else by zone header.
    pub(crate) leaders: HashMap<&'static str, &'static str>,
    /// The number of calls that are still to be turned away. `Whoami` is always answered.
    pub(crate) refusals: usize,
    /// The gRPC methods that the members are too old for.
    pub(crate) unknown: Vec<&'static str>,
    pub(crate) probes: usize,
    pub(crate) failed_handshakes: usize,
}

#[derive(Clone, Default)]
pub(crate) struct Cluster(Arc<Mutex<State>>);

impl Cluster {
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    /// Starts the members, and connects to the first with a URL that lists them all.
    pub(crate) async fn start(&self, ids: &[&'static str]) -> (Client, Vec<JoinHandle<()>>) {
        let (mut urls, mut members) = (Vec::new(), Vec::new());
        for id in ids {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            urls.push(format!("https://{}", listener.local_addr().unwrap()));
            members.push(tokio::spawn(self.clone().listen(id, listener)));
        }
        let client = Client::connect_trusting(&urls.join(","), Options::default(), trust()).await;
        (client.unwrap().in_zone("acme").unwrap(), members)
    }

    async fn listen(self, id: &'static str, listener: TcpListener) {
        let (tls, mut connections) = (acceptor(id), JoinSet::new());
        while let Ok((stream, _)) = listener.accept().await {
            stream.set_nodelay(true).unwrap();
            match tls.accept(stream).await {
                Ok(stream) => drop(connections.spawn(self.clone().serve(id, stream))),
                Err(_) => self.state().failed_handshakes += 1,
            }
        }
    }

    pub(crate) async fn serve<S>(self, id: &'static str, stream: S)
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let answer =
            move |request: Request<_>| ready(Ok::<_, Infallible>(self.answer(id, &request)));
        let service = TowerToHyperService::new(tower::service_fn(answer));
        let builder = Builder::new(TokioExecutor::new());
        let _ = builder
            .serve_connection(TokioIo::new(stream), service)
            .await;
    }

    fn answer<B>(&self, id: &str, request: &Request<B>) -> Response<Body> {
        let mut state = self.state();
        let mut response = match request.uri().path() {
            "/health" => {
                state.probes += 1;
                Response::new(Body::empty())
            }
            path if state.refusals > 0 && !path.ends_with("/Whoami") => {
                state.refusals -= 1;
                turned_away().into_http()
            }
            path if state.unknown.iter().any(|method| path.ends_with(method)) => {
                Status::unimplemented("there is no such method").into_http()
            }
            _ => Status::not_found(id).into_http(),
        };
        let headers = response.headers_mut();
        headers.insert(MEMBER_HEADER, "member".parse().unwrap());
        headers.insert(NODE_HEADER, id.parse().unwrap());
        let leader = ["authorization", "x-nexus-zone-id"]
            .into_iter()
            .find_map(|name| {
                state
                    .leaders
                    .get(request.headers().get(name)?.to_str().unwrap())
            });
        if let Some(leader) = leader.filter(|leader| **leader != id) {
            headers.insert(LEADER_HEADER, leader.parse().unwrap());
        }
        response
    }
}

fn turned_away() -> Status {
    let detail = ErrorDetail {
        kind: "unavailable".into(),
        context: vec![Fact {
            name: "retry_after_ms".into(),
            value: "100".into(),
        }],
        ..ErrorDetail::default()
    };
    let mut status = Status::unavailable("the zone has no leader");
    let detail = MetadataValue::from_bytes(&detail.encode_to_vec());
    status.metadata_mut().insert_bin("nexus-error-bin", detail);
    status
}

fn trust() -> Trust {
    let hash = hex::encode(Sha256::digest(hex::decode(CERTIFICATE).unwrap()));
    Trust::Pinned(hash.parse().unwrap())
}

fn acceptor(id: &str) -> TlsAcceptor {
    let key = [hex::decode(KEY_PREFIX).unwrap(), vec![0; 32]].concat();
    let mut certificate = hex::decode(CERTIFICATE).unwrap();
    *certificate.last_mut().unwrap() ^= u8::from(id == IMPOSTOR);
    let provider = Arc::clone(trust().tls_config().crypto_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.into()], key.try_into().unwrap());
    Arc::new(config.unwrap()).into()
}
