//! A running member of a cluster.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use nexus_kernel::{Error, Result};
use nexus_service_api::{Clock, Entropy};
use tokio::sync::{Mutex, mpsc};

use crate::config::{KEPT_BYTES, Tuning};
use crate::credentials::Credentials;
use crate::disk::Disk;
use crate::error::stopped;
use crate::following::Following;
use crate::group::Role;
use crate::host::Host;
use crate::leadership::Leadership;
use crate::peers::doors::Doors;
use crate::peers::links::Links;
use crate::peers::port::Port;
use crate::peers::{Connection, Dialer, listen};
use crate::replica::Tasks;

const HAND_OVER_WITHIN: Duration = Duration::from_secs(1);

/// This node's part in its cluster. Dropped, it stops as in a crash.
#[derive(nexus_macros::SendSync)]
pub struct Cluster {
    host: Host,
    doors: Arc<Doors>,
    tasks: Mutex<Tasks>,
}

#[nexus_macros::compile_once]
impl Cluster {
    /// Takes part in the cluster that the disk was [founded](crate::found) as or has [joined](crate::join).
    ///
    /// # Errors
    ///
    /// `Unavailable` if its address cannot be listened on, and whatever the stores answer.
    pub async fn start(
        credentials: Credentials,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        entropy: &dyn Entropy,
    ) -> Result<Self> {
        let listener = listen(&credentials.0.address).await?;
        let (dialer, (removed, mut removal)) =
            (Dialer::new(credentials.client()?), mpsc::channel(1));
        let tuning = Tuning {
            kept_bytes: KEPT_BYTES,
            seed: entropy.id() as u64,
        };
        let (host, mut tasks) = Host::start(
            disk,
            Arc::new(Links::new(
                dialer.clone(),
                credentials.0.address.clone(),
                removed,
            )),
            tuning,
        )
        .await?;
        let doors = Arc::new(Doors::new(dialer, host.root.role.clone()));
        let port = Port {
            host: host.clone(),
            credentials,
            doors: Arc::clone(&doors),
            clock,
        };
        tasks.spawn(port.serve(listener));
        tasks.spawn(async move { Err(removal.recv().await.unwrap_or_else(stopped)) });
        Ok(Self {
            host,
            doors,
            tasks: Mutex::new(tasks),
        })
    }

    /// Waits until this node leads, and answers the root zone's stores. For a witness that is never.
    pub async fn leadership(&self) -> Leadership {
        self.host.leadership().await
    }

    /// Begins a zone that the root zone [lists](Disk::listed_zones) by now.
    ///
    /// # Errors
    ///
    /// `NotFound` if it does not, `Conflict` if the zone was begun, and whatever the stores answer.
    pub async fn found_zone(&self, id: &str) -> Result<()> {
        self.host.found(id).await
    }

    /// Begins a zone on stores that this node has filled, and waits until a quorum has fetched it as a snapshot.
    ///
    /// # Errors
    ///
    /// As [`found_zone`](Self::found_zone); `Unavailable` when the term of the root zone ends.
    #[doc(hidden)]
    pub async fn replicate_zone(&self, root: &Leadership, id: &str) -> Result<()> {
        self.found_zone(id).await?;
        loop {
            match self.zone(root, id).await {
                Err(error) if error.kind() == nexus_kernel::Kind::Unavailable => {
                    root.confirm().await?;
                    tracing::info!(id, %error, "waiting for the other members to fetch a restored zone");
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
                led => return led.map(drop),
            }
        }
    }

    /// The stores of another zone, for a term that ends with the root zone's at the latest. Asking again ends it too.
    ///
    /// # Errors
    ///
    /// `NotFound` for a zone that is not listed, `Unavailable` if too few nodes have it.
    pub async fn zone(&self, root: &Leadership, id: &str) -> Result<Leadership> {
        self.host.lead(root, id, true).await
    }

    /// This node's stores of a zone, with all that was acknowledged before this call. Those that it gave before end.
    ///
    /// # Errors
    ///
    /// `Unavailable` of a witness, of the leader, and of a node that is behind.
    pub async fn follow(&self, id: &str) -> Result<Following> {
        self.host.follow(id).await
    }

    /// Whether this node can [follow](Self::follow) for a new client. An election is waited for, if so long will do.
    pub async fn follows(&self, patience: Duration) -> bool {
        if self.host.is_witness || self.doors.is_drained() {
            return false;
        }
        let mut role = self.host.root.role.clone();
        // Else it is cut off, and may still answer who allows it to be behind.
        drop(
            tokio::time::timeout(
                patience,
                role.wait_for(|role| !matches!(role, Role::Nobody)),
            )
            .await,
        );
        self.host.leads().is_none()
    }

    /// Removes what this node has of a zone that is listed no more. The others do so within seconds, or once they are back.
    ///
    /// # Errors
    ///
    /// Whatever the stores answer.
    pub async fn erase_zone(&self, id: &str) -> Result<()> {
        self.host.erase(id).await
    }

    /// The clients of all nodes, for as long as this is not dropped. A leader asks for them once it can serve.
    #[must_use]
    pub fn clients(&self) -> BoxStream<'static, Box<dyn Connection>> {
        let mut clients = self.doors.open();
        stream::poll_fn(move |context| clients.poll_recv(context)).boxed()
    }

    /// Brings a client to the leader. If that is another node, this lasts as long as the connection.
    ///
    /// # Errors
    ///
    /// `Unavailable`, with the connection as it was, if there is no leader for five seconds.
    pub async fn pass_on<C: Connection>(&self, client: C) -> Result<(), (C, Error)> {
        self.doors.pass_on(client).await
    }

    /// Waits until this node cannot go on: a store has failed, or it was removed.
    pub async fn failed(&self) -> Error {
        match self.tasks.lock().await.join_next().await {
            Some(Ok(Err(error))) => error,
            _ => stopped(),
        }
    }

    /// If this node leads, has another do so, which spares the cluster an election's wait.
    pub async fn hand_over(&self) {
        let mut role = self.host.root.role.clone();
        if self
            .host
            .root
            .ask(|group| group.hand_over(None))
            .await
            .is_ok()
        {
            let follows = role.wait_for(|role| matches!(role, Role::Follows(_)));
            // Else there is an election after all.
            drop(tokio::time::timeout(HAND_OVER_WITHIN, follows).await);
        }
    }

    /// As in a crash. The stores may be closed afterwards: what still reaches them is of no account.
    pub async fn stop(&self) {
        self.tasks.lock().await.shutdown().await;
    }
}
