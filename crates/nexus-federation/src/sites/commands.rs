//! Checks the permissions for the API operations on sites, and finds the zone that each one means.

use nexus_api::path::shown;
use nexus_api::{
    JoinReplica, ROOT_ZONE, RemoveSite, ReplicaInvitation, SetConsistency, ShareReplica,
    ZoneStatus, split_zone,
};
use nexus_fs::{At, normalize};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_services::task::run_to_completion;

use super::messages::RosterCall;
use super::roster::Roster;
use crate::records::Target;
use crate::site::{Located, Site, no_such_zone};
use crate::transport::calls::RootCall;
use crate::transport::invitation::Ticket;
use crate::transport::sent::Proto;

/// Every method fails with `PermissionDenied` unless the caller administers the root zone.
#[compile_once]
impl Site {
    async fn check_manages_sites(&self, who: &Context) -> Result<()> {
        if self.state.name == ROOT_ZONE && self.check_administrator(who).await.is_ok() {
            return Ok(());
        }
        Err(Error::denied(
            "only an administrator of the root zone can manage the sites and modes of zones, and \
             agents never can; use such a key, without --zone",
        ))
    }

    fn roster_for(&self, who: Context, zone: &str) -> Result<Roster> {
        if zone == ROOT_ZONE {
            return Err(Error::invalid(
                "the root zone is always strong and stays at one site; create another zone with \
                 `nexus zones create` or `nexus zones split`",
            ));
        }
        match self.node.zone_names().iter().any(|name| name == zone) {
            true => Ok(Roster {
                who,
                ..self.roster(zone)
            }),
            false => Err(no_such_zone(zone)),
        }
    }

    /// Returns the zone whose top directory is at `path`.
    #[compile_once]
    pub(super) async fn whole_zone_at(&self, who: &Context, path: &str) -> Result<String> {
        if let Some((zone, "" | "/")) = split_zone(path) {
            return Ok(zone.to_owned());
        }
        if let Some((point, rest)) = self
            .state
            .files(who)
            .mount_on(normalize(path)?, At::Latest, true)
            .await?
            && let Some(mount) = self.state.mount(point.ino.0)
            && let (Target::Zone(zone), "/", "/") = (&mount.target, &*mount.directory, &*rest)
        {
            return Ok(zone.clone());
        }
        Err(Error::invalid(
            "only a whole zone other than the root zone can be replicated; give its mount point \
             or /zone:NAME, or first turn the directory into a zone with `nexus zones split`",
        )
        .with("path", shown(path)))
    }

    /// Returns the mode and the copies of a zone. The zone's own administrators may ask too.
    pub async fn zone_status(&self, who: &Context, zone: String) -> Result<ZoneStatus> {
        if zone == self.state.name {
            self.state.shares.administer(who).await?;
            if let Located::Here(root) = self.node.locate(ROOT_ZONE).await? {
                return root.roster(&zone).status().await;
            }
            let call = RootCall::Roster(zone, RosterCall::Status);
            return Ok(self.call_root::<Proto<ZoneStatus>>(call).await?.0);
        }
        self.check_manages_sites(who).await?;
        self.roster_for(who.clone(), &zone)?.status().await
    }

    /// Changes the mode of a zone at all of its sites.
    pub async fn set_consistency(
        &self,
        who: Context,
        request: SetConsistency,
    ) -> Result<ZoneStatus> {
        self.check_manages_sites(&who).await?;
        let roster = self.roster_for(who, &request.zone)?;
        run_to_completion(async move {
            roster.change_mode(request.mode).await?;
            roster.status().await.map_err(Error::outcome_unknown)
        })
        .await
    }

    /// Invites another site to keep a copy of a zone.
    pub async fn share_replica(
        &self,
        who: Context,
        request: ShareReplica,
    ) -> Result<ReplicaInvitation> {
        self.check_manages_sites(&who).await?;
        let zone = self.whole_zone_at(&who, &request.path).await?;
        let roster = self.roster_for(who, &zone)?;
        run_to_completion(async move { roster.invite(request).await }).await
    }

    /// Accepts an invitation to keep a copy of a zone.
    pub async fn join_replica(&self, who: Context, request: JoinReplica) -> Result<ZoneStatus> {
        self.check_manages_sites(&who).await?;
        let ticket = Ticket::parse(&request.invitation)?;
        if !ticket.is_for_replica {
            return Err(Error::denied(
                "this invitation does not allow a replica; join without --replica, or ask for one \
                 from `nexus zones share --replica`",
            ));
        }
        if request.witness && request.path.is_some() {
            return Err(Error::invalid(
                "a witness only votes, and is not mounted; omit the path",
            ));
        }
        let roster = Roster {
            who,
            ..self.roster(&ticket.zone)
        };
        run_to_completion(async move {
            roster.join(ticket, request).await?;
            roster.status().await.map_err(Error::outcome_unknown)
        })
        .await
    }

    /// Removes a site or an invitation from a zone, or leaves the zone.
    pub async fn remove_site(&self, who: Context, request: RemoveSite) -> Result<ZoneStatus> {
        self.check_manages_sites(&who).await?;
        let roster = self.roster_for(who, &request.zone)?;
        run_to_completion(async move {
            let was_witness = roster
                .group()
                .is_ok_and(|it| it.members[&it.own].is_witness && it.is_voting);
            match request.site {
                // A witness has no copy to keep.
                None if was_witness => {
                    roster.leave(request.force).await?;
                    let status = roster.status().await?;
                    return roster
                        .root
                        .node
                        .destroy_zone(&roster.zone)
                        .await
                        .map(|()| status);
                }
                None => roster.leave(request.force).await?,
                Some(site) if !request.force => roster.remove(&site).await?,
                Some(_) => {
                    return Err(Error::invalid(
                        "`force` applies only when this site leaves; omit it",
                    ));
                }
            }
            roster.status().await.map_err(Error::outcome_unknown)
        })
        .await
    }
}

#[compile_once]
impl Site {
    /// Refuses `@site.NAME` for the first site, because a role for that name would have no effect.
    pub async fn check_site_subject(&self, subject: &str) -> Result<()> {
        let Some((_, rest)) = subject.split_once("@site.") else {
            return Ok(());
        };
        let zone = &self.state.name;
        let first: Option<String> = match self.node.locate(ROOT_ZONE).await? {
            Located::Here(root) => root.roster(zone).first_site(),
            _ => {
                self.call_root(RootCall::Roster(zone.clone(), RosterCall::FirstSite))
                    .await?
            }
        };
        match rest.split(['/', '.']).next() == first.as_deref() {
            true => Err(Error::invalid(
                "the users of a zone's first site are named without the site; write @root/NAME, \
                 or @root for all of them",
            )),
            false => Ok(()),
        }
    }
}
