//! Opens and closes the replicas of non-root zones on demand. Each zone has one task, which handles
//! the zone's requests in order and ends when the zone is closed.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Error, Result};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use super::Host;
use crate::config::{IDLE, KEPT_SHARE, Tuning};
use crate::error::{being_rebuilt, is_damage, stopped};
use crate::founding::{begin, begin_empty};
use crate::group::Root;
use crate::log::Log;
use crate::network::Envelope;
use crate::rebuild::rebuild;
use crate::replica::{Replica, Tasks};
use crate::wire::{Head, Membership};

/// After a zone fails to open, Raft messages for it are dropped for this long.
const DROP_MESSAGES_FOR: Duration = Duration::from_millis(100);
const REBUILD_AGAIN_AFTER: Duration = Duration::from_secs(2);

pub(super) enum ZoneRequest {
    Deliver(Box<Envelope>, String),
    /// The root zone's leader or membership has changed.
    RootChanged,
    Hold(oneshot::Sender<Result<Replica>>),
    Found(oneshot::Sender<Result<()>>),
    Erase(oneshot::Sender<Result<()>>),
}

/// Dispatches requests to the task of each zone. Returns only when a zone fails.
pub(super) async fn dispatch_requests(
    host: Host,
    mut zone_requests: UnboundedReceiver<(Arc<str>, ZoneRequest)>,
) -> Result<()> {
    let mut inboxes = BTreeMap::<Arc<str>, UnboundedSender<ZoneRequest>>::new();
    let mut workers = JoinSet::<Result<ZoneWorker>>::new();
    let (mut role, mut members) = (host.root.role.clone(), host.root.members.clone());
    let stir = |inbox: &UnboundedSender<ZoneRequest>| drop(inbox.send(ZoneRequest::RootChanged));
    loop {
        tokio::select! {
            biased;
            Ok(()) = role.changed() => inboxes.values().for_each(stir),
            Ok(()) = members.changed() => inboxes.values().for_each(stir),
            Some(ended) = workers.join_next() => match ended.map_err(|why| stopped().because(why))?? {
                worker if worker.inbox.is_empty() => drop(inboxes.remove(&worker.zone)),
                worker => drop(workers.spawn(worker.run())),
            },
            Some((zone, zone_request)) = zone_requests.recv() => match inboxes.get(&zone) {
                Some(inbox) => drop(inbox.send(zone_request)),
                None => {
                    let (sender, inbox) = mpsc::unbounded_channel();
                    drop(sender.send(zone_request));
                    inboxes.insert(Arc::clone(&zone), sender);
                    workers.spawn(ZoneWorker { host: host.clone(), zone, inbox, open: None, is_damaged: false, drop_messages_until: Instant::now() }.run());
                }
            },
        }
    }
}

struct ZoneWorker {
    host: Host,
    zone: Arc<str>,
    inbox: UnboundedReceiver<ZoneRequest>,
    open: Option<Open>,
    /// Whether the replica must be rebuilt before it is opened again.
    is_damaged: bool,
    drop_messages_until: Instant,
}

struct Open {
    replica: Replica,
    tasks: Tasks,
    holds: Arc<()>,
}

impl ZoneWorker {
    async fn run(mut self) -> Result<Self> {
        while let Some(zone_request) = self
            .next()
            .await
            .map_err(|error| error.with("zone", &self.zone))?
        {
            match zone_request {
                ZoneRequest::Deliver(envelope, address) => self.deliver(*envelope, address).await,
                ZoneRequest::RootChanged => {
                    self.open.iter().for_each(|open| open.replica.tell(|_| {}));
                }
                ZoneRequest::Hold(reply) => {
                    let held = |open: &Open| open.replica.holding(&open.holds);
                    drop(reply.send(self.opened().await.map(held)));
                }
                ZoneRequest::Found(reply) => drop(reply.send(self.found().await)),
                ZoneRequest::Erase(reply) => drop(reply.send(self.erase().await)),
            }
        }
        Ok(self)
    }

    /// Returns the next request, or `None` once the zone is closed and no request is waiting.
    async fn next(&mut self) -> Result<Option<ZoneRequest>> {
        while let Some(Open {
            replica,
            tasks,
            holds,
        }) = &mut self.open
        {
            tokio::select! {
                biased;
                ended = tasks.join_next() => {
                    let error = ended.and_then(|ended| ended.ok()?.err()).unwrap_or_else(stopped);
                    self.note_damage(error)?;
                    self.stop().await;
                }
                zone_request = self.inbox.recv() => return Ok(zone_request),
                () = sleep(IDLE) => {
                    if Arc::strong_count(holds) == 1 && replica.ask(|group| Ok(group.try_quiesce())).await? {
                        self.stop().await;
                        self.host.root.disk.close(&self.zone).await?;
                    }
                }
            }
        }
        if self.is_damaged {
            return Ok(Some(Box::pin(self.repair()).await));
        }
        // `timeout_at` polls the inbox before it checks the deadline.
        Ok(timeout_at(self.drop_messages_until, self.inbox.recv())
            .await
            .ok()
            .flatten())
    }

    /// Returns the error, unless it is damage that another member's copy can repair.
    fn note_damage(&mut self, error: Error) -> Result<()> {
        if !is_damage(&error) || self.host.sources_of(&self.zone).members.is_empty() {
            return Err(error);
        }
        tracing::error!(
            ?error,
            zone = &*self.zone,
            "a zone's replica is damaged; rebuilding it"
        );
        self.is_damaged = true;
        Ok(())
    }

    /// Rebuilds the replica, and refuses requests meanwhile. This member does not lead the cluster
    /// during that time. Returns the request to handle next.
    async fn repair(&mut self) -> ZoneRequest {
        let (host, zone) = (&self.host, &self.zone);
        let [begun, ended] = [zone.clone(), zone.clone()];
        host.root.tell(move |group| _ = group.damaged.insert(begun));
        let mut rebuilding = pin!(async {
            while let Err(error) = rebuild(host.sources_of(zone)).await {
                tracing::warn!(%error, zone = &**zone, "cannot rebuild a damaged replica; will retry");
                sleep(REBUILD_AGAIN_AFTER).await;
            }
        });
        let erase = loop {
            tokio::select! {
                biased;
                () = &mut rebuilding => break None,
                Some(zone_request) = self.inbox.recv() => match zone_request {
                    ZoneRequest::Deliver(..) | ZoneRequest::RootChanged => {}
                    ZoneRequest::Hold(reply) => drop(reply.send(Err(being_rebuilt()))),
                    ZoneRequest::Found(reply) => drop(reply.send(Err(being_rebuilt()))),
                    ZoneRequest::Erase(_) => break Some(zone_request),
                },
            }
        };
        host.root
            .tell(move |group| _ = group.damaged.remove(&ended));
        self.is_damaged = false;
        // Opening the replica deletes the damaged metastore.
        erase.unwrap_or_else(|| ZoneRequest::Hold(oneshot::channel().0))
    }

    async fn stop(&mut self) {
        if let Some(mut open) = self.open.take() {
            open.tasks.shutdown().await;
        }
    }

    async fn deliver(&mut self, envelope: Envelope, address: String) {
        if self.open.is_none() && Instant::now() < self.drop_messages_until {
            return;
        }
        match self.opened().await {
            // The error is ignored, because the root zone notifies a sender that was removed.
            Ok(open) => open
                .replica
                .tell(|group| drop(group.receive(envelope, address))),
            Err(error) => {
                tracing::warn!(
                    ?error,
                    from = address,
                    "dropped a Raft message because its zone could not be opened"
                );
                self.drop_messages_until = Instant::now() + DROP_MESSAGES_FOR;
            }
        }
    }

    async fn opened(&mut self) -> Result<&Open> {
        let open = match self.open.take() {
            Some(open) => open,
            None => Box::pin(self.open())
                .await
                .or_else(|error| self.note_damage(error).and(Err(being_rebuilt())))
                .map_err(|error| error.with("zone", &self.zone))?,
        };
        Ok(self.open.insert(open))
    }

    async fn open(&self) -> Result<Open> {
        let Replica {
            disk,
            network,
            role,
            members,
            ..
        } = self.host.root.clone();
        if !Log::exists(&*disk.log(), &self.zone).await? {
            // This replica has never voted or acknowledged an entry, so it may vote at once. Its
            // rows and membership arrive in a snapshot.
            begin_empty(&*disk, &self.zone, self.head(Membership::default()).await?).await?;
        }
        let tuning = Tuning {
            kept_bytes: self.host.tuning.kept_bytes / KEPT_SHARE,
            ..self.host.tuning
        };
        let (root, zone) = (Root { role, members }, Arc::clone(&self.zone));
        let (replica, tasks) = Replica::start(disk, network, tuning, zone, Some(root)).await?;
        Ok(Open {
            replica,
            tasks,
            holds: Arc::default(),
        })
    }

    /// Returns the initial log head for this zone, which the root zone must list.
    async fn head(&self, membership: Membership) -> Result<Head> {
        let listing = self.host.newest_listing().await?;
        if !listing.zones.iter().any(|listed| **listed == *self.zone) {
            return Err(Error::not_found("the zone does not exist in this cluster"));
        }
        Ok(Head {
            id: self.host.id,
            is_witness: self.host.is_witness,
            listed_at: listing.after,
            membership: Some(membership),
            ..Head::default()
        })
    }

    async fn found(&mut self) -> Result<()> {
        let (disk, members) = (
            Arc::clone(&self.host.root.disk),
            self.host.root.members.borrow().members.clone(),
        );
        if Log::exists(&*disk.log(), &self.zone).await? {
            // A blank log is allowed: the zone was requested before it was founded, and has heard
            // from no other member.
            let replica = self.opened().await?.replica.clone();
            if !replica.ask(|group| Ok(group.is_blank())).await? {
                return Err(Error::conflict("the zone's Raft group already exists")
                    .with("zone", &self.zone));
            }
            self.stop().await;
        }
        let members = members
            .into_iter()
            .filter(|member| !member.is_leaving)
            .collect();
        let head = self
            .head(Membership {
                members,
                ..Membership::default()
            })
            .await?;
        begin(&*disk, &self.zone, head).await?;
        self.opened().await.map(drop)
    }

    /// Deletes the zone's stores and then its Raft log. The log is deleted last, because it is how
    /// a half-erased zone is found after a crash.
    async fn erase(&mut self) -> Result<()> {
        self.stop().await;
        let disk = &self.host.root.disk;
        disk.erase(&self.zone).await?;
        Log::erase(disk.log(), &self.zone).await
    }
}
