//! Creates, recovers and erases a member's replica of a zone.
//!
//! A replica that moves away leaves a tombstone with its term and vote, because the member may get
//! the zone again. The tombstone is deleted when the zone is destroyed.

use nexus_kernel::{Error, Result};

use super::ZoneWorker;
use crate::error::check_epoch;
use crate::founding::{begin, begin_empty};
use crate::log::{Log, Write};
use crate::network::Envelope;
use crate::recovery::force_single_member;
use crate::wire::{Head, Membership};

impl ZoneWorker {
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

    /// Creates a blank replica. It has never voted or acknowledged an entry, so it may vote at once. Its
    /// rows and membership arrive in a snapshot.
    pub(super) async fn create(&self, held_at: u64, recovered_at: u64) -> Result<()> {
        let head = self
            .head(Membership {
                recovered_at,
                ..Membership::default()
            })
            .await?;
        begin_empty(&*self.host.root.disk, &self.zone, Head { held_at, ..head }).await
    }

    /// Makes sure that there is a replica for a message. Returns false if the message is stale.
    pub(super) async fn prepare_for(&mut self, envelope: &Envelope) -> Result<bool> {
        let Envelope {
            epoch,
            recovered_at,
            ..
        } = *envelope;
        let is_due = self
            .host
            .excluded_at(&self.zone)
            .is_none_or(|at| epoch > at);
        let Some(mut head) = self.host.stored_head(&self.zone).await? else {
            if is_due {
                self.create(epoch, recovered_at).await?;
            }
            return Ok(is_due);
        };
        let own = head.members().recovered_at;
        if recovered_at == own && !head.is_tombstone {
            return Ok(true);
        }
        if !is_due || !envelope.is_from_leader() || recovered_at < own || epoch < head.erased_at {
            return Ok(false);
        }
        if recovered_at > own {
            // The zone was recovered without this replica, whose log and term no longer count.
            head = tombstone(&self.stopped_head().await?, recovered_at);
            (head.term, head.vote) = (0, raft::INVALID_ID);
            head.membership.get_or_insert_default().recovered_at = recovered_at;
            self.replace_log(head.clone()).await?;
        }
        // A crash may have left stores next to the tombstone.
        self.host.root.disk.erase(&self.zone).await?;
        (head.is_tombstone, head.held_at) = (false, epoch);
        self.replace_log(head).await.map(|()| true)
    }

    pub(super) async fn found(&mut self, membership: Option<Membership>) -> Result<()> {
        if let Some(head) = self.host.stored_head(&self.zone).await? {
            // A blank log is allowed: the zone was requested before it was founded, and has heard
            // from no other member.
            let is_blank = match &self.open {
                Some(open) => open.replica.ask(|group| Ok(group.is_blank())).await?,
                None => head.term == 0,
            };
            if !is_blank || head.erased_at > 0 {
                return Err(Error::conflict("the zone's Raft group already exists")
                    .with("zone", &self.zone));
            }
            self.stop().await;
        }
        let membership = membership.unwrap_or_else(|| {
            let cluster = self.host.root.members.borrow();
            let mut members = cluster.members.clone();
            members.retain(|it| !it.is_leaving);
            Membership {
                members,
                ..Membership::default()
            }
        });
        let head = self.head(membership).await?;
        begin(&*self.host.root.disk, &self.zone, head).await?;
        self.opened().await.map(drop)
    }

    /// Continues the zone from this replica, with the membership `alone`.
    pub(super) async fn recover(&mut self, alone: Membership) -> Result<()> {
        let head = self.host.stored_head(&self.zone).await?;
        let head = head.filter(|it| it.compacted_index > 0).ok_or_else(|| {
            Error::conflict(
                "this node has no data of the zone; recover it on a node that has a replica",
            )
            .with("zone", &self.zone)
        })?;
        check_epoch(
            alone.epoch,
            head.epoch().max(self.host.assigned_epoch(&self.zone)),
        )?;
        if head.members().recovered_at == alone.epoch {
            return Ok(());
        }
        self.stopped_head().await?;
        let disk = &*self.host.root.disk;
        disk.close(&self.zone).await?;
        force_single_member(disk, &self.zone, |membership| *membership = alone).await?;
        disk.close(&self.zone).await
    }

    pub(super) async fn retire(&mut self, epoch: u64) -> Result<()> {
        let head = self.stopped_head().await?;
        if head.epoch() >= epoch {
            // A leader has added this member again, and may count on its entries.
            return self.host.root.disk.close(&self.zone).await;
        }
        if !head.is_tombstone {
            self.replace_log(tombstone(&head, epoch)).await?;
            tracing::info!(
                zone = &*self.zone,
                "erasing the replica of a zone that has moved"
            );
        }
        self.host.root.disk.erase(&self.zone).await
    }

    /// Stops the replica, and returns its head once its last write has reached the store.
    async fn stopped_head(&mut self) -> Result<Head> {
        self.stop().await;
        let store = self.host.root.disk.log();
        store.sync().await?;
        Log::head(&*store, &self.zone).await
    }

    async fn replace_log(&self, head: Head) -> Result<()> {
        let (mut log, ..) = Log::open(self.host.root.disk.log(), &self.zone).await?;
        log.write(vec![Write {
            head,
            clears: true,
            entries: Vec::new(),
        }])
        .await
    }

    /// Deletes the zone's stores and then its Raft log. The log is deleted last, because it is how
    /// a half-erased zone is found after a crash.
    pub(super) async fn erase(&mut self) -> Result<()> {
        self.stop().await;
        let disk = &self.host.root.disk;
        disk.erase(&self.zone).await?;
        Log::erase(disk.log(), &self.zone).await
    }
}

fn tombstone(head: &Head, epoch: u64) -> Head {
    Head {
        format: head.format,
        id: head.id,
        term: head.term,
        vote: head.vote,
        is_witness: head.is_witness,
        listed_at: head.listed_at,
        acknowledged: head.acknowledged,
        membership: Some(Membership {
            recovered_at: head.members().recovered_at,
            ..Membership::default()
        }),
        erased_at: epoch.max(head.erased_at),
        is_tombstone: true,
        ..Head::default()
    }
}
