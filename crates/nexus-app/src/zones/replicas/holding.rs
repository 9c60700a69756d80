//! Moves a zone between a cluster's own replication and the one member that holds the site's replica.

use std::sync::Arc;

use bytes::Bytes;
use nexus_api::{ImportZone, ask};
use nexus_federation::mechanisms::SiteId;
use nexus_kernel::{Error, Kind, Outcome, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_services::zones::{Holder, ListedZone, Voter};

use crate::errors::moving;
use crate::member::MemberZones;
use crate::site_groups::{HolderCall, SiteGroups};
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

impl Zones {
    /// Replaces the cluster's copies of a zone with a replica on this member, which leads the root zone.
    #[compile_once]
    pub(super) async fn hold(
        &self,
        member: &Arc<MemberZones>,
        zone: &ListedZone,
        origin: Origin,
    ) -> Result<()> {
        let (who, groups) = (Context::system(), &member.site_replicas()?.groups);
        let request = ask!(ImportZone {
            name: zone.name.clone(),
            replace: true
        });
        // With both guards, no member can change the zone after it has been copied.
        let _kept = member.bring_to_hold(&zone.name).await?.1;
        let closed = member.open.lock(&zone.name).await;
        member.open.close_when_unused(&zone.name).await;
        let mut staged = Arc::unwrap_or_clone(self.list.stage(&who, &request, None).await?);
        let _staging = self.open.lock(&staged.name).await;
        staged.is_confined = true;
        staged.holder = Some(Holder {
            node: member.id,
            is_returning: false,
        });
        staged.voter = Some(origin.voter());
        let prepared = async {
            if let Origin::Founded(_) = origin {
                member.copy_zone(zone, &staged).await?;
            }
            origin.begin(&**groups, &staged).await
        };
        let swapped = match prepared.await {
            Ok(()) => self.list.swap(&who, &staged, &request).await,
            Err(error) => Err(error.to_not_applied()),
        };
        // The next leader of the root zone finds out which stores are unused.
        if swapped
            .as_ref()
            .is_err_and(|it| it.outcome() == Outcome::Unknown)
        {
            return swapped;
        }
        self.publish().await?;
        drop(closed);
        self.erase_staged(&staged.name).await;
        swapped
    }

    /// Makes the holder's copy an ordinary zone of the cluster. Every step can be repeated.
    #[compile_once]
    pub(super) async fn take_back(
        &self,
        member: &Arc<MemberZones>,
        zone: &ListedZone,
    ) -> Result<()> {
        let (name, held_by) = (&zone.name, zone.holder.ok_or_else(moving)?.node);
        let is_down = self.coordinator()?.is_lost(name);
        let listed = member
            .cluster
            .members()
            .into_iter()
            .find(|it| it.id == held_by);
        // Only an administrator gives a copy up, by removing its member while that is down.
        let node = match listed.is_none_or(|it| it.is_leaving && is_down) {
            true => {
                tracing::warn!(
                    zone = name,
                    "the member with this site's replica was removed, so the zone is now empty here"
                );
                member.id
            }
            false => held_by,
        };
        let holder = Some(Holder {
            node,
            is_returning: true,
        });
        self.list.relist(name, |it| it.holder = holder).await?;
        self.publish().await?;
        let returning = member.call_holder(node, name, HolderCall::Return, Bytes::new());
        returning.await.map_err(Error::outcome_unknown)?;
        self.list
            .relist(name, |it| (it.voter, it.holder) = (None, None))
            .await?;
        self.publish().await
    }
}

impl MemberZones {
    /// Opens a zone on this member. No other member can open it until the returned guard is dropped.
    #[compile_once]
    pub(super) async fn bring_to_hold(self: &Arc<Self>, name: &str) -> Result<(OpenZone, Arc<()>)> {
        if self
            .has_older_member(nexus_federation::Feature::Transactions)
            .await
        {
            return Err(Error::conflict(
                "a member of the cluster runs a version without replicas at other sites; upgrade it",
            ));
        }
        let kept = self.coordinator()?.keep_here(name)?;
        Ok((self.bring(name).await?.ok_or_else(moving)?, kept))
    }

    /// Copies a closed zone into local stores. It opens the zone for a new term, which fences the
    /// requests that outlasted the closing.
    #[compile_once]
    async fn copy_zone(self: &Arc<Self>, zone: &ListedZone, staged: &ListedZone) -> Result<()> {
        let host = &self.open.host;
        let source = self.adopt(zone, host.open(zone).await)?;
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

    /// Detaches this member's replica, and founds a Raft group of the cluster on its stores.
    #[compile_once]
    pub(super) async fn return_copy(self: Arc<Self>, name: String) -> Result<()> {
        let _guard = self.open.lock(&name).await;
        let (entry, replicas) = (self.led(&name)?, self.site_replicas()?);
        entry
            .zone
            .holder
            .filter(|it| it.is_returning)
            .ok_or_else(moving)?;
        self.open.close_when_unused(&name).await;
        replicas.routes.lock().remove(&name);
        replicas.groups.detach(&entry.zone).await?;
        self.cluster
            .assign(&[(entry.zone.id.as_str(), Some(&entry.at))]);
        match self.open.host.lay_out(&entry.zone).await {
            // An earlier attempt has founded the group.
            Err(error) if error.kind() == Kind::Conflict && error.fact("zone").is_some() => Ok(()),
            founded => founded,
        }
    }
}
