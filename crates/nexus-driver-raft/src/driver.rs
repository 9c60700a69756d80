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
use crate::group::Role;
use crate::leadership::Leadership;
use crate::peers::doors::Doors;
use crate::peers::links::Links;
use crate::peers::port::Port;
use crate::peers::{Connection, Dialer, listen};
use crate::replica::{Replica, Tasks};

const HAND_OVER_WITHIN: Duration = Duration::from_secs(1);

/// This node's part in its cluster. Dropped, it stops as in a crash.
pub struct Cluster {
    replica: Replica,
    doors: Arc<Doors>,
    tasks: Mutex<Tasks>,
}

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
        let (replica, mut tasks) = Replica::start(
            disk,
            Arc::new(Links::new(
                dialer.clone(),
                credentials.0.address.clone(),
                removed,
            )),
            tuning,
        )
        .await?;
        let doors = Arc::new(Doors::new(dialer, replica.role.clone()));
        let port = Port {
            replica: replica.clone(),
            credentials,
            doors: Arc::clone(&doors),
            clock,
        };
        tasks.spawn(port.serve(listener));
        tasks.spawn(async move { Err(removal.recv().await.unwrap_or_else(stopped)) });
        Ok(Self {
            replica,
            doors,
            tasks: Mutex::new(tasks),
        })
    }

    /// Waits until this node leads.
    pub async fn leadership(&self) -> Leadership {
        let mut role = self.replica.role.clone();
        loop {
            if let Role::Leads(term) = &*role.borrow_and_update()
                && !term.ended.is_cancelled()
            {
                return Leadership {
                    replica: self.replica.clone(),
                    term: term.clone(),
                };
            }
            if role.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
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
        let mut role = self.replica.role.clone();
        if self
            .replica
            .ask(|group| group.hand_over(None))
            .await
            .is_ok()
        {
            let follows = role.wait_for(|role| matches!(role, Role::Follows(_)));
            // Else there is an election after all.
            drop(tokio::time::timeout(HAND_OVER_WITHIN, follows).await);
        }
    }

    /// Afterwards it does nothing more to the disk.
    pub async fn stop(&self) {
        self.tasks.lock().await.shutdown().await;
    }
}
