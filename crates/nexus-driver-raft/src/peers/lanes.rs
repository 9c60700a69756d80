//! Byte streams between members, for the layers above. As in a tunnel, the accepting member first
//! sends one byte to signal that it is serving.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use nexus_kernel::{Error, Result};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::{CONNECT_TIMEOUT, Connection, Dialer};
use crate::credentials::{MEMBERS, PEERS, TUNNEL};
use crate::trust::Trust;
use crate::wire::{Member, shown};

const WAITING_MAX: usize = 128;

/// The purpose of a stream between members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Lane {
    /// Forwarded requests, which carry the credentials of their clients.
    Clients,
    /// The members' own requests, which are fully trusted.
    Members,
}

type Accepted = (Lane, Box<dyn Connection>);

pub(crate) struct Lanes {
    dialer: Dialer,
    queue: Mutex<Option<mpsc::Sender<Accepted>>>,
}

impl Lanes {
    pub(crate) fn new(dialer: Dialer) -> Self {
        Self {
            dialer,
            queue: Mutex::default(),
        }
    }

    pub(crate) fn open(&self) -> mpsc::Receiver<Accepted> {
        let (queue, accepted) = mpsc::channel(WAITING_MAX);
        *self.queue.lock() = Some(queue);
        accepted
    }

    pub(super) fn is_open(&self) -> bool {
        self.queue.lock().is_some()
    }

    /// Queues a stream from the peer that has `key`, or closes it if nothing serves streams here.
    pub(super) async fn accept(
        &self,
        lane: Lane,
        mut stream: Box<dyn Connection>,
        key: &Bytes,
    ) -> io::Result<()> {
        let queue = self
            .queue
            .lock()
            .clone()
            .ok_or(io::ErrorKind::NotConnected)?;
        let place = queue.reserve().await.map_err(io::Error::other)?;
        if lane == Lane::Members {
            stream = Revocable::wrap(stream, &self.dialer.trust, key);
        }
        stream.write_u8(1).await?;
        stream.flush().await?;
        place.send((lane, stream));
        Ok(())
    }

    pub(crate) async fn connect(&self, id: u64, lane: Lane) -> Result<Box<dyn Connection>> {
        let member = self.dialer.trust.member(id).ok_or_else(|| {
            Error::unavailable("this node knows of no such member; see `nexus-node cluster status`")
                .with("node", shown(id))
        })?;
        let dialed = timeout(CONNECT_TIMEOUT, Box::pin(self.dial(&member, lane))).await;
        let error = match dialed.unwrap_or_else(|late| Err(late.into())) {
            Ok(Some(stream)) => return Ok(stream),
            Ok(None) => Error::unsupported("the member runs an older version of Nexus; upgrade it"),
            Err(cause) => {
                let error = Error::unavailable(
                    "cannot connect to a member; see `nexus-node cluster status`",
                )
                .with("cause", &cause);
                match cause.kind() {
                    io::ErrorKind::ConnectionRefused => error.with("refused", true),
                    _ => error,
                }
            }
        };
        Err(error.with("node", member.address))
    }

    /// Returns `None` if the member does not know the lane.
    async fn dial(&self, member: &Member, lane: Lane) -> io::Result<Option<Box<dyn Connection>>> {
        let protocols: &[_] = match lane {
            Lane::Clients => &[TUNNEL],
            // An older version chooses the second, and so proves its identity in the handshake.
            Lane::Members => &[MEMBERS, PEERS],
        };
        let stream = self
            .dialer
            .dial(&member.address, Some(member.id), protocols)
            .await?;
        let (session, trust) = (stream.get_ref().1, &self.dialer.trust);
        let mut stream: Box<dyn Connection> =
            match (session.alpn_protocol(), session.peer_certificates()) {
                (Some(TUNNEL), _) => Box::new(stream),
                (Some(MEMBERS), Some([certificate, ..])) => {
                    let key = trust.check(certificate).map_err(io::Error::other)?;
                    Revocable::wrap(Box::new(stream), trust, &key)
                }
                _ => return Ok(None),
            };
        stream.read_u8().await?;
        Ok(Some(stream))
    }
}

/// A stream that works only while the membership lists the peer's key.
struct Revocable {
    stream: Option<Box<dyn Connection>>,
    /// One future for each direction, because different tasks may read and write.
    revoked: [BoxFuture<'static, ()>; 2],
}

const READING: usize = 0;
const WRITING: usize = 1;

impl Revocable {
    fn wrap(stream: Box<dyn Connection>, trust: &Trust, key: &Bytes) -> Box<dyn Connection> {
        // A task that has used up its budget must still notice the revocation.
        let revoked =
            |_| tokio::task::unconstrained(trust.clone().until_revoked(key.clone())).boxed();
        Box::new(Self {
            stream: Some(stream),
            revoked: std::array::from_fn(revoked),
        })
    }

    fn stream(
        &mut self,
        direction: usize,
        context: &mut Context<'_>,
    ) -> io::Result<Pin<&mut Box<dyn Connection>>> {
        self.stream
            .take_if(|_| self.revoked[direction].poll_unpin(context).is_ready());
        self.stream.as_mut().map(Pin::new).ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::ConnectionAborted,
                "the other member's key is revoked or not registered yet",
            )
        })
    }
}

impl AsyncRead for Revocable {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.stream(READING, context)?.poll_read(context, buffer)
    }
}

impl AsyncWrite for Revocable {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.stream(WRITING, context)?.poll_write(context, data)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream(WRITING, context)?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream(WRITING, context)?.poll_shutdown(context)
    }
}
