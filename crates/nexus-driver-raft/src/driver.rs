//! [`Cluster`], the handle on a running cluster member.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use nexus_kernel::{Error, Result};
use nexus_service_api::{Clock, Entropy};
use tokio::sync::{Mutex, mpsc};

use crate::config::{KEPT_BYTES, RaftConfig, Tuning};
use crate::credentials::Credentials;
use crate::disk::{Disk, ROOT};
use crate::error::stopped;
use crate::following::Following;
use crate::group::{Health, Role};
use crate::host::Host;
use crate::leadership::Leadership;
use crate::log::Log;
use crate::peers::client_router::ClientRouter;
use crate::peers::key_keeper::KeyKeeper;
use crate::peers::lanes::Lanes;
use crate::peers::links::Links;
use crate::peers::port::{Identity, Port};
use crate::peers::{Connection, Dialer, listen};
use crate::replica::Tasks;
use crate::trust::Trust;

mod placed;

pub use placed::MemberInfo;

const HAND_OVER_WITHIN: Duration = Duration::from_secs(1);

/// This node's membership of its cluster. Dropping it stops the member abruptly, as a crash would.
#[derive(nexus_macros::SendSync)]
pub struct Cluster {
    host: Host,
    client_router: Arc<ClientRouter>,
    lanes: Arc<Lanes>,
    tasks: Mutex<Tasks>,
}

#[nexus_macros::compile_once]
impl Cluster {
    /// Starts the member on a disk that has [founded](crate::found) or [joined](crate::join) a
    /// cluster.
    ///
    /// The member's tasks run on the caller's runtime. Give them a runtime of their own if other
    /// tasks can keep its threads busy, because a leader whose heartbeats are late is deposed.
    ///
    /// # Errors
    ///
    /// `Unavailable` if the member's address cannot be bound, and any error from the stores.
    pub async fn start(
        credentials: Credentials,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        entropy: &dyn Entropy,
    ) -> Result<Self> {
        Self::start_with(credentials, disk, clock, entropy, &RaftConfig::default()).await
    }

    /// Works like [`start`](Self::start), with settings.
    ///
    /// # Errors
    ///
    /// Also `InvalidArgument` if a setting is out of range.
    pub async fn start_with(
        credentials: Credentials,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        entropy: &dyn Entropy,
        config: &RaftConfig,
    ) -> Result<Self> {
        let election_ticks = config.election_ticks()?;
        let listener = listen(&credentials.0.address).await?;
        let trust = Trust::of(Log::head(&*disk.log(), ROOT).await?.members().clone());
        let dialer = Dialer::new(credentials.client()?, trust.clone());
        let (removed, mut removal) = mpsc::channel(1);
        let tuning = Tuning {
            election_ticks,
            kept_bytes: KEPT_BYTES,
            seed: entropy.id() as u64,
            storage_id: disk.storage_id(),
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
        let identity = Arc::new(parking_lot::Mutex::new(Identity::of(credentials)?));
        let keys = KeyKeeper {
            root: host.root.clone(),
            dialer: dialer.clone(),
            identity: Arc::clone(&identity),
        };
        tasks.spawn(keys.run());
        let lanes = Arc::new(Lanes::new(dialer.clone()));
        let client_router = Arc::new(ClientRouter::new(dialer, host.root.role.clone()));
        let port = Port {
            host: host.clone(),
            client_router: Arc::clone(&client_router),
            lanes: Arc::clone(&lanes),
            clock,
            identity,
            trust,
            caller: Bytes::new(),
        };
        tasks.spawn(port.serve(listener));
        tasks.spawn(async move { Err(removal.recv().await.unwrap_or_else(stopped)) });
        Ok(Self {
            host,
            client_router,
            lanes,
            tasks: Mutex::new(tasks),
        })
    }

    /// Waits until this member is the leader, and returns the root zone's stores. On a witness it
    /// never returns.
    pub async fn leadership(&self) -> Leadership {
        self.host.leadership().await
    }

    /// Returns what this member knows about itself and the cluster. It waits for nothing.
    #[must_use]
    pub fn health(&self) -> Health {
        *self.host.root.health.borrow()
    }

    /// Creates the Raft group of a zone. The root zone must already [list](Disk::listed_zones) the
    /// zone.
    ///
    /// # Errors
    ///
    /// `NotFound` if the zone is not listed, `Conflict` if its group already exists, and any error
    /// from the stores.
    pub async fn found_zone(&self, id: &str) -> Result<()> {
        self.host.found(id).await
    }

    /// Becomes the leader of a non-root zone and returns its stores. The term ends no later than
    /// the root zone's term. Calling this again for the same zone also ends it.
    ///
    /// # Errors
    ///
    /// `NotFound` if the zone is not listed, `Unavailable` if too few members have it.
    pub async fn zone(&self, root: &Leadership, id: &str) -> Result<Leadership> {
        self.host.lead(root, id, true).await
    }

    /// Returns this follower's stores of a zone, with every change that was acknowledged before the
    /// call. Any earlier [`Following`] of the same zone ends.
    ///
    /// # Errors
    ///
    /// `Unavailable` if this member is a witness, is the leader, has no replica or is lagging.
    pub async fn follow(&self, id: &str) -> Result<Following> {
        self.host.follow(id).await
    }

    /// Returns the root zone's stores like [`follow`](Self::follow), but needs no leader.
    ///
    /// # Errors
    ///
    /// `Unavailable` if this member is a witness, or is fetching a snapshot.
    #[doc(hidden)]
    pub async fn follow_unconfirmed(&self) -> Result<Following> {
        Following::of(self.host.root.clone()).await
    }

    /// Returns the root zone's stores, if this member is the leader.
    #[doc(hidden)]
    #[must_use]
    pub fn leads(&self) -> Option<Leadership> {
        self.host.leads()
    }

    /// Returns whether this member can serve a new client as a [follower](Self::follow). If there
    /// is no leader, it waits up to `patience` for an election.
    pub async fn follows(&self, patience: Duration) -> bool {
        if self.host.is_witness || self.client_router.is_drained() {
            return false;
        }
        let mut role = self.host.root.role.clone();
        // After a timeout the member is partitioned, and may still serve clients that accept stale
        // reads.
        drop(
            tokio::time::timeout(
                patience,
                role.wait_for(|role| !matches!(role, Role::Nobody)),
            )
            .await,
        );
        self.host.leads().is_none()
    }

    /// Deletes this member's copy of a zone that is no longer listed. The other members delete
    /// theirs within seconds, or when they come back online.
    ///
    /// # Errors
    ///
    /// Any error from the stores.
    pub async fn erase_zone(&self, id: &str) -> Result<()> {
        self.host.erase(id).await
    }

    /// Returns the stream of client connections that any member forwards to this one. Forwarding
    /// stops when the stream is dropped. A leader calls this once it is ready to serve.
    #[must_use]
    pub fn clients(&self) -> BoxStream<'static, Box<dyn Connection>> {
        let mut clients = self.client_router.open();
        stream::poll_fn(move |context| clients.poll_recv(context)).boxed()
    }

    /// Forwards a client connection to the leader. If the leader is another member, the call lasts
    /// as long as the connection.
    ///
    /// # Errors
    ///
    /// `Unavailable`, together with the unread connection, if this member is drained or there is no
    /// leader for five seconds.
    pub async fn pass_on<C: Connection>(&self, client: C) -> Result<(), (C, Error)> {
        self.client_router.pass_on(client).await
    }

    /// Waits until this member can no longer run, because a store has failed or the member was
    /// removed, and returns the reason.
    pub async fn failed(&self) -> Error {
        match self.tasks.lock().await.join_next().await {
            Some(Ok(Err(error))) => error,
            _ => stopped(),
        }
    }

    /// Transfers leadership to another member if this one is the leader, so that the cluster need
    /// not wait for an election timeout.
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
            // If the transfer times out, the cluster holds an ordinary election.
            drop(tokio::time::timeout(HAND_OVER_WITHIN, follows).await);
        }
    }

    /// Stops the member abruptly, as a crash would. The stores may be closed afterwards; it does
    /// not matter whether writes that are still in flight reach them.
    pub async fn stop(&self) {
        self.tasks.lock().await.shutdown().await;
    }
}
