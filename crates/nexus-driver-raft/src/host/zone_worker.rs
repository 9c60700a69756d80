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
use crate::error::{being_rebuilt, is_damage, no_replica, stopped};
use crate::group::Root;
use crate::network::Envelope;
use crate::rebuild::rebuild;
use crate::replica::{Replica, Tasks};
use crate::wire::Membership;

mod life_cycle;

/// After a zone fails to open, Raft messages for it are dropped for this long.
const DROP_MESSAGES_FOR: Duration = Duration::from_millis(100);
const REBUILD_AGAIN_AFTER: Duration = Duration::from_secs(2);

pub(super) enum ZoneRequest {
    Deliver(Box<Envelope>, String),
    /// The root zone's leader or membership, or this zone's assignment, has changed.
    Stir,
    /// In a placed cluster, this fails if the member has no replica.
    Hold(oneshot::Sender<Result<Replica>>),
    HoldOrCreate(oneshot::Sender<Result<Replica>>),
    /// Founds the zone with this membership, or with that of the root zone.
    Found(Option<Box<Membership>>, oneshot::Sender<Result<()>>),
    Recover(Box<Membership>, oneshot::Sender<Result<()>>),
    /// Replaces the replica with a tombstone, because the member is no holder at this epoch.
    Retire(u64, oneshot::Sender<Result<()>>),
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
    let stir = |inbox: &UnboundedSender<ZoneRequest>| drop(inbox.send(ZoneRequest::Stir));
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
                None if matches!(zone_request, ZoneRequest::Stir) => {}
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
                ZoneRequest::Stir => {
                    self.open.iter().for_each(|open| open.replica.tell(|_| {}));
                }
                ZoneRequest::Hold(reply) => {
                    drop(reply.send(self.hold(!self.host.is_placed()).await));
                }
                ZoneRequest::HoldOrCreate(reply) => drop(reply.send(self.hold(true).await)),
                ZoneRequest::Found(members, reply) => {
                    drop(reply.send(Box::pin(self.found(members.map(|it| *it))).await));
                }
                ZoneRequest::Recover(alone, reply) => {
                    drop(reply.send(Box::pin(self.recover(*alone)).await));
                }
                ZoneRequest::Retire(epoch, reply) => {
                    drop(reply.send(Box::pin(self.retire(epoch)).await));
                }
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
                    let is_unused = Arc::strong_count(holds) == 1 && !replica.stores.is_busy();
                    if is_unused && replica.ask(|group| Ok(group.try_quiesce())).await? {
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
            "a zone's replica is damaged; rebuilding it from the other members, so you need not repair it"
        );
        self.is_damaged = true;
        Ok(())
    }

    /// Rebuilds the replica, and refuses requests meanwhile. Unless the cluster is placed, this
    /// member does not lead it during that time. Returns the request to handle next.
    async fn repair(&mut self) -> ZoneRequest {
        let (host, zone) = (&self.host, &self.zone);
        host.root.placement.lock().damaged.insert(Arc::clone(zone));
        // If the head is unreadable, `rebuild` reports it.
        let head = host.stored_head(zone).await.ok().flatten();
        let recovered_at = head.map_or(u64::MAX, |head| head.members().recovered_at);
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
                    ZoneRequest::Deliver(ref envelope, _) if envelope.recovered_at > recovered_at => break Some(zone_request),
                    ZoneRequest::Deliver(..) | ZoneRequest::Stir => {}
                    ZoneRequest::Hold(reply) | ZoneRequest::HoldOrCreate(reply) => drop(reply.send(Err(being_rebuilt()))),
                    ZoneRequest::Found(_, reply) | ZoneRequest::Recover(_, reply) => drop(reply.send(Err(being_rebuilt()))),
                    ZoneRequest::Erase(_) | ZoneRequest::Retire(..) => break Some(zone_request),
                },
            }
        };
        host.root.placement.lock().damaged.remove(zone);
        self.is_damaged = false;
        // Opening the replica deletes the damaged metastore.
        erase.unwrap_or_else(|| ZoneRequest::Hold(oneshot::channel().0))
    }

    async fn stop(&mut self) {
        if let Some(mut open) = self.open.take() {
            open.tasks.shutdown().await;
            self.host.root.placement.lock().note_use(&self.zone);
        }
    }

    async fn deliver(&mut self, envelope: Envelope, address: String) {
        if self.open.is_none() && Instant::now() < self.drop_messages_until {
            return;
        }
        let is_ready = self.open.as_ref().is_some_and(|open| {
            open.replica.members.borrow().recovered_at >= envelope.recovered_at
        });
        let prepared = match is_ready {
            true => Ok(true),
            false => Box::pin(self.prepare_for(&envelope)).await,
        };
        let opened = match prepared {
            Ok(true) => self.opened().await,
            Ok(false) => return,
            Err(error) => Err(error.with("zone", &self.zone)),
        };
        match opened {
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

    async fn hold(&mut self, creates: bool) -> Result<Replica> {
        if self.open.is_none() {
            let prepared = match self.host.stored_head(&self.zone).await? {
                Some(head) if !head.is_tombstone => Ok(()),
                None if creates && self.host.excluded_at(&self.zone).is_none() => {
                    Box::pin(self.create(0, 0)).await
                }
                _ => Err(no_replica()),
            };
            prepared.map_err(|error| error.with("zone", &self.zone))?;
        }
        let open = self.opened().await?;
        Ok(open.replica.holding(&open.holds))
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
            placement,
            ..
        } = self.host.root.clone();
        placement.lock().note_use(&self.zone);
        let tuning = Tuning {
            kept_bytes: self.host.tuning.kept_bytes / KEPT_SHARE,
            ..self.host.tuning
        };
        let (root, zone) = (
            Root {
                role,
                members,
                placement,
            },
            Arc::clone(&self.zone),
        );
        let (replica, tasks) = Replica::start(disk, network, tuning, zone, Some(root)).await?;
        Ok(Open {
            replica,
            tasks,
            holds: Arc::default(),
        })
    }
}
