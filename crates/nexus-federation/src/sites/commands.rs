//! Checks the permissions for the API operations on sites, and finds the zone that each one means.

use nexus_api::path::shown;
use nexus_api::{
    Consistency, JoinReplica, ROOT_ZONE, RemoveSite, ReplicaInvitation, SetConsistency,
    ShareReplica, SplitZone, ZoneStatus, ask, split_zone,
};
use nexus_fs::{At, normalize};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_service_api::guest::PEER;
use nexus_services::task::run_to_completion;

use super::enrolling::has_mounts;
use super::messages::RosterCall;
use super::roster::Roster;
use crate::mounts::managing::{Action, Location};
use crate::records::Target;
use crate::site::{Located, Site, no_such_zone};
use crate::transport::calls::{RootCall, decode};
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

    /// Returns the zone in which a path begins, the caller there, and the path without `/zone:NAME`.
    async fn start_of(&self, who: &Context, path: &str) -> Result<(Self, Context, String)> {
        let Some((zone, rest)) = split_zone(path) else {
            return Ok((self.clone(), who.clone(), path.to_owned()));
        };
        let site = self.node.site(zone).await?;
        let site = site.ok_or_else(|| no_such_zone(zone))?;
        let who = site.as_root_administrator(who);
        Ok((site, who, rest.to_owned()))
    }

    /// Finds the zone of a directory. A zone's top directory is found without opening that zone, if
    /// the root zone mounts it.
    #[compile_once]
    pub(super) async fn locate_directory(&self, who: &Context, path: &str) -> Result<Location> {
        let top_of = |zone: &str| Location {
            zone: zone.to_owned(),
            path: "/".to_owned(),
            has_mounts: false,
        };
        if let Some((zone, "" | "/")) = split_zone(path) {
            return Ok(top_of(zone));
        }
        if let Some((point, rest)) = self
            .state
            .files(who)
            .mount_on(normalize(path)?, At::Latest, true)
            .await?
            && let Some(mount) = self.state.mount(point.ino.0)
            && let (Target::Zone(zone), "/", "/") = (&mount.target, &*mount.directory, &*rest)
        {
            return Ok(top_of(zone));
        }
        let (site, who, path) = self.start_of(who, path).await?;
        decode(site.place(&who, &path)?.follow(Action::Locate).await?)
    }

    /// Turns a directory into a zone, and invites a site to it. Whatever could refuse the invitation is
    /// checked first. After an interruption, the same request finds the zone or repeats the split.
    async fn share_directory(
        &self,
        who: Context,
        location: Location,
        request: ShareReplica,
    ) -> Result<ReplicaInvitation> {
        let parent = self.roster(&location.zone);
        if parent.group().is_ok_and(|it| it.is_shared()) {
            return Err(Error::invalid(
                "the directory is in a zone that already has other sites; share that whole zone",
            )
            .with("zone", &location.zone));
        }
        if location.has_mounts {
            return Err(has_mounts().with("path", shown(&request.path)));
        }
        self.check_invitation_request(&request)?;
        parent.own_address(request.url.clone(), request.fingerprint.clone())?;
        let can_vote = async { parent.consensus()?.check_site().await };
        can_vote.await.map_err(|error| {
            error.with(
                "eventual",
                "first run `nexus zones split`, then `nexus zones consistency`",
            )
        })?;
        let (site, there, path) = self.start_of(&who, &request.path).await?;
        let split = site.split(there, ask!(SplitZone { path })).await;
        let split = split.map_err(|error| match error.kind() {
            Kind::AlreadyExists => {
                error.with("next", "first run `nexus zones split PATH --name NAME`")
            }
            _ => error,
        })?;
        let zone = split.mount.source.trim_end_matches(":/");
        let inviting = async { self.roster_for(who, zone)?.invite(request).await };
        let mut made = inviting.await.map_err(|error| {
            error.outcome_unknown().with(
                "next",
                "the directory is a zone now; repeat the command to share it",
            )
        })?;
        made.notes
            .insert(0, format!("The directory is now the zone {zone}."));
        made.notes.extend(split.warnings);
        Ok(made)
    }

    /// Reads an invitation, or fetches the one that a peer has made for `PEER:/PATH`.
    async fn find_ticket(&self, invitation: &str) -> Result<Ticket> {
        let Some((peer, path)) = invitation
            .split_once(':')
            .filter(|it| it.1.starts_with('/'))
        else {
            return Ticket::parse(invitation);
        };
        let (peer, path) = (peer.strip_prefix(PEER).unwrap_or(peer), normalize(path)?);
        if self.state.peers.get(peer).is_none() {
            return Err(Error::not_found(
                "there is no peer with this name; see `nexus zones peers`, or give the invitation \
                 that \"nexus zones share --replica\" has printed in place of PEER:PATH",
            )
            .with("peer", shown(peer)));
        }
        let offered = self.peer(peer)?.describe().await?.replica_invitations;
        let mut tickets = Vec::from_iter(offered.iter().filter_map(|it| Ticket::parse(it).ok()));
        tickets.retain(|it| it.path == path);
        let is_begun = |ticket: &Ticket| {
            let group = self.state.sites.group(&ticket.zone);
            group.is_some_and(|it| it.joining.as_ref() == Some(&ticket.share))
        };
        tickets.sort_by_key(is_begun);
        tickets.pop().ok_or_else(|| {
            Error::not_found(
                "the peer has not offered a replica of this directory; ask it to run \"nexus zones \
                 share PATH --replica --peer NAME\"",
            )
            .with("path", shown(path))
        })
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
            let was_eventual = roster
                .group()
                .is_ok_and(|it| it.is_shared() && !it.is_voting);
            let dropped = roster.change_mode(request.mode).await?;
            let mut status = roster.status().await.map_err(Error::outcome_unknown)?;
            status.problems.extend(dropped);
            if was_eventual && request.mode != Consistency::Eventual {
                let lost = roster.lost_elsewhere().await;
                status
                    .problems
                    .extend(lost.map_err(Error::outcome_unknown)?);
                status.notes.push(format!(
                    "Only this site's history, snapshots, keys, users, links and shares with peers \
                     continue. Each other site has saved its former copy, without its keys, as the \
                     zone {:.50}-kept-ID.",
                    request.zone
                ));
            }
            Ok(status)
        })
        .await
    }

    /// Invites another site to keep a copy of a zone, or of a directory, which becomes a zone.
    pub async fn share_replica(
        &self,
        who: Context,
        request: ShareReplica,
    ) -> Result<ReplicaInvitation> {
        self.check_manages_sites(&who).await?;
        let location = self.locate_directory(&who, &request.path).await?;
        let root = self.clone();
        run_to_completion(async move {
            if location.path != "/" {
                return root.share_directory(who, location, request).await;
            }
            let roster = root.roster_for(who, &location.zone)?;
            roster.invite(request).await
        })
        .await
    }

    /// Accepts an invitation to keep a copy of a zone.
    pub async fn join_replica(&self, who: Context, request: JoinReplica) -> Result<ZoneStatus> {
        self.check_manages_sites(&who).await?;
        let ticket = self.find_ticket(&request.invitation).await?;
        if !ticket.is_for_replica {
            return Err(Error::denied(
                "this invitation does not allow a replica; join without --replica, or ask for one \
                 from \"nexus zones share --replica\"",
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
