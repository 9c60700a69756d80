//! The way of a client's connection to the node that serves: as it is, or through a tunnel.
//!
//! The node at a tunnel's end says with one byte that it serves. Until then nothing of the client is read, so that the
//! connection can still go elsewhere.

use std::io;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nexus_kernel::{Error, Result};
use tokio::io::{
    AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, copy, sink,
    split,
};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};

use super::{Connection, Dialer};
use crate::credentials::TUNNEL;
use crate::group::Role;
use crate::wire::Member;

/// How long a connection waits for there to be a leader: several elections.
const PATIENCE: Duration = Duration::from_secs(5);
const RETRY_AFTER: Duration = Duration::from_millis(10);
/// How long a tunnel outlasts its leader, for the last answers.
const GRACE: Duration = Duration::from_millis(500);
const BUFFER_BYTES: usize = 64 << 10;

type Queue = mpsc::Sender<Box<dyn Connection>>;

pub(crate) struct Doors {
    dialer: Dialer,
    role: watch::Receiver<Role>,
    own: parking_lot::Mutex<Option<Queue>>,
    is_drained: AtomicBool,
}

impl Doors {
    pub(crate) fn new(dialer: Dialer, role: watch::Receiver<Role>) -> Self {
        Self {
            dialer,
            role,
            own: parking_lot::Mutex::default(),
            is_drained: AtomicBool::new(false),
        }
    }

    /// New clients are sent elsewhere from now on.
    pub(super) fn drain(&self) {
        self.is_drained.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_drained(&self) -> bool {
        self.is_drained.load(Ordering::Relaxed)
    }

    /// This node serves, until the receiver is dropped.
    pub(crate) fn open(&self) -> mpsc::Receiver<Box<dyn Connection>> {
        let (queue, connections) = mpsc::channel(1);
        *self.own.lock() = Some(queue);
        connections
    }

    /// A place among the connections that this node serves, if it does.
    async fn place(&self) -> Option<mpsc::OwnedPermit<Box<dyn Connection>>> {
        let queue = self.own.lock().clone()?;
        queue.reserve_owned().await.ok()
    }

    pub(super) async fn take_tunnel(&self, mut tunnel: impl Connection) -> io::Result<()> {
        let mut role = self.role.clone();
        // A new leader takes a moment to open the zone.
        while !matches!(*role.borrow_and_update(), Role::Follows(_)) {
            if let Some(place) = self.place().await {
                tunnel.write_u8(1).await?;
                tunnel.flush().await?;
                place.send(Box::new(tunnel));
                break;
            }
            // Until then the other end only ever closes.
            if timeout(RETRY_AFTER, tunnel.read_u8()).await.is_ok() {
                break;
            }
        }
        Ok(())
    }

    pub(crate) async fn pass_on<C: Connection>(&self, client: C) -> Result<(), (C, Error)> {
        if self.is_drained() {
            return Err((
                client,
                Error::unavailable("this node is drained until it is started again; ask another"),
            ));
        }
        let end = Instant::now() + PATIENCE;
        while Instant::now() < end {
            let role = self.role.borrow().clone();
            if let Role::Follows(leader) = role {
                let dialing = tokio::select! {
                    dialed = tokio::time::timeout_at(end, self.tunnel_to(&leader)) => dialed.ok(),
                    () = self.leads_no_longer(&leader) => None,
                };
                if let Some(Ok(tunnel)) = dialing {
                    // A leader that stands still would keep its clients waiting.
                    tokio::select! {
                        () = join(client, tunnel) => {}
                        () = async { self.leads_no_longer(&leader).await; sleep(GRACE).await } => {}
                    }
                    return Ok(());
                }
            } else if let Some(place) = self.place().await {
                place.send(Box::new(client));
                return Ok(());
            }
            sleep(RETRY_AFTER).await;
        }
        let message = "the cluster has no leader that this node reaches; more than half of its nodes have to run and reach each other: \
                       see `nexus-node cluster status`";
        Err((client, Error::unavailable(message)))
    }

    async fn tunnel_to(&self, leader: &Member) -> io::Result<impl Connection + use<>> {
        let mut tunnel = self
            .dialer
            .dial(&leader.address, Some(leader.id), TUNNEL)
            .await?;
        tunnel.read_u8().await?;
        Ok(tunnel)
    }

    async fn leads_no_longer(&self, leader: &Member) {
        let is_other = |role: &Role| !matches!(role, Role::Follows(known) if known.id == leader.id);
        // An error says that the replica has stopped, which is the same.
        drop(self.role.clone().wait_for(is_other).await);
    }
}

/// Until the leader has said all. It may answer and close while the client still sends, so that direction ends nothing: what it
/// cannot deliver is let pass by.
async fn join(client: impl Connection, tunnel: impl Connection) {
    let ((mut asks, hears), (answers, takes)) = (split(client), split(tunnel));
    let mut up = pin!(async {
        pour(&mut asks, takes).await;
        drop(copy(&mut asks, &mut sink()).await);
    });
    let mut down = pin!(pour(answers, hears));
    tokio::select! {
        () = &mut up => down.await,
        () = &mut down => drop(timeout(GRACE, up).await),
    }
}

/// An error is an end like any other, and each side learns of it so.
async fn pour(from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
    let mut from = BufReader::with_capacity(BUFFER_BYTES, from);
    while let Ok(piece @ [_, ..]) = from.fill_buf().await {
        let bytes = piece.len();
        if to.write_all(piece).await.is_err() || to.flush().await.is_err() {
            break;
        }
        from.consume(bytes);
    }
    drop(to.shutdown().await);
}
