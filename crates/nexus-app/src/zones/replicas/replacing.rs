//! Replaces a site's replica when its holder is lost, and discards the replicas that were replaced.
//!
//! The node that serves the root zone joins the group as a new member, in staged stores. They replace
//! the old ones only when that member votes, so the old copy stays for as long as it may be needed.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use nexus_federation::Feature;
use nexus_federation::mechanisms::SiteId;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_services::zones::{Holder, ListedZone, Voter};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::holding::older_member;
use super::membership::{INVITE, SILENCE_MAX, no_contact};
use super::{PATIENCE, RETRY_AFTER, ROUND, Replicas};
use crate::Zones;
use crate::errors::moving;
use crate::site_groups::HolderCall;
use crate::zones::Owner;

/// The pause after a replacement has failed.
const REPEAT_AFTER: Duration = Duration::from_secs(2);

impl Replicas {
    /// Looks after the site's replicas on a node whose other zones are in a cluster or a database.
    #[compile_once]
    pub(super) async fn keep_replicas(self: Arc<Self>, owner: Owner) {
        self.stored.lock().extend(self.groups.stored());
        let mut tasks = HashMap::<String, JoinHandle<Option<()>>>::new();
        loop {
            tasks.retain(|_, task| !task.is_finished());
            if let Ok((root, zones)) = self.zones() {
                for zone in zones.list.all() {
                    if zone.holder.is_none() || zone.destroyed || tasks.contains_key(&zone.name) {
                        continue;
                    }
                    let (name, closing) = (zone.name.clone(), root.app.closing.clone());
                    let work = Arc::clone(&self).replace_if_lost(Arc::clone(&zones), zone);
                    tasks.insert(name, tokio::spawn(closing.run_until_cancelled_owned(work)));
                }
            }
            if let Err(error) = self.discard_unlisted(&owner).await {
                tracing::debug!(%error, "cannot look for replaced replicas; will retry");
            }
            sleep(ROUND).await;
        }
    }

    /// Stores are listed before they are made, and their ids are never used again.
    async fn discard_unlisted(&self, owner: &Owner) -> Result<()> {
        let stored = self.stored.lock().clone();
        for id in stored {
            let is_listed = match owner {
                Owner::Root(_, zones) => zones.lists(&id),
                Owner::Member(member) => match member.spans_sites(&id) {
                    // The replica has become one of the cluster's own.
                    Some(false) if !member.is_on_database() => {
                        self.stored.lock().remove(&id);
                        continue;
                    }
                    Some(_) => true,
                    None => member.is_listed_in_root(&id).await?,
                },
            };
            if !is_listed {
                self.discard(&id).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn discard(&self, id: &str) -> Result<()> {
        self.groups.discard(id).await?;
        self.stored.lock().remove(id);
        Ok(())
    }

    #[compile_once]
    async fn replace_if_lost(self: Arc<Self>, zones: Arc<Zones>, zone: Arc<ListedZone>) {
        let replaced = match self.is_lost(&zones, &zone).await {
            true => self.replace(&zones, &zone).await,
            false => Ok(()),
        };
        let Err(error) = replaced else {
            self.obstacles.lock().remove(&zone.name);
            return;
        };
        let (name, obstacle) = (zone.name.clone(), error.to_string());
        let earlier = self.obstacles.lock().insert(name, obstacle.clone());
        if earlier != Some(obstacle) {
            tracing::warn!(%error, zone = zone.name, "cannot replace this site's replica yet");
        }
        sleep(REPEAT_AFTER).await;
    }

    async fn is_lost(&self, zones: &Zones, zone: &ListedZone) -> bool {
        let Some(holder) = zone.holder.filter(|it| !it.is_returning) else {
            return false;
        };
        let Some((member, coordinator)) = &zones.cluster else {
            return holder.is_replaced || !self.groups.has_copy(&zone.id);
        };
        // The next leader of the root zone will do it.
        if coordinator.is_gone(member.id) {
            return false;
        }
        if holder.is_replaced || coordinator.is_gone(holder.node) {
            return true;
        }
        let id = Bytes::from(zone.id.clone());
        let asking = member.call_holder(holder.node, &zone.name, HolderCall::LacksCopy, id);
        matches!(timeout(PATIENCE, asking).await, Ok(Ok(lacks)) if !lacks.is_empty())
    }

    #[compile_once]
    async fn replace(&self, zones: &Zones, zone: &ListedZone) -> Result<()> {
        let (owner, name) = (self.owner()?, &zone.name);
        let others = self.give_up_holder(zones, zone).await?;
        let mut token = Err(moving());
        for site in others {
            token = self.link(name)?.send(site, vec![INVITE].into()).await;
            if token.is_ok() {
                break;
            }
        }
        let token = token.map_err(|cause| {
            Error::unavailable(
                "no other site has admitted the new replica; a majority of the sites must run, or \
                 if there are only two, the other one, with this version or a later one",
            )
            .with("cause", cause)
        })?;
        let staged = self.stage(&owner, zones, zone, zone.voter).await?;
        let _staging = zones.open.lock(&staged.name).await;
        let token = String::from_utf8_lossy(&token);
        let fetched = self.fetch(zones, zone, &staged, &token).await;
        let guard = zones.open.lock(name).await;
        let fetched = fetched.and_then(|()| zones.check_held(zone));
        // The members of a cluster close the zone when they learn of the swap.
        zones.open.close(name).await;
        let swapped = zones.swap_in(zone, &staged, fetched).await?;
        drop(guard);
        if swapped.is_ok() {
            tracing::info!(zone = name, "this node now holds the site's replica");
        }
        self.erase_unused(zones, zone, &staged, swapped).await
    }

    /// Records that the holder is given up, unless that would be futile. Returns the other sites.
    async fn give_up_holder(&self, zones: &Zones, zone: &ListedZone) -> Result<Vec<SiteId>> {
        let mut others = self.link(&zone.name)?.sites().await?;
        others.retain(|it| !it.is_here);
        if others.iter().all(|it| it.is_witness) {
            return Err(Error::conflict(
                "no other site has a copy of the zone; start the node that holds this site's, with \
                 its data folder",
            ));
        }
        if let Some((member, _)) = &zones.cluster
            && member.has_older_member(Feature::Holders).await
        {
            return Err(older_member());
        }
        self.groups.check(zone).await?;
        if zone.holder.is_some_and(|it| !it.is_replaced) {
            let _guard = zones.open.lock(&zone.name).await;
            zones.check_held(zone)?;
            let holder = zone.holder.map(|it| Holder {
                is_replaced: true,
                ..it
            });
            zones
                .list
                .relist(&zone.name, |it| it.holder = holder)
                .await?;
            zones.publish().await?;
        }
        Ok(others.into_iter().map(|it| it.id).collect())
    }

    /// Joins the group with the staged stores, and waits until their member votes.
    async fn fetch(
        &self,
        zones: &Zones,
        zone: &ListedZone,
        staged: &ListedZone,
        token: &str,
    ) -> Result<()> {
        // The member keeps running after the swap, and passes requests on under this name.
        let mut new = staged.clone();
        new.name.clone_from(&zone.name);
        let is_witness = zone.voter == Some(Voter::Witness);
        self.groups.join(&new, token, is_witness).await?;
        self.obstacles.lock().remove(&zone.name);
        let mut heard = Instant::now();
        while heard.elapsed() < SILENCE_MAX {
            zones.check_held(zone)?;
            let member = self.groups.member(&new).await?;
            if member.votes() {
                return Ok(());
            }
            if member.leader().is_some() {
                heard = Instant::now();
            }
            sleep(5 * RETRY_AFTER).await;
        }
        Err(no_contact(&zone.name))
    }

    /// Lets this site's member go on without that of a site which asks to join again, if the two are
    /// the only voters. It does nothing unless this node serves the root zone.
    #[compile_once]
    pub(super) async fn evict(&self, name: &str, site: SiteId) -> Result<()> {
        let Ok((root, zones)) = self.zones() else {
            return Ok(());
        };
        // Each site records that it gives up its member before it asks, and reads that record here.
        // Two members therefore never evict each other.
        if let Some(barrier) = &root.services.gate {
            barrier.pass().await?;
        }
        let zone = zones.list.find(name)?;
        match (zone.holder, &zones.cluster) {
            (Some(holder), _) if holder.is_replaced => Ok(()),
            (Some(holder), Some((member, _))) => {
                let id = Bytes::from(zone.id.clone());
                let asking = member.call_holder(holder.node, name, HolderCall::Evict(site), id);
                // A holder of an older version can still admit the site if it has a quorum.
                if let Err(error) = asking.await {
                    tracing::debug!(%error, zone = name, "the holder has evicted no member");
                }
                Ok(())
            }
            _ => self.member(name).await?.evict(site).await,
        }
    }

    /// Describes the replacement of this site's replica, if one is due. Only the node that serves the
    /// root zone knows what it is waiting for.
    pub(super) fn replacement(&self, name: &str) -> Option<String> {
        let holder = self.zones().ok()?.1.list.find(name).ok()?.holder;
        let holder = holder.filter(|it| !it.is_returning)?;
        match self.obstacles.lock().get(name) {
            Some(obstacle) => Some(format!(
                "this site's replica is lost or being removed, and cannot be replaced yet: {obstacle}"
            )),
            None => holder.is_replaced.then(|| {
                "this site is replacing its replica, and serves the zone again when it has fetched a \
                 copy from the other sites"
                    .to_owned()
            }),
        }
    }
}

impl Zones {
    /// Returns whether the list has stores with this id, even staged ones.
    pub(crate) fn lists(&self, id: &str) -> bool {
        self.list.all().iter().any(|it| it.id == id)
    }

    /// Fails if the zone's stores have been replaced, or the site has begun to leave.
    fn check_held(&self, zone: &ListedZone) -> Result<()> {
        let now = self.list.find(&zone.name)?;
        let is_held = now.id == zone.id && now.holder.is_some_and(|it| !it.is_returning);
        is_held.then_some(()).ok_or_else(moving)
    }
}
