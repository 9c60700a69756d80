//! Routes client connections to the leader: directly if this member is the leader, and otherwise
//! through a tunnel. This serves the released `Cluster::pass_on`; a node's gateway uses lanes instead.
//!
//! The member at the far end of a tunnel sends one byte to signal that it is serving. Nothing is
//! read from the client before then, so the connection can still be routed elsewhere.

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

/// How long a connection waits for a leader. This allows for several elections.
const PATIENCE: Duration = Duration::from_secs(5);
const RETRY_AFTER: Duration = Duration::from_millis(10);
/// How long a tunnel stays open after its leader has changed, so that the last responses arrive.
const GRACE: Duration = Duration::from_millis(500);
const BUFFER_BYTES: usize = 64 << 10;

type Queue = mpsc::Sender<Box<dyn Connection>>;

pub(crate) struct ClientRouter {
    dialer: Dialer,
    role: watch::Receiver<Role>,
    own: parking_lot::Mutex<Option<Queue>>,
    is_drained: AtomicBool,
}

impl ClientRouter {
    pub(crate) fn new(dialer: Dialer, role: watch::Receiver<Role>) -> Self {
        Self {
            dialer,
            role,
            own: parking_lot::Mutex::default(),
            is_drained: AtomicBool::new(false),
        }
    }

    /// Refuses new clients from now on, so that they use another member.
    pub(super) fn drain(&self) {
        self.is_drained.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_drained(&self) -> bool {
        self.is_drained.load(Ordering::Relaxed)
    }

    /// Returns the queue of connections for this member to serve. It serves until the receiver is
    /// dropped.
    pub(crate) fn open(&self) -> mpsc::Receiver<Box<dyn Connection>> {
        let (queue, connections) = mpsc::channel(1);
        *self.own.lock() = Some(queue);
        connections
    }

    /// Reserves a slot in the connection queue, if this member is serving.
    async fn place(&self) -> Option<mpsc::OwnedPermit<Box<dyn Connection>>> {
        let queue = self.own.lock().clone()?;
        queue.reserve_owned().await.ok()
    }

    pub(super) async fn take_tunnel(&self, mut tunnel: impl Connection) -> io::Result<()> {
        let mut role = self.role.clone();
        // A new leader needs a moment to open the zone.
        while !matches!(*role.borrow_and_update(), Role::Follows(_)) {
            if let Some(place) = self.place().await {
                tunnel.write_u8(1).await?;
                tunnel.flush().await?;
                place.send(Box::new(tunnel));
                break;
            }
            // The other end sends nothing before the ready byte, so a completed read means that it
            // has closed.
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
                Error::unavailable(
                    "this node is drained until it is restarted; use another member of the \
                     cluster",
                ),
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
                    // Close the tunnel when the leader changes, because a hung leader would keep
                    // its clients waiting.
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
        let message = "this node cannot reach a leader; a majority of the cluster's voters must be \
             running and connected; see `nexus-node cluster status`";
        Err((client, Error::unavailable(message)))
    }

    async fn tunnel_to(&self, leader: &Member) -> io::Result<impl Connection + use<>> {
        let mut tunnel = self
            .dialer
            .dial(&leader.address, Some(leader.id), &[TUNNEL])
            .await?;
        tunnel.read_u8().await?;
        Ok(tunnel)
    }

    async fn leads_no_longer(&self, leader: &Member) {
        let is_other = |role: &Role| !matches!(role, Role::Follows(known) if known.id == leader.id);
        // An error means that the replica has stopped, which is treated as a change of leader.
        drop(self.role.clone().wait_for(is_other).await);
    }
}

/// Relays data in both directions until the leader has finished sending. The leader may respond and
/// close while the client is still sending, so a failure in that direction does not end the relay,
/// and the undeliverable data is discarded.
async fn join(client: impl Connection, tunnel: impl Connection) {
    let ((mut asks, hears), (answers, takes)) = (split(client), split(tunnel));
    let mut up = pin!(async {
        copy_then_shutdown(&mut asks, takes).await;
        drop(copy(&mut asks, &mut sink()).await);
    });
    let mut down = pin!(copy_then_shutdown(answers, hears));
    tokio::select! {
        () = &mut up => down.await,
        () = &mut down => drop(timeout(GRACE, up).await),
    }
}

/// Copies `from` to `to`, then shuts `to` down. An error is treated as the end of the stream, and
/// the other side sees it as such.
async fn copy_then_shutdown(from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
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
