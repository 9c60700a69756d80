//! Streams between members. After the TLS handshake, each side checks that the other's certificate
//! is registered. The client then sends its lane as one byte, and the server echoes it.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Error, Result};
use rustls::CommonState;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::directory::Directory;
use super::tls::{Identity, NAME};
use crate::zones::feed::{self, Feed};

const CONNECT_WITHIN: Duration = Duration::from_secs(2);
const HANDSHAKES_MAX: usize = 256;
/// The pause after `accept` has failed, as when the process has no file descriptors left.
const ACCEPT_AGAIN_AFTER: Duration = Duration::from_millis(250);

/// The purpose of a stream between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Lane {
    /// Forwarded requests of clients.
    Clients = 1,
    /// The nodes' own messages.
    Members = 2,
}

/// The lane of the root zone's feed, which the driver serves itself.
pub(super) const FEED: u8 = 3;

/// A stream between two nodes.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Connection for T {}

pub(super) type Incoming = (Lane, Box<dyn Connection>);

pub(super) struct Peers {
    identity: Identity,
    directory: Arc<Directory>,
    /// This member's commits in the root zone.
    pub(super) feed: Feed,
}

impl Peers {
    pub(super) fn new(identity: Identity, directory: Arc<Directory>) -> Self {
        Self {
            identity,
            directory,
            feed: Feed::new(feed::BEHIND_MAX),
        }
    }

    pub(super) async fn connect(&self, node: u64, lane: u8) -> Result<Box<dyn Connection>> {
        let deadline = Instant::now() + CONNECT_WITHIN;
        let address =
            (self.directory).find(|it| (it.node.id == node).then(|| it.node.address.clone()));
        let address = address.await.ok_or_else(|| {
            Error::unavailable(
                "the other node is not registered in the database; retry the request",
            )
            .with("node", format!("{node:016x}"))
        })?;
        let dialled = timeout_at(deadline, Box::pin(self.dial(node, &address, lane))).await;
        dialled
            .unwrap_or_else(|late| Err(late.into()))
            .map_err(|why| {
                let error = Error::unavailable(
                    "cannot connect to another node; check that it is running, that its cluster \
                 address is reachable, and that it uses the same database",
                );
                let error = error.with("address", &address).with("cause", &why);
                match why.kind() {
                    ErrorKind::ConnectionRefused => error.with("refused", true),
                    _ => error,
                }
            })
    }

    async fn dial(&self, node: u64, address: &str, lane: u8) -> io::Result<Box<dyn Connection>> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        let name = ServerName::try_from(NAME).map_err(io::Error::other)?;
        let mut stream = self.identity.connector.connect(name, socket).await?;
        if self.identify(stream.get_ref().1).await? != node {
            return Err(io::Error::other("the address leads to a different node"));
        }
        stream.write_u8(lane).await?;
        stream.flush().await?;
        stream.read_u8().await?;
        Ok(Box::new(stream))
    }

    /// Accepts connections until it is dropped.
    pub(super) async fn serve(
        self: &Arc<Self>,
        listener: TcpListener,
        accepted: mpsc::Sender<Incoming>,
    ) {
        let mut handshakes = JoinSet::new();
        loop {
            if handshakes.len() >= HANDSHAKES_MAX {
                handshakes.join_next().await;
            }
            let (socket, from) = match listener.accept().await {
                Ok(connection) => connection,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection on the cluster address");
                    sleep(ACCEPT_AGAIN_AFTER).await;
                    continue;
                }
            };
            while handshakes.try_join_next().is_some() {}
            let (peers, accepted) = (Arc::clone(self), accepted.clone());
            handshakes.spawn(timeout(CONNECT_WITHIN, async move {
                if let Err(error) = peers.admit(socket, &accepted).await {
                    tracing::debug!(%error, %from, "refused a connection on the cluster address");
                }
            }));
        }
    }

    async fn admit(&self, socket: TcpStream, accepted: &mpsc::Sender<Incoming>) -> io::Result<()> {
        socket.set_nodelay(true)?;
        let mut stream = self.identity.acceptor.accept(socket).await?;
        self.identify(stream.get_ref().1).await?;
        let byte = stream.read_u8().await?;
        if byte == FEED {
            // The echo promises every later commit.
            let commits = self.feed.subscribe();
            stream.write_u8(byte).await?;
            stream.flush().await?;
            tokio::spawn(feed::send(commits, stream));
            return Ok(());
        }
        let lane = [Lane::Clients, Lane::Members]
            .into_iter()
            .find(|lane| *lane as u8 == byte)
            .ok_or_else(|| io::Error::other("the lane is unknown"))?;
        let place = accepted.reserve().await.map_err(io::Error::other)?;
        stream.write_u8(byte).await?;
        stream.flush().await?;
        place.send((lane, Box::new(stream)));
        Ok(())
    }

    /// Returns the node that registered the peer's certificate.
    async fn identify(&self, tls: &CommonState) -> io::Result<u64> {
        let unknown =
            || io::Error::other("the peer's certificate is not registered in the database");
        let presented = tls
            .peer_certificates()
            .and_then(<[_]>::first)
            .ok_or_else(unknown)?;
        let owner =
            (self.directory).find(|it| (it.certificate == presented[..]).then_some(it.node.id));
        owner.await.ok_or_else(unknown)
    }
}
