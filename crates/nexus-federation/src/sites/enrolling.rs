//! Adds a site to a zone: the invitation, its acceptance, and the joining site's part.

use bytes::Bytes;
use nexus_api::{Consistency, JoinReplica, ReplicaInvitation, ShareReplica, ShareZone, ask};
use nexus_dispatch::AnyRequest;
use nexus_dispatch::requests::Raw;
use nexus_fs::normalize;
use nexus_kernel::{Error, Kind, Outcome, Result, Timestamp};
use nexus_macros::compile_once;
use nexus_proto::v1::EnrolSiteRequest;
use nexus_service_api::{Context, PrincipalKind, Rights};
use nexus_services::register::check_label;
use nexus_services::task::run_to_completion;

use super::group::{Group, Invite, Member, Offer, SITES_MAX, check_voters};
use super::line::is_down;
use super::messages::{Enrolment, ModeCall, Welcome, from_json, to_json, unreadable};
use super::roster::Roster;
use super::status::notes;
use crate::mounts::joining::already_used;
use crate::records::Address;
use crate::site::Site;
use crate::transport::invitation::{Ticket, credential, expiry, hash, matches};

fn unknown_invitation() -> Error {
    Error::denied(
        "the inviting site does not accept this invitation; it has expired or was withdrawn, so \
         ask for a new one",
    )
}

#[compile_once]
impl Site {
    /// Lets a site accept an invitation to keep a copy of a zone.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` if the invitation is unknown, used or expired.
    pub async fn enrol(&self, request: EnrolSiteRequest) -> Result<Bytes> {
        let roster = self.roster(&request.zone);
        let group = roster.group().map_err(|_| unknown_invitation())?;
        let found = group
            .invitations
            .iter()
            .find(|(_, it)| matches(&request.invitation_secret, &it.secret_hash));
        let id = found.ok_or_else(unknown_invitation)?.0.clone();
        let enrolment = from_json(&request.site)?;
        run_to_completion(async move { Ok(to_json(&roster.welcome(&id, enrolment).await?)) }).await
    }

    /// Returns the invitations that are meant for the peer with this secret. Those that it has used
    /// come first, and let it finish an interrupted join.
    pub(crate) fn replicas_offered_to(&self, peer_secret: &str) -> Result<Vec<String>> {
        let (now, mut offered) = (self.state.clock.now().0, Vec::new());
        for zone in self.state.sites.zones() {
            let roster = self.roster(&zone);
            let Ok(group) = roster.group() else { continue };
            for (id, invite) in &group.invitations {
                if let Some(offer) = &invite.offer
                    && matches(peer_secret, &offer.peer_hash)
                    && invite
                        .used_by
                        .map_or(invite.expires > now, |it| group.has(it))
                    && let Some(address) = group.address(group.own)
                {
                    let ticket = roster.ticket(id.clone(), address.clone(), &offer.path)?;
                    offered.push((invite.used_by.is_none(), ticket.to_text()));
                }
            }
        }
        offered.sort();
        Ok(offered.into_iter().map(|it| it.1).collect())
    }

    /// Checks the parts of a request for an invitation that depend on no zone. Returns its expiry.
    pub(super) fn check_invitation_request(&self, request: &ShareReplica) -> Result<Timestamp> {
        let mut names = request.peer.iter().chain(&request.known_as);
        names.try_for_each(|name| check_label("site", name))?;
        expiry(request.expires, self.state.clock.now())
    }
}

pub(super) fn has_mounts() -> Error {
    Error::unsupported(
        "there are mounts inside, which the other sites must not reach unasked; unmount them \
         first, and mount them again afterwards",
    )
}

impl Roster {
    pub(super) fn own_address(
        &self,
        url: Option<String>,
        fingerprint: Option<String>,
    ) -> Result<Address> {
        self.root.address(&ask!(ShareZone { url, fingerprint }))
    }

    /// The secret is derived, so that a peer can fetch an invitation that is stored only as a hash.
    fn ticket(&self, id: String, address: Address, path: &str) -> Result<Ticket> {
        let group = self.group()?;
        Ok(Ticket {
            address,
            zone: self.zone.clone(),
            secret: hash(&credential(&self.root.state.reveal(&group.secret)?, &id)),
            share: id,
            path: path.to_owned(),
            is_for_replica: true,
        })
    }

    /// Returns the offer for an invitation whose site is a peer of the root zone.
    fn offer(&self, peer: Option<&str>, path: &str) -> Option<Offer> {
        Some(Offer {
            peer_hash: self.root.state.peer_keys.get(peer?)?.secret_hash.clone(),
            path: path.to_owned(),
        })
    }

    #[compile_once]
    pub(super) async fn invite(&self, request: ShareReplica) -> Result<ReplicaInvitation> {
        let (_turn, state) = (self.turn().await?, &self.root.state);
        let (now, path) = (state.clock.now(), normalize(&request.path)?);
        let expires = self.root.check_invitation_request(&request)?;
        let mode = self.mode().await?;
        self.check_can_share(mode).await?;
        let address = self.introduce(&request).await?;
        let ticket = self.ticket(state.random(), address, path)?;
        let offer = self.offer(request.peer.as_deref(), path);
        let about_offer = offer.as_ref().map(|_| note_about_offer(path));
        let invite = Invite {
            secret_hash: hash(&ticket.secret),
            expires: expires.0,
            name: request.peer,
            author: (
                self.who.principal.id.clone(),
                self.who.principal.key_id.clone(),
            ),
            used_by: None,
            offer,
        };
        let others = self.group()?.others();
        let mut notes = notes(&self.zone, mode, others.len() + 2);
        notes.extend(self.note_about_subzone(mode).await?);
        notes.extend(about_offer);
        self.try_update(|group| {
            group.invitations.retain(|_, it| {
                it.used_by
                    .map_or(it.expires > now.0, |id| others.contains(&id))
            });
            let open = group
                .invitations
                .values()
                .filter(|it| it.used_by.is_none())
                .count();
            if 1 + others.len() + open >= SITES_MAX {
                return Err(Error::limit(
                    "a zone has at most 16 sites, including those that are invited; remove one \
                     with `nexus zones remove-site`",
                )
                .with("sites_max", SITES_MAX));
            }
            if mode != Consistency::Eventual {
                check_voters(2 + others.len() + open)?;
            }
            group.invitations.insert(ticket.share.clone(), invite);
            Ok(())
        })
        .await?;
        Ok(ReplicaInvitation {
            invitation: ticket.to_text(),
            id: ticket.share,
            url: ticket.address.url,
            expires,
            notes,
        })
    }

    /// Says which rules a subzone loses when it has other sites.
    async fn note_about_subzone(&self, mode: Consistency) -> Result<Option<String>> {
        let is_subzone = match self.ask::<bool>(ModeCall::IsSubzone).await {
            // An older version has no subzones.
            Err(error) if error.kind() == Kind::Unsupported => false,
            answer => answer?,
        };
        let note = match mode {
            Consistency::Eventual => {
                "This is a subzone. The hooks, quotas, retention policies and records of reads above it \
                 apply only at this site, and only in eventual mode."
            }
            _ => {
                "This is a subzone. Once another site has joined, it follows only the roles above it: \
                 hooks and quotas stop applying, and changes to retention policies and records of reads \
                 no longer reach it."
            }
        };
        Ok(is_subzone.then(|| note.to_owned()))
    }

    /// Fails if this site could not hold the zone together with others in a mode.
    #[compile_once]
    pub(super) async fn check_can_share(&self, mode: Consistency) -> Result<()> {
        if mode != Consistency::Eventual {
            self.consensus()?.check(&self.zone).await?;
        }
        // The mounts of a zone that spans sites were made for that. Eventual mode would not keep them.
        if mode != Consistency::Eventual
            && self.group().is_ok_and(|it| it.is_voting && it.is_shared())
        {
            return Ok(());
        }
        match self.ask(ModeCall::HasMounts).await? {
            true => Err(has_mounts().with("zone", &self.zone)),
            false => Ok(()),
        }
    }

    /// Records the name and the address of this site, which are fixed once another site knows them.
    async fn introduce(&self, request: &ShareReplica) -> Result<Address> {
        let given = self.own_address(request.url.clone(), request.fingerprint.clone());
        // A site that once joined keeps that name, because the roles of its users contain it.
        let joined_as: Option<String> = match self.group().is_ok_and(|it| it.is_shared()) {
            true => None,
            false => self.ask(ModeCall::JoinedAs).await?,
        };
        if let (Some(name), Some(wanted)) = (&joined_as, &request.known_as)
            && name != wanted
        {
            return Err(Error::invalid(
                "the zone already knows this site's users by another name; omit --known-as",
            )
            .with("name", name));
        }
        let Ok(group) = self.group() else {
            let name = joined_as.as_deref().or(request.known_as.as_deref());
            let (name, address) = (name.unwrap_or("origin"), given?);
            let mut group = self.new_group(Some(name.to_owned()), Some(address.clone()), false)?;
            group
                .members
                .values_mut()
                .for_each(|own| own.is_first = joined_as.is_none());
            self.create(group).await?;
            return Ok(address);
        };
        self.check_settled(&group)?;
        let mut own = group.members[&group.own].clone();
        own.name = request.known_as.clone().unwrap_or(own.name);
        check_label("site", &own.name)?;
        if request.url.is_some() || request.fingerprint.is_some() {
            let given = given?;
            // A renewal of the certificate does not change the address that the other sites know.
            let is_known = own.address.as_ref().is_some_and(|it| {
                it.url == given.url && (given.is_renewable || it.fingerprint == given.fingerprint)
            });
            if !(is_known && group.is_shared()) {
                own.address = Some(given);
            }
        }
        if own != group.members[&group.own] {
            if group.is_shared() {
                return Err(Error::invalid(
                    "the other sites already know this site by another name or address; omit \
                     --known-as and --public-url",
                ));
            }
            self.update(|group| drop(group.members.insert(group.own, own.clone())))
                .await?;
        }
        own.address.ok_or_else(|| {
            Error::invalid(
                "this site joined without a public URL, so it cannot invite others; make the \
                 invitation at another site",
            )
        })
    }

    #[compile_once]
    pub(super) async fn welcome(&self, invitation: &str, mut new: Enrolment) -> Result<Welcome> {
        let _turn = self.turn().await?;
        if !self.group()?.is_shared() {
            // A crash may have interrupted the founding of the Raft group.
            self.stop_voting().await?;
        }
        let group = self.group()?;
        let invite = group
            .invitations
            .get(invitation)
            .ok_or_else(unknown_invitation)?;
        self.check_settled(&group)?;
        let mode = self.mode().await?;
        let is_voting = mode != Consistency::Eventual;
        if let Some(user) = invite.used_by {
            if user != new.id || !group.has(user) || group.members[&user].key != new.member.key {
                return Err(already_used());
            }
        } else {
            new.member.name = invite.name.clone().unwrap_or(new.member.name);
            new.member.joined_after = group.members.len();
            self.check_invitation(invite).await?;
            check_newcomer(&group, &new, is_voting)?;
            if is_voting {
                check_voters(group.current().len() + 1)?;
            }
            self.check_can_share(mode).await?;
            if is_voting && !group.is_voting {
                // If the site is not added after all, the upkeep dissolves the group again.
                self.update(|group| group.is_voting = true).await?;
                self.consensus()?.found(&self.zone).await?;
                self.ask::<()>(ModeCall::Set(mode)).await?;
            }
            self.try_update(|group| {
                group
                    .invitations
                    .entry(invitation.to_owned())
                    .and_modify(|it| it.used_by = Some(new.id));
                group.merge([(new.id, new.member)].into(), group.is_on_one_machine())
            })
            .await?;
            self.announce_sites().await;
            self.gossip_with_all(group.others()).await;
        }
        Ok(Welcome {
            inviter: group.own,
            members: self.group()?.members.clone(),
            is_voting,
        })
    }

    /// Checks that an invitation has not expired, and that its author could still make it.
    async fn check_invitation(&self, invite: &Invite) -> Result<()> {
        let (state, (user, key)) = (&self.root.state, &invite.author);
        let mut is_admin = state.keys.rights_max(PrincipalKind::User, user) == Some(Rights::Admin);
        if let Some(key) = key
            && let Ok(key) = state.keys.get(&Context::system(), key).await
        {
            is_admin &= key.revoked.is_none() && key.rights == Rights::Admin;
        }
        (is_admin && invite.expires > state.clock.now().0)
            .then_some(())
            .ok_or_else(unknown_invitation)
    }

    #[compile_once]
    pub(super) async fn join(&self, ticket: Ticket, request: JoinReplica) -> Result<()> {
        let _turn = self.turn().await?;
        let is_resumed = self
            .group()
            .is_ok_and(|it| it.joining.as_ref() == Some(&ticket.share));
        if !is_resumed {
            self.prepare_join(&ticket, &request).await?;
        }
        let joined = match self.enrol_at(&ticket).await {
            Ok(welcome) => {
                self.finish_join(&ticket, welcome, request.path.as_deref())
                    .await
            }
            Err(error) if !is_resumed && error.outcome() == Outcome::NotApplied => {
                self.root.node.destroy_zone(&self.zone).await?;
                return Err(error);
            }
            Err(error) => Err(error),
        };
        joined.map_err(|error| {
            error
                .outcome_unknown()
                .with("next", "repeat the command to finish joining")
        })
    }

    /// Creates the empty zone, and this site's key for it.
    async fn prepare_join(&self, ticket: &Ticket, request: &JoinReplica) -> Result<()> {
        if self.root.node.zone_names().contains(&self.zone) {
            return Err(Error::already_exists(
                "a zone has the same name at all of its sites, and this site already has a zone \
                 with that name; export and destroy that zone first, or just destroy it if an \
                 interrupted join has left it empty",
            )
            .with("zone", &self.zone));
        }
        if let Some(path) = &request.path {
            self.root.check_mount_point(&self.who, path).await?;
        }
        let address = match self.own_address(request.url.clone(), request.fingerprint.clone()) {
            Err(error) if error.fact("missing").is_some() && request.fingerprint.is_none() => None,
            address => Some(address?),
        };
        let mut group = self.new_group(request.known_as.clone(), address, request.witness)?;
        group.joining = Some(ticket.share.clone());
        self.root.node.create_zone(&self.zone, None).await?;
        self.create(group).await
    }

    async fn enrol_at(&self, ticket: &Ticket) -> Result<Welcome> {
        let (group, client) = (self.group()?, self.connect_to(&ticket.address).await?);
        let vote = async { self.consensus()?.check(&self.zone).await }.await;
        let site = Enrolment {
            id: group.own,
            member: group.members[&group.own].clone(),
            cannot_vote: vote
                .err()
                .map(|it| format!("the joining site cannot vote: {}", it.message())),
        };
        let request = EnrolSiteRequest {
            zone: self.zone.clone(),
            invitation_secret: ticket.secret.clone(),
            site: to_json(&site),
        };
        let reply = self.call_site(&client, AnyRequest::new(Raw(request))).await;
        from_json(&reply.ok_or_else(|| is_down().outcome_unknown())??.body)
    }

    async fn finish_join(
        &self,
        ticket: &Ticket,
        welcome: Welcome,
        path: Option<&str>,
    ) -> Result<()> {
        let Welcome {
            inviter,
            members,
            is_voting,
        } = welcome;
        self.try_update(|group| {
            let name = members.get(&group.own).ok_or_else(unreadable)?.name.clone();
            check_label("site", &name)?;
            group
                .members
                .entry(group.own)
                .and_modify(|own| own.name = name);
            group.is_voting = is_voting;
            group.merge(members, ticket.address.names_this_machine())
        })
        .await?;
        let group = self.group()?;
        self.root
            .node
            .name_site(&self.zone, group.name(group.own))
            .await?;
        if is_voting {
            self.consensus()?.join(&self.zone, inviter).await?;
        }
        if let Some(path) = path
            && !self
                .root
                .locate_directory(&self.who, path)
                .await
                .is_ok_and(|it| it.zone == self.zone && it.path == "/")
        {
            self.root
                .mount_new_zone(&self.who, &self.zone, path)
                .await?;
        }
        if !is_voting {
            self.ask::<()>(ModeCall::Set(Consistency::Eventual)).await?;
        }
        self.update(|group| group.joining = None).await
    }
}

fn note_about_offer(path: &str) -> String {
    format!(
        "That site is a peer of this one, so it needs no invitation. It can run \"nexus mount PATH \
         PEER:{} --replica\".",
        nexus_api::quoting::shell_word(path)
    )
}

fn check_newcomer(group: &Group, new: &Enrolment, is_voting: bool) -> Result<()> {
    let Member {
        name,
        address,
        is_witness,
        is_removed,
        ..
    } = &new.member;
    if *is_removed || group.members.contains_key(&new.id) {
        return Err(unreadable());
    }
    if group.current().iter().any(|(_, it)| it.name == *name) {
        return Err(Error::already_exists(
            "the zone already has a site with this name; choose another with --known-as, or have \
             that site removed",
        )
        .with("name", name));
    }
    if let (true, Some(reason)) = (is_voting, &new.cannot_vote) {
        return Err(Error::unsupported(reason.clone()));
    }
    match is_voting {
        true if address.is_none() => Err(Error::invalid(
            "the other sites must be able to reach a voter; give its URL with --public-url, or \
             set `public_url`",
        )
        .with("missing", "url")),
        false if *is_witness => Err(Error::invalid(
            "an eventual zone has no votes, so it needs no witness; join without --witness",
        )),
        _ => group.clone().merge(
            [(new.id, new.member.clone())].into(),
            group.is_on_one_machine(),
        ),
    }
}
