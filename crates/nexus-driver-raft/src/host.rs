//! All zones of one node, over any network and disk. The root zone's replica always runs; the others while they are used.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use nexus_kernel::{Error, Result};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::config::Tuning;
use crate::disk::{Disk, ROOT};
use crate::error::{not_leading, stopped};
use crate::following::Following;
use crate::group::Role;
use crate::leadership::Leadership;
use crate::network::{Letter, Network, SnapshotParts};
use crate::replica::{Replica, Tasks};
use crate::state::{blob_names, read_blob, revision_of};
use crate::wire::{BlobName, Listing};

mod checking;
mod keeper;
mod steward;

use keeper::Errand;

/// How often a node tries to lead a zone, and how long it waits for the first try; for each further one, half of that more.
const TRIES_MAX: usize = 12;
const FIRST_TRY: Duration = Duration::from_millis(400);
const ID_BYTES_MAX: usize = 128;

/// Cheap to clone.
#[derive(Clone, nexus_macros::SendSync)]
pub(crate) struct Host {
    pub(crate) root: Replica,
    id: u64,
    pub(crate) is_witness: bool,
    tuning: Tuning,
    errands: mpsc::UnboundedSender<(Arc<str>, Errand)>,
}

impl Host {
    /// A task that ends has failed, and the others are to be stopped.
    pub(crate) async fn start(
        disk: Arc<dyn Disk>,
        network: Arc<dyn Network>,
        tuning: Tuning,
    ) -> Result<(Self, Tasks)> {
        let (root, mut tasks) = Replica::start(disk, network, tuning, ROOT.into(), None).await?;
        let (id, is_witness) = root
            .ask(|group| Ok((group.id(), group.is_witness())))
            .await?;
        let (errands, inbox) = mpsc::unbounded_channel();
        let host = Self {
            root,
            id,
            is_witness,
            tuning,
            errands,
        };
        tasks.spawn(keeper::keep_all(host.clone(), inbox));
        tasks.spawn(host.clone().align_zones());
        tasks.spawn(host.clone().wake_uneven());
        tasks.spawn(host.clone().erase_unlisted());
        tasks.spawn(host.clone().check_daily());
        Ok((host, tasks))
    }

    /// Of the root zone, if this node leads and has anything to serve.
    pub(crate) fn leads(&self) -> Option<Leadership> {
        let Role::Leads(term) = self.root.role.borrow().clone() else {
            return None;
        };
        let replica = self.root.clone();
        (!self.is_witness && !term.ended.is_cancelled()).then_some(Leadership { replica, term })
    }

    /// Waits until it does.
    pub(crate) async fn leadership(&self) -> Leadership {
        loop {
            let has_won = self.root.has_won.notified();
            if let Some(leadership) = self.leads() {
                return leadership;
            }
            has_won.await;
        }
    }

    /// An id becomes the name of a folder.
    fn send(&self, zone: &str, errand: Errand) -> Result<()> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        if !(1..=ID_BYTES_MAX).contains(&zone.len()) || !zone.bytes().all(is_plain) {
            return Err(Error::invalid("this is no id of a zone").with("zone", zone.escape_debug()));
        }
        self.errands
            .send((zone.into(), errand))
            .map_err(|_| stopped())
    }

    async fn ask<T>(
        &self,
        zone: &str,
        errand: fn(oneshot::Sender<Result<T>>) -> Errand,
    ) -> Result<T> {
        let (reply, answer) = oneshot::channel();
        self.send(zone, errand(reply))?;
        answer.await.unwrap_or_else(|_| Err(stopped()))
    }

    /// It runs for as long as this is held.
    pub(crate) async fn replica(&self, zone: &str) -> Result<Replica> {
        match zone {
            ROOT => Ok(self.root.clone()),
            _ => self.ask(zone, Errand::Hold).await,
        }
    }

    /// Begins a zone that the root zone lists by now, and no node has.
    pub(crate) async fn found(&self, zone: &str) -> Result<()> {
        self.ask(zone, Errand::Found).await
    }

    /// This node's part of a zone that the root zone lists no more. The others find that out by themselves.
    pub(crate) async fn erase(&self, zone: &str) -> Result<()> {
        self.ask(zone, Errand::Erase).await
    }

    /// Has this node lead a zone too. Who `lends` it to clients gets a term in which nothing else was ever proposed.
    pub(crate) async fn lead(
        &self,
        root: &Leadership,
        zone: &str,
        lends: bool,
    ) -> Result<Leadership> {
        if zone == ROOT {
            return Ok(root.clone());
        }
        let seeking = async {
            let replica = self.replica(zone).await?;
            for round in 0..TRIES_MAX {
                let has_won = Arc::clone(&replica.has_won).notified_owned();
                let term = replica.ask(move |group| Ok(group.seek_to_lead(round, lends)));
                if let Some(term) = term.await? {
                    return Ok(Leadership { replica, term });
                }
                drop(timeout(FIRST_TRY + FIRST_TRY / 2 * round as u32, has_won).await);
            }
            let message = "too few nodes have this zone and answer, or this one still fetches it; see `nexus-node cluster status`";
            Err(Error::unavailable(message).with("zone", zone))
        };
        let sought = root.term.ended.run_until_cancelled(seeking).await;
        sought.unwrap_or_else(|| Err(not_leading()))
    }

    /// With all that was acknowledged before this call.
    pub(crate) async fn follow(&self, zone: &str) -> Result<Following> {
        let following = Following::of(self.replica(zone).await?).await?;
        following.confirm().await.map(|()| following)
    }

    /// # Errors
    ///
    /// `PermissionDenied` for a sender that was removed, who is to be told.
    pub(crate) async fn receive(&self, letter: Letter, address: String) -> Result<()> {
        match &*letter.zone.clone() {
            ROOT => self.root.ask(|group| group.receive(letter, address)).await,
            zone => self.send(zone, Errand::Deliver(Box::new(letter), address)),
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

    /// As this node's rows have it.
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

    /// As the leader's rows have it.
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
