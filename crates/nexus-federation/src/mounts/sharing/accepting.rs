//! Serves the calls of other clusters: `ZoneApiService`, and the authentication of their guests.

use std::sync::Arc;

use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_proto::v1::{
    AttachShareRequest, DescribePeerRequest, DescribePeerResponse, ReleaseShareRequest, ShareOffer,
};
use nexus_service_api::guest::{EVERYONE, PEER, mount_ended, qualify};
use nexus_service_api::{Context, Principal, PrincipalKind, Rights};
use nexus_services::register::check_label;
use nexus_services::task::run_to_completion;

use super::MOVED;
use crate::incarnations::Known;
use crate::records::{Invited, PeerKey, Reference, ReferenceKind};
use crate::site::Site;
use crate::transport::claim::Claim;
use crate::transport::invitation::{hash, matches, split_credential};
use crate::transport::peer::{MOVED_FINGERPRINT, MOVED_TO};
use crate::transport::twins::Identity;

/// The limits on what a joining cluster sends.
const SECRET_BYTES: std::ops::RangeInclusive<usize> = 32..=128;
const JOINER_BYTES_MAX: usize = 250;

fn unknown_invitation() -> Error {
    Error::denied(
        "the peer does not know this invitation; it has expired or was withdrawn, so ask for a new one",
    )
}

#[compile_once]
impl Site {
    /// Tells a peer that has proved who it is where the zone has gone.
    fn check_not_moved(&self) -> Result<()> {
        let Some(address) = self.state.location.get(MOVED) else {
            return Ok(());
        };
        let error =
            Error::conflict("the zone has moved to another cluster").with(MOVED_TO, &address.url);
        Err(match &address.fingerprint {
            Some(fingerprint) => error.with(MOVED_FINGERPRINT, fingerprint),
            None => error,
        })
    }

    /// Returns `peer.NAME` for the peer that has this secret.
    fn peer_with(&self, secret: &str) -> Option<String> {
        let keys = self.state.peer_keys.all();
        let (name, _) = keys
            .iter()
            .find(|(_, key)| matches(secret, &key.secret_hash))?;
        Some([PEER, name].concat())
    }

    /// Refuses a twin of the peer with this label.
    async fn check_peer_node(&self, label: Option<String>, incarnation: &str) -> Result<()> {
        match label.as_ref().and_then(|it| it.strip_prefix(PEER)) {
            Some(name) => {
                self.state
                    .check_incarnation(Identity::Peer(name.to_owned()), incarnation)
                    .await
            }
            None => self.state.check_not_copy(),
        }
    }

    /// Authenticates a request from a peer. `guest` and `incarnation` are the values of
    /// [`GUEST_HEADER`](crate::GUEST_HEADER) and [`INCARNATION_HEADER`](crate::INCARNATION_HEADER).
    ///
    /// # Errors
    ///
    /// `PermissionDenied` if the credential is not that of a current share, and `InvalidArgument`
    /// for a malformed header.
    pub async fn authenticate_peer(
        &self,
        token: &str,
        guest: &str,
        incarnation: &str,
    ) -> Result<Context> {
        let reference = split_credential(token).and_then(|(id, credential)| {
            self.state.references.get(id).filter(|reference| {
                matches!(&reference.kind, ReferenceKind::Accepted { credential_hash, .. } if matches(credential, credential_hash))
            })
        });
        let reference = reference.ok_or_else(mount_ended)?;
        self.check_author(&reference).await?;
        self.check_not_moved()?;
        self.check_peer_node(reference.holder.clone(), incarnation)
            .await?;
        let mut context = Context::system();
        Claim::from_header(guest)?
            .admit(&self.state, &reference, &mut context)
            .await?;
        Ok(context)
    }

    /// Tells a peer its name here, and what is shared with it.
    ///
    /// # Errors
    ///
    /// `Conflict` if the zone has moved.
    pub async fn describe_for_peer(
        &self,
        request: DescribePeerRequest,
    ) -> Result<DescribePeerResponse> {
        let mut described = DescribePeerResponse::default();
        let Some(label) = self.peer_with(&request.peer_secret) else {
            return Ok(described);
        };
        self.check_not_moved()?;
        self.check_peer_node(Some(label.clone()), &request.incarnation)
            .await?;
        for (id, reference) in self.state.references.all().iter() {
            match &reference.kind {
                _ if reference.holder.as_ref() != Some(&label) => {}
                ReferenceKind::Invited(invited) if invited.expires > self.state.clock.now().0 => {
                    let path = self.state.path_of(reference.directory).await?;
                    described.offers.extend(path.map(|path| ShareOffer {
                        share: id.clone(),
                        path,
                    }));
                }
                ReferenceKind::Accepted { .. } => described.attached.push(id.clone()),
                _ => {}
            }
        }
        described.replica_invitations = self.replicas_offered_to(&request.peer_secret)?;
        described.known_as = label.strip_prefix(PEER).map(str::to_owned);
        Ok(described)
    }

    /// Ends a share at the request of the peer that holds it.
    ///
    /// # Errors
    ///
    /// `Conflict` if the zone has moved, and any error from the zone's storage.
    pub async fn release_for_peer(self, request: ReleaseShareRequest) -> Result<()> {
        self.check_peer_node(self.peer_with(&request.peer_secret), &request.incarnation)
            .await?;
        run_to_completion(async move {
            let _sharing = self.state.sharing.lock().await;
            let peer = self.peer_with(&request.peer_secret);
            let reference = self.state.references.get(&request.share);
            if peer.is_none() || reference.is_none_or(|reference| reference.holder != peer) {
                return Ok(());
            }
            self.check_not_moved()?;
            self.end_share(&Context::system(), &request.share).await
        })
        .await
    }

    /// Lets a cluster accept a share.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` if the invitation is unknown, used, expired or meant for another cluster.
    pub async fn attach_peer(self, request: AttachShareRequest) -> Result<()> {
        check_attach(&request)?;
        self.check_peer_node(self.peer_with(&request.peer_secret), &request.incarnation)
            .await?;
        run_to_completion(async move {
            let (state, system) = (&self.state, Context::system());
            let _sharing = state.sharing.lock().await;
            let reference = state
                .references
                .get(&request.share)
                .ok_or_else(unknown_invitation)?;
            let known = self.peer_with(&request.peer_secret);
            let is_holder = known.is_some() && known == reference.holder;
            let invited = match &reference.kind {
                ReferenceKind::Accepted {
                    credential_hash, ..
                } if is_holder && *credential_hash == request.credential_hash => {
                    return Ok(());
                }
                ReferenceKind::Accepted { .. } => {
                    return Err(crate::mounts::joining::already_used());
                }
                ReferenceKind::Invited(invited)
                    if is_holder || matches(&request.invitation_secret, &invited.secret_hash) =>
                {
                    invited
                }
                _ => return Err(unknown_invitation()),
            };
            self.check_not_moved()?;
            self.check_still_valid(&reference, invited).await?;
            let label = self.label_for(&reference, known.as_deref(), &request.known_as)?;
            if known.is_none() {
                self.add_peer_key(&label, &request).await?;
            }
            let subject = match invited.everyone {
                true => format!("group:{}", qualify(&label, EVERYONE)),
                false => format!("user:{}", qualify(&label, &request.joiner)),
            };
            state
                .shares
                .set_role(&system, (reference.directory, &subject, invited.role), true)
                .await?;
            let accepted = Reference {
                holder: Some(label),
                kind: ReferenceKind::Accepted {
                    credential_hash: request.credential_hash,
                    subject,
                    role: invited.role,
                },
                ..Reference::clone(&reference)
            };
            state
                .references
                .put(&system, &request.share, || Ok(accepted))
                .await
                .map(drop)
        })
        .await
    }

    /// Records the secret of a new peer, and the node that presents it.
    async fn add_peer_key(&self, label: &str, request: &AttachShareRequest) -> Result<()> {
        let key = PeerKey {
            secret_hash: hash(&request.peer_secret),
            incarnations: Known::default(),
        };
        self.state
            .peer_keys
            .put(&Context::system(), &label[PEER.len()..], || Ok(key))
            .await?;
        self.check_peer_node(Some(label.to_owned()), &request.incarnation)
            .await
    }

    /// Checks that an invitation has not expired, and that its author could still make it.
    async fn check_still_valid(&self, reference: &Reference, invited: &Invited) -> Result<()> {
        let state = &self.state;
        if invited.expires <= state.clock.now().0 {
            return Err(Error::denied(
                "the invitation has expired; ask for a new one",
            ));
        }
        let id = reference
            .created_by
            .split_once(':')
            .map_or("", |(_, id)| id);
        let mut rights = if invited.by_admin {
            Rights::Admin
        } else {
            Rights::ReadWrite
        };
        // The key of a root administrator belongs to another zone.
        if let Some(key) = &invited.key_id
            && let Ok(key) = state.keys.get(&Context::system(), key).await
        {
            let account = state
                .keys
                .rights_max(PrincipalKind::User, id)
                .filter(|_| key.revoked.is_none());
            rights = account.map_or(Rights::ReadOnly, |most| most.min(key.rights));
        }
        let author = Context::new(Arc::new(Principal {
            kind: PrincipalKind::User,
            id: id.to_owned(),
            zone: state.name.clone(),
            rights,
            ..Principal::system()
        }));
        let path = state
            .path_of(reference.directory)
            .await?
            .ok_or_else(unknown_invitation)?;
        let owns = state.shares.owned_directory(&author, &path).await.is_ok();
        if owns && state.shares.check_operator(&author.principal).is_ok() {
            return Ok(());
        }
        Err(Error::denied(
            "the person who made the invitation may no longer share this directory; ask for a new one",
        ))
    }

    /// Returns the name that a joining cluster gets. It never gets the name of another peer, whose
    /// roles it would inherit.
    fn label_for(
        &self,
        reference: &Reference,
        known: Option<&str>,
        suggested: &str,
    ) -> Result<String> {
        let has_key = |label: &str| self.state.peer_keys.get(&label[PEER.len()..]).is_some();
        match (&reference.holder, known) {
            (Some(meant), _) if has_key(meant) && known != Some(meant) => Err(Error::denied(
                "this invitation is for another cluster; if you joined before, use the same --peer \
                 name, or if you forgot that peer, ask its operator to run \"nexus zones forget\" too",
            )),
            (_, Some(known)) => Ok(known.to_owned()),
            (Some(meant), None) => Ok(meant.clone()),
            (None, None) => {
                let references = self.state.references.all();
                let is_invited = |label: &String| {
                    references
                        .values()
                        .any(|it| it.holder.as_ref() == Some(label))
                };
                let numbered = (2_u32..).map(|number| format!("{PEER}{suggested}-{number}"));
                let mut labels = [[PEER, suggested].concat()].into_iter().chain(numbered);
                Ok(labels
                    .find(|label| !has_key(label) && !is_invited(label))
                    .expect("the peers are finite"))
            }
        }
    }
}

fn check_attach(request: &AttachShareRequest) -> Result<()> {
    // The suffix leaves room for the number that makes a name unique.
    check_label("known_as", &format!("{}-00000", request.known_as))?;
    let is_odd = |c: char| c.is_control() || c.is_whitespace();
    if SECRET_BYTES.contains(&request.peer_secret.len())
        && request.credential_hash.parse::<blake3::Hash>().is_ok()
        && (1..=JOINER_BYTES_MAX).contains(&request.joiner.len())
        && !request.joiner.contains(is_odd)
    {
        return Ok(());
    }
    Err(Error::invalid(
        "the request to join is malformed; see zone_api.proto",
    ))
}
