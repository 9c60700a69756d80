//! The server on a member's cluster port. It handles requests from other members, client tunnels
//! and requests to join.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::OptionFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use nexus_kernel::{Error, Result};
use nexus_service_api::Clock;
use parking_lot::Mutex;
use protobuf::Message as _;
use raft::eraftpb::Message;
use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::{Request, Response, Streaming};

use super::client_router::ClientRouter;
use super::lanes::{Lane, Lanes};
use super::{
    CONNECT_TIMEOUT, FRAME_BYTES_MAX, MESSAGE_BYTES_MAX, PING_EVERY, PING_TIMEOUT, WINDOW_BYTES,
};
use crate::credentials::{Credentials, MEMBERS, TUNNEL};
use crate::error::{older_version, to_status};
use crate::founding::id_of;
use crate::group::Group;
use crate::host::Host;
use crate::log::PLACED_FORMAT;
use crate::network::Envelope;
use crate::trust::Trust;
use crate::wire::joining_service_server::{JoiningService, JoiningServiceServer};
use crate::wire::zone_transport_service_server::{
    ZoneTransportService, ZoneTransportServiceServer,
};
use crate::wire::{
    BlobData, BlobNames, BlobOfZone, Delivery, Examination, Finding, Findings, JoinRequest,
    Listing, LogEnds, Member, Membership, NodeId, Nothing, Rotation, SnapshotPart, Status, Welcome,
    ZoneId, ZoneIds, shown,
};

/// The maximum number of concurrent connections that have presented no certificate. The next
/// constant limits how long each may last.
const UNAUTHENTICATED_MAX: usize = 256;
const UNAUTHENTICATED_TIMEOUT: Duration = Duration::from_secs(10);
const JOIN_BYTES_MAX: usize = 1024;

type Reply<T> = Result<Response<T>, tonic::Status>;

/// This member's current credentials, and the TLS configuration that presents them.
pub(crate) struct Identity {
    pub(crate) credentials: Credentials,
    tls: Arc<ServerConfig>,
}

impl Identity {
    pub(crate) fn of(credentials: Credentials) -> Result<Self> {
        let tls = Arc::new(credentials.server()?);
        Ok(Self { credentials, tls })
    }
}

#[derive(Clone)]
pub(crate) struct Port {
    pub(crate) host: Host,
    pub(crate) client_router: Arc<ClientRouter>,
    pub(crate) lanes: Arc<Lanes>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) identity: Arc<Mutex<Identity>>,
    pub(crate) trust: Trust,
    /// The key of the member on the other end of a connection.
    pub(crate) caller: Bytes,
}

impl Port {
    /// Accepts connections until the future is dropped, which also closes them.
    pub(crate) async fn serve(self, listener: TcpListener) -> Result<()> {
        let (mut newest, mut connections) = (VecDeque::new(), JoinSet::new());
        loop {
            match listener.accept().await {
                Ok((stream, from)) => {
                    // Evict the oldest unauthenticated connection, so that idle connections cannot
                    // lock members out.
                    let eviction = CancellationToken::new();
                    newest.push_front(eviction.clone().drop_guard());
                    newest.truncate(UNAUTHENTICATED_MAX);
                    let answering = Box::pin(self.clone().answer(stream, eviction));
                    connections.spawn(async move {
                        match answering.await {
                            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                                tracing::warn!(%from, %error, "refused a connection from a different cluster or an \
                                     incompatible version");
                            }
                            ended => tracing::debug!(%from, ?ended, "a connection between members has ended"),
                        }
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "could not accept a connection");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
            while connections.try_join_next().is_some() {}
        }
    }

    async fn answer(mut self, stream: TcpStream, eviction: CancellationToken) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let acceptor = TlsAcceptor::from(self.identity.lock().tls.clone());
        let Some(stream) = eviction
            .run_until_cancelled(timeout(CONNECT_TIMEOUT, acceptor.accept(stream)))
            .await
        else {
            return Ok(());
        };
        let stream = stream??;
        let session = stream.get_ref().1;
        let certificate = session.peer_certificates().and_then(<[_]>::first).cloned();
        let lane = match session.alpn_protocol() {
            Some(TUNNEL) => Some(Lane::Clients),
            Some(MEMBERS) => Some(Lane::Members),
            _ => None,
        };
        let checked = certificate.as_ref().map(|it| self.trust.check(it));
        let mut builder = Builder::new(TokioExecutor::new()).http2_only();
        builder
            .http2()
            .timer(TokioTimer::new())
            .keep_alive_interval(PING_EVERY)
            .keep_alive_timeout(PING_TIMEOUT);
        let trust = self.trust.clone();
        let (Some(certificate), Some(Ok(key))) = (&certificate, &checked) else {
            if lane.is_some() {
                return Ok(());
            }
            builder.http2().max_concurrent_streams(1);
            let routes = self.for_stranger(checked.and_then(Result::err));
            let serving =
                builder.serve_connection(TokioIo::new(stream), TowerToHyperService::new(routes));
            let serving = timeout(
                UNAUTHENTICATED_TIMEOUT,
                eviction.run_until_cancelled(serving),
            );
            // A peer that turns out to be a member has to connect again.
            let is_known = certificate.as_ref().map(|it| trust.until(it, true));
            return tokio::select! {
                served = serving => served?.unwrap_or(Ok(())).map_err(io::Error::other),
                Some(()) = OptionFuture::from(is_known) => Ok(()),
            };
        };
        self.caller = key.clone();
        match lane {
            Some(Lane::Clients) if !self.lanes.is_open() => {
                return self.client_router.take_tunnel(stream).await;
            }
            Some(lane) => return self.lanes.accept(lane, Box::new(stream), key).await,
            None => {}
        }
        builder
            .http2()
            .max_frame_size(FRAME_BYTES_MAX)
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(4 * WINDOW_BYTES);
        let routes = Routes::new(
            ZoneTransportServiceServer::new(self).max_decoding_message_size(MESSAGE_BYTES_MAX),
        );
        let serving =
            builder.serve_connection(TokioIo::new(stream), TowerToHyperService::new(routes));
        tokio::select! {
            served = serving => served.map_err(io::Error::other),
            () = trust.until(certificate, false) => Ok(()),
        }
    }

    /// Returns the routes for a peer that is not known as a member. If it has a certificate, it is
    /// told why that is refused.
    fn for_stranger(self, refusal: Option<Error>) -> Routes {
        let joining =
            JoiningServiceServer::new(self.clone()).max_decoding_message_size(JOIN_BYTES_MAX);
        let Some(status) = refusal.map(to_status) else {
            return Routes::new(joining);
        };
        let refuse = move |_| Err(status.clone());
        Routes::new(joining).add_service(ZoneTransportServiceServer::with_interceptor(self, refuse))
    }

    /// Makes a change in the root zone's group, and replies once it has taken effect.
    async fn change(
        &self,
        change: impl Fn(&mut Group) -> Result<bool> + Clone + Send + 'static,
    ) -> Reply<Nothing> {
        reply(self.host.root.until(change).await.map(|()| Nothing {}))
    }

    async fn admit(&self, ask: JoinRequest) -> Result<Welcome> {
        let credentials = self.identity.lock().credentials.clone();
        let nonce = credentials.check(&ask, &self.trust, self.clock.now())?;
        let mut new = Member {
            keys: Vec::from_iter(Some(ask.key).filter(|key| !key.is_empty())),
            id: id_of(&ask.secret),
            address: ask.address,
            is_witness: ask.is_witness,
            site: crate::sites::invited_site(&nonce),
            ..Member::default()
        };
        new.admission = credentials.sign(&new.admission_text())?;
        self.host
            .root
            .until(move |group| {
                if group.members().is_placed() && ask.log_format < PLACED_FORMAT {
                    return Err(older_version());
                }
                group.admit(new.clone(), nonce.clone())
            })
            .await?;
        let membership = self
            .host
            .root
            .ask(|group| Ok(group.members().clone()))
            .await?;
        Ok(Welcome {
            authority_key: credentials.0.authority_key,
            membership: Some(membership),
        })
    }
}

fn reply<T>(answer: Result<T>) -> Reply<T> {
    answer.map(Response::new).map_err(to_status)
}

#[tonic::async_trait]
impl JoiningService for Port {
    async fn introduce(&self, request: Request<Member>) -> Reply<Nothing> {
        self.trust.introduce(request.into_inner());
        reply(Ok(Nothing {}))
    }

    async fn join(&self, request: Request<JoinRequest>) -> Reply<Welcome> {
        let ask = request.into_inner();
        let (node, address) = (
            shown(id_of(&ask.secret)),
            ask.address.escape_debug().to_string(),
        );
        let welcome = self.admit(ask).await;
        if let Some(error) = welcome
            .as_ref()
            .err()
            .filter(|error| error.kind() != nexus_kernel::Kind::Unavailable)
        {
            tracing::warn!(node, address, %error, "refused a node's request to join");
        }
        reply(welcome)
    }
}

#[tonic::async_trait]
impl ZoneTransportService for Port {
    type SnapshotStream = BoxStream<'static, Result<SnapshotPart, tonic::Status>>;

    async fn deliver(&self, request: Request<Streaming<Delivery>>) -> Reply<Nothing> {
        let mut deliveries = request.into_inner();
        while let Some(delivery) = deliveries.message().await? {
            let message = Message::parse_from_carllerche_bytes(&delivery.message);
            let message =
                message.map_err(|why| Error::invalid("invalid Raft message").because(why));
            let envelope = Envelope {
                zone: delivery.zone.into(),
                message: message.map_err(to_status)?,
                declines: delivery.declines,
                kept_by_all: delivery.kept_by_all,
                epoch: delivery.epoch,
                recovered_at: delivery.recovered_at,
                incarnations: delivery.incarnations,
            };
            self.host
                .receive(envelope, delivery.address)
                .await
                .map_err(to_status)?;
        }
        reply(Ok(Nothing {}))
    }

    async fn snapshot(&self, request: Request<ZoneId>) -> Reply<Self::SnapshotStream> {
        let parts = self.host.snapshot(&request.get_ref().id).await;
        reply(parts.map(|parts| parts.map_err(to_status).boxed()))
    }

    async fn get_blob(&self, request: Request<BlobOfZone>) -> Reply<BlobData> {
        let BlobOfZone { zone, key } = request.get_ref();
        reply(
            self.host
                .blob(zone, key)
                .await
                .map(|data| BlobData { data }),
        )
    }

    async fn list_blobs(&self, request: Request<BlobOfZone>) -> Reply<BlobNames> {
        let BlobOfZone { zone, key } = request.get_ref();
        reply(
            self.host
                .blobs(zone, key)
                .await
                .map(|names| BlobNames { names }),
        )
    }

    async fn list_zones(&self, _: Request<Nothing>) -> Reply<Listing> {
        reply(self.host.listing().await)
    }

    async fn list_logs(&self, _: Request<Nothing>) -> Reply<LogEnds> {
        reply(self.host.logs(Vec::new()).await)
    }

    async fn list_logs_of(&self, request: Request<ZoneIds>) -> Reply<LogEnds> {
        reply(self.host.logs(request.into_inner().ids).await)
    }

    async fn check_zone(&self, request: Request<ZoneId>) -> Reply<Findings> {
        reply(
            self.host
                .check(&request.get_ref().id)
                .await
                .map(|findings| Findings { findings }),
        )
    }

    async fn examine(&self, request: Request<Examination>) -> Reply<Finding> {
        let Examination { zone, index } = request.get_ref();
        reply(self.host.examine(zone, *index).await)
    }

    async fn quarantine(&self, _: Request<Nothing>) -> Reply<Nothing> {
        reply(self.host.quarantine().await.map(|()| Nothing {}))
    }

    async fn get_membership(&self, _: Request<Nothing>) -> Reply<Membership> {
        reply(self.host.root.ask(|group| group.durable_members()).await)
    }

    async fn register_keys(&self, request: Request<Member>) -> Reply<Nothing> {
        let (new, caller) = (request.into_inner(), self.caller.clone());
        self.change(move |group| group.register_keys(&new, &caller))
            .await
    }

    async fn rotate_keys(&self, request: Request<Rotation>) -> Reply<Nothing> {
        let number = request.get_ref().number;
        self.change(move |group| group.rotate_keys(number)).await
    }

    async fn drain(&self, _: Request<Nothing>) -> Reply<Nothing> {
        let drained = self.change(|group| Ok(group.drain())).await;
        self.client_router.drain();
        drained
    }

    async fn get_status(&self, _: Request<Nothing>) -> Reply<Status> {
        reply(self.host.root.ask(|group| Ok(group.status())).await)
    }

    async fn remove(&self, request: Request<NodeId>) -> Reply<Nothing> {
        let id = request.get_ref().id;
        self.change(move |group| group.remove(id)).await
    }

    async fn transfer(&self, request: Request<NodeId>) -> Reply<Nothing> {
        let id = request.get_ref().id;
        self.change(move |group| group.hand_over(Some(id))).await
    }
}
