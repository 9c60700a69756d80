//! `Host`, which runs the replicas of all zones on one member, over any network and disk. The root
//! zone's replica always runs. The others run only while they are in use.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use nexus_kernel::{Error, Result};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::config::Tuning;
use crate::disk::{Disk, ROOT};
use crate::error::{is_damage, no_replica, no_zone_leader, not_leading, stopped};
use crate::following::Following;
use crate::group::Role;
use crate::leadership::Leadership;
use crate::log::Log;
use crate::network::{Envelope, Network, SnapshotParts};
use crate::rebuild::rebuild;
use crate::replica::{Replica, Tasks};
use crate::sources::Sources;
use crate::state::{blob_names, read_blob, revision_of};
use crate::wire::{BlobName, Listing};

mod checking;
mod placed;
mod reconcile;
mod upkeep;
mod zone_worker;

use zone_worker::ZoneRequest;

/// How many times a member tries to become a zone's leader. It waits `FIRST_TRY` for the first
/// attempt, and half of `FIRST_TRY` longer for each further attempt.
const TRIES_MAX: usize = 12;
const FIRST_TRY: Duration = Duration::from_millis(400);
const ID_BYTES_MAX: usize = 128;

/// A handle on the zones of this member. Cheap to clone.
#[derive(Clone, nexus_macros::SendSync)]
pub(crate) struct Host {
    pub(crate) root: Replica,
    pub(crate) id: u64,
    pub(crate) is_witness: bool,
    tuning: Tuning,
    zone_requests: mpsc::UnboundedSender<(Arc<str>, ZoneRequest)>,
}

impl Host {
    /// Starts the root zone's replica and the background tasks. A task ends only on failure, and
    /// the caller must then stop the others.
    pub(crate) async fn start(
        disk: Arc<dyn Disk>,
        network: Arc<dyn Network>,
        tuning: Tuning,
    ) -> Result<(Self, Tasks)> {
        let (root, mut tasks) = start_root(disk, network, tuning).await?;
        let (id, is_witness) = root
            .ask(|group| Ok((group.id(), group.is_witness())))
            .await?;
        let (zone_requests, inbox) = mpsc::unbounded_channel();
        let host = Self {
            root,
            id,
            is_witness,
            tuning,
            zone_requests,
        };
        tasks.spawn(zone_worker::dispatch_requests(host.clone(), inbox));
        tasks.spawn(host.clone().align_zones());
        tasks.spawn(host.clone().wake_uneven());
        tasks.spawn(host.clone().erase_unlisted());
        tasks.spawn(host.clone().erase_unassigned());
        tasks.spawn(host.clone().wake_assigned());
        tasks.spawn(host.clone().check_daily());
        Ok((host, tasks))
    }

    /// Returns the root zone's `Leadership`, if this member is the leader and is not a witness.
    pub(crate) fn leads(&self) -> Option<Leadership> {
        let Role::Leads(term) = self.root.role.borrow().clone() else {
            return None;
        };
        let replica = self.root.clone();
        (!self.is_witness && !term.ended.is_cancelled()).then_some(Leadership { replica, term })
    }

    /// Waits until this member leads the root zone.
    pub(crate) async fn leadership(&self) -> Leadership {
        loop {
            let has_won = self.root.has_won.notified();
            if let Some(leadership) = self.leads() {
                return leadership;
            }
            has_won.await;
        }
    }

    /// Sends a request to a zone's task. The id is validated because it becomes a folder name.
    fn send(&self, zone: &str, zone_request: ZoneRequest) -> Result<()> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        if !(1..=ID_BYTES_MAX).contains(&zone.len()) || !zone.bytes().all(is_plain) {
            return Err(Error::invalid("invalid zone id").with("zone", zone.escape_debug()));
        }
        self.zone_requests
            .send((zone.into(), zone_request))
            .map_err(|_| stopped())
    }

    async fn ask<T>(
        &self,
        zone: &str,
        zone_request: impl FnOnce(oneshot::Sender<Result<T>>) -> ZoneRequest,
    ) -> Result<T> {
        let (reply, answer) = oneshot::channel();
        self.send(zone, zone_request(reply))?;
        answer.await.unwrap_or_else(|_| Err(stopped()))
    }

    /// Returns a zone's replica, which keeps running while the handle is held.
    pub(crate) async fn replica(&self, zone: &str) -> Result<Replica> {
        match zone {
            ROOT => Ok(self.root.clone()),
            _ => self.ask(zone, ZoneRequest::Hold).await,
        }
    }

    /// Creates the Raft group of a zone that the root zone lists and that no member has yet.
    pub(crate) async fn found(&self, zone: &str) -> Result<()> {
        self.ask(zone, |reply| ZoneRequest::Found(None, reply))
            .await
    }

    /// Deletes this member's copy of a zone that the root zone no longer lists. The other members
    /// detect the removal themselves.
    pub(crate) async fn erase(&self, zone: &str) -> Result<()> {
        self.ask(zone, ZoneRequest::Erase).await
    }

    /// Makes this member the leader of `zone`. With `for_clients`, the result will serve clients, and
    /// gets a term in which no other caller has served them.
    pub(crate) async fn lead(
        &self,
        root: &Leadership,
        zone: &str,
        for_clients: bool,
    ) -> Result<Leadership> {
        if zone == ROOT {
            return Ok(root.clone());
        }
        let seeking = async {
            let replica = self.ask(zone, ZoneRequest::HoldOrCreate).await?;
            for round in 0..TRIES_MAX {
                if self.is_placed() {
                    return self.lead_zone(zone, for_clients).await;
                }
                let has_won = Arc::clone(&replica.has_won).notified_owned();
                let term = replica.ask(move |group| Ok(group.seek_to_lead(round, for_clients)));
                if let Some(term) = term.await? {
                    return Ok(Leadership { replica, term });
                }
                drop(timeout(FIRST_TRY + FIRST_TRY / 2 * round as u32, has_won).await);
            }
            Err(no_zone_leader(zone))
        };
        let sought = root.term.ended.run_until_cancelled(seeking).await;
        let led = sought.unwrap_or_else(|| Err(not_leading()))?;
        if for_clients && self.is_placed() {
            let (term, root_term) = (led.number(), root.number());
            led.replica
                .tell(move |group| group.tie_to_root(term, root_term));
        }
        Ok(led)
    }

    /// Returns a follower's stores of `zone`, with every change that was acknowledged before the
    /// call.
    pub(crate) async fn follow(&self, zone: &str) -> Result<Following> {
        if self.excluded_at(zone).is_some() {
            return Err(no_replica().with("zone", zone));
        }
        let following = Following::of(self.replica(zone).await?).await?;
        following.confirm().await.map(|()| following)
    }

    /// # Errors
    ///
    /// `PermissionDenied` if the sender was removed from the cluster. The error must be returned to
    /// the sender.
    pub(crate) async fn receive(&self, envelope: Envelope, address: String) -> Result<()> {
        match &*envelope.zone.clone() {
            ROOT => {
                self.root
                    .ask(|group| group.receive(envelope, address))
                    .await
            }
            zone => self.send(zone, ZoneRequest::Deliver(Box::new(envelope), address)),
        }
    }

    pub(crate) async fn snapshot(&self, zone: &str) -> Result<SnapshotParts> {
        let replica = self.replica(zone).await?;
        let parts = replica.snapshot().await?;
        Ok(parts.inspect(move |_| _ = &replica).boxed())
    }

    pub(crate) async fn blob(&self, zone: &str, key: &str) -> Result<Option<Bytes>> {
        read_blob(&*self.replica(zone).await?.stores.objects(), key).await
    }

    pub(crate) async fn blobs(&self, zone: &str, after: &str) -> Result<Vec<BlobName>> {
        blob_names(&*self.replica(zone).await?.stores.objects(), after).await
    }

    /// Returns the other members that store a zone.
    fn sources_of(&self, zone: &Arc<str>) -> Sources {
        let cluster = self.root.members.borrow().clone();
        let others = self.root.placement.lock().sources(zone, &cluster, self.id);
        Sources {
            zone: Arc::clone(zone),
            ..self.root.sources(others)
        }
    }

    /// Lists the zones according to this member's copy of the root zone.
    pub(crate) async fn listing(&self) -> Result<Listing> {
        let rows = self.root.ask(|group| group.rows()).await?;
        let before = revision_of(&*rows).await?.0;
        let zones = self.root.disk.listed_zones(&*rows).await?;
        let after = revision_of(&*rows).await?.0;
        Ok(Listing {
            zones,
            before,
            after,
        })
    }

    /// Lists the zones according to the leader's copy of the root zone.
    async fn newest_listing(&self) -> Result<Listing> {
        const WITHIN: Duration = Duration::from_secs(2);
        let role = self.root.role.borrow().clone();
        match role {
            Role::Follows(leader) => timeout(WITHIN, self.root.network.zones(&leader))
                .await
                .unwrap_or_else(|_| Err(not_leading())),
            _ => self.listing().await,
        }
    }
}

/// Starts the root zone's replica, after rebuilding it if it is damaged.
async fn start_root(
    disk: Arc<dyn Disk>,
    network: Arc<dyn Network>,
    tuning: Tuning,
) -> Result<(Replica, Tasks)> {
    let start = || {
        Box::pin(Replica::start(
            disk.clone(),
            network.clone(),
            tuning,
            ROOT.into(),
            None,
        ))
    };
    let damage = match start().await {
        Err(error) if is_damage(&error) => error,
        started => return started,
    };
    tracing::error!(error = ?damage, "the root zone's replica is damaged; rebuilding it");
    let head = Log::head(&*disk.log(), ROOT).await?;
    let rebuilt = rebuild(Sources {
        network: network.clone(),
        disk: disk.clone(),
        zone: ROOT.into(),
        members: head.members().data_members_except(head.id),
    });
    rebuilt
        .await
        .map_err(|why| damage.with("not rebuilt because", why))?;
    start().await
}
