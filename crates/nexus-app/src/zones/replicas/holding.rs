//! Moves a zone between a cluster or a database and the one node that holds the site's replica.

use std::sync::Arc;

use bytes::Bytes;
use nexus_federation::Feature;
use nexus_federation::mechanisms::SiteId;
use nexus_kernel::{Error, Kind, Outcome, Result};
use nexus_macros::compile_once;
use nexus_services::zones::{Holder, ListedZone, Voter};

use super::Replicas;
use crate::errors::moving;
use crate::member::MemberZones;
use crate::site_groups::{HolderCall, SiteGroups};
use crate::zones::{Owner, Registry};
use crate::{OpenZone, Zones};

/// How a site gets its replica.
pub(super) enum Origin {
    /// It begins the group under this id, with the zone's present data.
    Founded(SiteId),
    /// It joins with this token, and as a witness if the flag is set.
    Joined(String, bool),
}

impl Origin {
    pub(super) fn voter(&self) -> Voter {
        match self {
            Self::Joined(_, true) => Voter::Witness,
            _ => Voter::Replica,
        }
    }

    /// Founds or joins the group with the stores of `zone`.
    pub(super) async fn begin(&self, groups: &dyn SiteGroups, zone: &ListedZone) -> Result<()> {
        match self {
            Self::Founded(own) => groups.found(zone, *own).await,
            Self::Joined(token, is_witness) => groups.join(zone, token, *is_witness).await,
        }
    }
}

pub(super) fn older_member() -> Error {
    Error::conflict(
        "a member of the cluster runs a version that cannot do this with replicas at other sites; \
         upgrade it",
    )
}

impl Replicas {
    /// Replaces the stores of a zone with a replica on this node, which serves the root zone. The caller
    /// must hold the zone's lock in `zones`.
    #[compile_once]
    pub(super) async fn hold(
        &self,
        zones: &Zones,
        zone: &ListedZone,
        origin: Origin,
    ) -> Result<()> {
        let owner = self.owner()?;
        // With both guards, no member can change the zone after it has been copied.
        let (_kept, closed) = match &owner {
            Owner::Member(member) => {
                let kept = member.bring_to_hold(&zone.name).await?.1;
                (Some(kept), Some(member.open.lock(&zone.name).await))
            }
            Owner::Root(..) => (None, None),
        };
        owner.registry().close_when_unused(&zone.name).await;
        let voter = Some(origin.voter());
        let staged = self.stage(&owner, zones, zone, voter).await?;
        let _staging = zones.open.lock(&staged.name).await;
        let prepared = async {
            if let Origin::Founded(_) = origin {
                owner.copy_zone(zone, &staged).await?;
            }
            origin.begin(&*self.groups, &staged).await
        };
        let prepared = prepared.await;
        let swapped = zones.swap_in(zone, &staged, prepared).await?;
        drop(closed);
        self.erase_unused(zones, zone, &staged, swapped).await
    }

    /// Lists the stores for a replica on this node.
    pub(super) async fn stage(
        &self,
        owner: &Owner,
        zones: &Zones,
        zone: &ListedZone,
        voter: Option<Voter>,
    ) -> Result<ListedZone> {
        let mut staged = zones.list.stage_copy(zone).await?;
        staged.voter = voter;
        staged.holder = Some(Holder {
            node: owner.node(),
            is_returning: false,
            is_replaced: false,
        });
        self.stored.lock().insert(staged.id.clone());
        Ok(staged)
    }

    /// Erases the stores that a swap has left without a use, and returns its outcome.
    pub(super) async fn erase_unused(
        &self,
        zones: &Zones,
        old: &ListedZone,
        staged: &ListedZone,
        swapped: Result<()>,
    ) -> Result<()> {
        let unused = if swapped.is_ok() { old } else { staged };
        if unused.is_shared()
            && let Err(error) = self.discard(&unused.id).await
        {
            tracing::warn!(%error, id = unused.id, "cannot discard a replica; will retry");
        }
        zones.erase_staged(&staged.name).await;
        swapped
    }

    /// Makes the holder's copy an ordinary zone again. Every step can be repeated. The caller must hold
    /// the zone's lock in `zones`.
    #[compile_once]
    pub(super) async fn take_back(&self, zones: &Zones, zone: &ListedZone) -> Result<()> {
        let (owner, name) = (self.owner()?, &zone.name);
        let node = zones.returning_node(zone).unwrap_or(owner.node());
        let holder = Some(Holder {
            node,
            is_returning: true,
            is_replaced: zone.holder.is_some_and(|it| it.is_replaced),
        });
        zones.list.relist(name, |it| it.holder = holder).await?;
        zones.publish().await?;
        if let Owner::Member(member) = &owner
            && !member.is_on_database()
        {
            let returning = member.call_holder(node, name, HolderCall::Return, Bytes::new());
            returning.await.map_err(Error::outcome_unknown)?;
            return zones.end_holding(name).await;
        }
        let staged = zones.list.stage_copy(zone).await?;
        let _staging = zones.open.lock(&staged.name).await;
        let copied = match &owner {
            Owner::Member(member) => {
                let staged = serde_json::to_vec(&staged).expect("it is plain data");
                let returning = member.call_holder(node, name, HolderCall::Return, staged.into());
                returning.await.map(|filled| !filled.is_empty())
            }
            Owner::Root(..) => self.return_to_database(&zones.open, zone, &staged).await,
        };
        if matches!(copied, Ok(false)) {
            zones.erase_staged(&staged.name).await;
            return zones.end_holding(name).await;
        }
        let swapped = zones.swap_in(zone, &staged, copied.map(drop)).await?;
        let swapped = swapped.map_err(Error::outcome_unknown);
        self.erase_unused(zones, zone, &staged, swapped).await
    }

    async fn detach_copy(&self, open: &Registry, zone: &ListedZone) -> Result<()> {
        open.close_when_unused(&zone.name).await;
        self.routes.lock().remove(&zone.name);
        self.groups.detach(zone).await
    }

    /// Copies this node's replica into staged stores. Returns false if the node has no copy. The zone
    /// then keeps its own stores, which are empty unless it was restored from a backup.
    #[compile_once]
    async fn return_to_database(
        &self,
        open: &Registry,
        zone: &ListedZone,
        staged: &ListedZone,
    ) -> Result<bool> {
        self.detach_copy(open, zone).await?;
        if !self.groups.has_copy(&zone.id) {
            return open.host.lay_out(zone).await.map(|()| false);
        }
        // The site must be able to leave with a damaged copy. `nexus verify` reports the damage.
        let report = open.host.import_detached(staged, zone).await?;
        for problem in report.problems {
            tracing::warn!(zone = zone.name, problem, "this site's copy is incomplete");
        }
        Ok(true)
    }
}

impl Zones {
    /// Switches a zone to the staged stores, if they were prepared. After the outer error, it is left to
    /// the next start or leader of the root zone to find out which stores are unused.
    pub(super) async fn swap_in(
        &self,
        zone: &ListedZone,
        staged: &ListedZone,
        prepared: Result<()>,
    ) -> Result<Result<()>> {
        let swapped = match prepared {
            Ok(()) => self.list.swap_copy(&zone.name, staged).await,
            Err(error) => Err(error.to_not_applied()),
        };
        match swapped {
            Err(error) if error.outcome() == Outcome::Unknown => Err(error),
            swapped => self.publish().await.map(|()| swapped),
        }
    }

    /// Returns the member that is to return its copy, or `None` if that falls to this node.
    fn returning_node(&self, zone: &ListedZone) -> Option<u64> {
        let ((member, coordinator), node) = (self.cluster.as_ref()?, zone.holder?.node);
        let mut members = member.cluster.members().into_iter();
        let listed = members.find(|it| it.id == node);
        // Only an administrator gives a copy up, by removing its member while that is down.
        if listed.is_none_or(|it| it.is_leaving && coordinator.is_lost(&zone.name)) {
            tracing::warn!(
                zone = zone.name,
                "the member with this site's replica was removed, so the zone is now empty here"
            );
            return None;
        }
        Some(node)
    }

    async fn end_holding(&self, name: &str) -> Result<()> {
        self.list
            .relist(name, |it| (it.voter, it.holder) = (None, None))
            .await?;
        self.publish().await
    }
}

impl Owner {
    /// Returns the id under which this node holds replicas.
    fn node(&self) -> u64 {
        match self {
            Self::Root(..) => 0,
            Self::Member(member) => member.id,
        }
    }

    /// Copies a closed zone into local stores. It opens the zone for a new term, which fences the
    /// requests that outlasted the closing.
    #[compile_once]
    async fn copy_zone(&self, zone: &ListedZone, staged: &ListedZone) -> Result<()> {
        let host = &self.registry().host;
        let parts = host.open(zone).await;
        let source = match self {
            Self::Root(root, _) => parts.map(|(app, services)| root.beside(app, services))?,
            Self::Member(member) => member.adopt(zone, parts)?,
        };
        let copying = async {
            let archive = source.export_as(&zone.name).await?;
            let report = host.import(staged, &zone.name, archive, None).await?;
            if let Some(problem) = report.problems.first() {
                let message = "the zone is damaged, so it was not shared; run `nexus verify`";
                return Err(Error::corrupt(message).with("problem", problem));
            }
            source
                .services
                .gate
                .as_ref()
                .ok_or_else(moving)?
                .pass()
                .await
        };
        let copied = Box::pin(copying).await;
        source.app.closing.cancel();
        drop(source);
        host.close_unused(zone).await;
        copied
    }
}

impl MemberZones {
    /// Opens a zone on this member. No other member can open it until the returned guard is dropped.
    #[compile_once]
    pub(super) async fn bring_to_hold(self: &Arc<Self>, name: &str) -> Result<(OpenZone, Arc<()>)> {
        let feature = match self.is_on_database() {
            true => Feature::Holders,
            false => Feature::Transactions,
        };
        if self.has_older_member(feature).await {
            return Err(older_member());
        }
        let kept = self.coordinator()?.keep_here(name)?;
        Ok((self.bring(name).await?.ok_or_else(moving)?, kept))
    }

    /// Detaches this member's replica, and founds a Raft group of the cluster on its stores. On a
    /// database, it copies the replica to the `staged` zone instead, and returns whether it had one.
    #[compile_once]
    pub(super) async fn return_copy(self: Arc<Self>, name: String, staged: Bytes) -> Result<bool> {
        let _guard = self.open.lock(&name).await;
        let (entry, replicas) = (self.led(&name)?, self.site_replicas()?);
        entry
            .zone
            .holder
            .filter(|it| it.is_returning)
            .ok_or_else(moving)?;
        if self.is_on_database() {
            let staged: ListedZone = serde_json::from_slice(&staged).map_err(|_| older_member())?;
            return replicas
                .return_to_database(&self.open, &entry.zone, &staged)
                .await;
        }
        replicas.detach_copy(&self.open, &entry.zone).await?;
        self.cluster
            .assign(&[(entry.zone.id.as_str(), Some(&entry.at))]);
        match self.open.host.lay_out(&entry.zone).await {
            // An earlier attempt has founded the group.
            Err(error) if error.kind() == Kind::Conflict && error.fact("zone").is_some() => {
                Ok(false)
            }
            founded => founded.map(|()| false),
        }
    }
}
