//! The side of a share that mounts it: accepting invitations and offers, and listing peers.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::join_all;
use nexus_api::{JoinZone, Peer, ROOT_ZONE, ZoneMount};
use nexus_kernel::{Error, Outcome, Result};
use nexus_macros::compile_once;
use nexus_proto::v1::AttachShareRequest;
use nexus_service_api::Context;
use nexus_service_api::guest::{PEER, qualify};
use nexus_services::register::check_label;
use nexus_services::task::run_to_completion;

use crate::mounts::managing::Action;
use crate::mounts::mounting::Place;
use crate::records::{PeerRecord, Target};
use crate::site::{ROOT_ADMINISTRATOR_SUFFIX, Site};
use crate::transport::invitation::{Ticket, is_share_id};
use crate::transport::sent::Proto;

/// The maximum length of the name that a cluster suggests for itself.
const KNOWN_AS_BYTES_MAX: usize = 40;

pub(crate) fn already_used() -> Error {
    Error::denied("this invitation was already used; ask for a new one")
}

#[compile_once]
impl Site {
    /// Accepts an invitation, and mounts its directory.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` if the caller is not an operator or the peer refuses the invitation,
    /// `AlreadyExists` if the path is taken, and `Unavailable` if the peer does not answer.
    pub async fn join(self, who: Context, request: JoinZone) -> Result<ZoneMount> {
        run_to_completion(async move {
            self.state.shares.check_operator(&who.principal)?;
            if Ticket::parse(&request.invitation)?.is_for_replica {
                return Err(Error::invalid(
                    "this invitation is to keep a full copy of a zone; join with --replica",
                ));
            }
            let path = request.path.clone();
            self.manage(&who, &path, Action::Join(Proto(request))).await
        })
        .await
    }

    /// Records the cluster that made an invitation, unless it is known. Returns whether it is new.
    async fn add_peer(&self, who: &Context, name: &str, ticket: &Ticket) -> Result<bool> {
        check_label("peer", name)?;
        let state = &self.state;
        if let Some(known) = state.peers.get(name) {
            let (ours, theirs) = (&known.address, &ticket.address);
            let is_same = ours.url == theirs.url
                || ours.fingerprint.is_some() && ours.fingerprint == theirs.fingerprint;
            if is_same && known.zone == ticket.zone {
                return Ok(false);
            }
            return Err(Error::invalid("this invitation is from another cluster or zone than the peer with this name; choose another name")
                .with("peer", name)
                .with("url", &theirs.url));
        }
        if self.has_zone(name).await? {
            return Err(Error::already_exists(
                "a zone has this name; choose another name for the peer",
            )
            .with("peer", name));
        }
        let peer = PeerRecord {
            address: ticket.address.clone(),
            zone: ticket.zone.clone(),
            secret: state.new_peer_secret(),
            connection: Arc::default(),
        };
        state.peers.put(who, name, || Ok(peer)).await.map(|_| true)
    }

    /// Lists the peers, each with what it offers.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` unless the caller is an operator.
    pub async fn list_peers(&self, who: &Context) -> Result<Vec<Peer>> {
        self.state.shares.check_operator(&who.principal)?;
        let names: Vec<String> = self.state.peers.all().keys().cloned().collect();
        let asked: Vec<_> = names
            .into_iter()
            .map(|name| self.describe_peer(name).boxed())
            .collect();
        join_all(asked).await.into_iter().collect()
    }

    async fn describe_peer(&self, name: String) -> Result<Peer> {
        let described = self.peer(&name)?.describe().await;
        let address = self.peer(&name)?.address();
        let mut peer = Peer {
            name,
            url: address.url,
            fingerprint: address.fingerprint,
            ..Peer::default()
        };
        match described {
            Ok(described) => {
                peer.offers = described
                    .offers
                    .into_iter()
                    .map(|offer| offer.path)
                    .collect();
                peer.problem = described
                    .known_as
                    .is_none()
                    .then(|| "the peer has forgotten this zone".to_owned());
                peer.known_as = described.known_as;
            }
            Err(error) => peer.problem = Some(error.message().to_owned()),
        }
        Ok(peer)
    }
}

#[compile_once]
impl Place {
    pub(crate) async fn join(&self, request: JoinZone) -> Result<ZoneMount> {
        let ticket = Ticket::parse(&request.invitation)?;
        let _busy = self.site.state.mark_busy();
        let (state, name) = (&self.site.state, request.peer.trim_start_matches(PEER));
        let _composing = state.composing.lock().await;
        let is_new = self.site.add_peer(&self.who, name, &ticket).await?;
        let attach = AttachShareRequest {
            share: ticket.share,
            invitation_secret: ticket.secret,
            known_as: request.known_as.unwrap_or_default(),
            ..AttachShareRequest::default()
        };
        let joined = self
            .mount_share(name, attach, ticket.path, request.read_only)
            .await;
        let is_unused = !state
            .mounts
            .all()
            .values()
            .any(|it| it.target == Target::Peer(name.to_owned()));
        if is_new
            && is_unused
            && joined
                .as_ref()
                .is_err_and(|it| it.outcome() == Outcome::NotApplied)
        {
            state.peers.remove(&self.who, name).await?;
        }
        joined
    }

    /// Mounts a directory that a known peer has offered.
    pub(crate) async fn mount_offer(
        &self,
        name: &str,
        directory: &str,
        read_only: bool,
    ) -> Result<ZoneMount> {
        let offers = self.site.peer(name)?.describe().await?.offers;
        let offer = offers
            .into_iter()
            .find(|offer| offer.path == directory && is_share_id(&offer.share));
        let offer = offer.ok_or_else(|| {
            Error::not_found(
                "the peer has not offered this directory, or it is mounted already; see `nexus \
                 zones peers`, or ask the peer to run \"nexus zones share PATH --peer NAME\"",
            )
            .with("path", directory)
        })?;
        let attach = AttachShareRequest {
            share: offer.share,
            ..AttachShareRequest::default()
        };
        self.mount_share(name, attach, offer.path, read_only).await
    }

    async fn mount_share(
        &self,
        name: &str,
        mut attach: AttachShareRequest,
        directory: String,
        read_only: bool,
    ) -> Result<ZoneMount> {
        // Attaching again would succeed, and unmounting either mount would end both.
        if self.site.state.mount_with(&attach.share).is_some() {
            return Err(already_used());
        }
        let id = &self.who.principal.id;
        attach.joiner = match id.strip_suffix(ROOT_ADMINISTRATOR_SUFFIX) {
            // The administrator came through a mount, and will use the new one in the same way.
            Some(id) if !self.via.is_empty() => qualify(ROOT_ZONE, id),
            _ => id.clone(),
        };
        if attach.known_as.is_empty() {
            let plain = id
                .chars()
                .take_while(char::is_ascii_alphanumeric)
                .take(KNOWN_AS_BYTES_MAX);
            let plain = plain.collect::<String>().to_ascii_lowercase();
            attach.known_as = if plain.is_empty() {
                "partner".to_owned()
            } else {
                plain
            };
        }
        let mut mount = self
            .new_mount(Target::Peer(name.to_owned()), directory, read_only)
            .await?;
        mount.reference.clone_from(&attach.share);
        let peer = self.site.peer(name)?;
        self.establish(mount, peer.attach(attach).boxed(), None)
            .await
    }
}
