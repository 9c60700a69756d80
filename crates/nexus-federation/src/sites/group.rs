//! [`Group`]: what a site stores about the sites with which it holds one zone, and their credentials.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use nexus_api::Consistency;
use nexus_kernel::{Error, Result};
use nexus_service_api::Service;
use nexus_services::register::{Registered, check_label};
use nexus_services::vault::StoredSecret;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use serde::{Deserialize, Serialize};

use crate::incarnations::Known;
use crate::records::{Address, Reference};
use crate::sites::mechanisms::SiteId;

pub(super) const SITES_MAX: usize = 16;
/// The maximum size of a Raft group.
const VOTERS_MAX: usize = 9;
/// The fact that tells a site that it was removed.
pub(super) const REMOVED: &str = "site_removed";
/// The start of a site's credential. The zone, the sender and a signature follow.
const CREDENTIAL: &str = "sk-peer-site:";

/// The row is named by the zone.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Group {
    /// The id of this site.
    pub own: SiteId,
    /// The secret from which this site's signing key is derived.
    pub secret: StoredSecret,
    /// Every site that has ever joined. An entry only changes by being marked as removed.
    pub members: Members,
    pub invitations: BTreeMap<String, Invite>,
    /// Whether the local copy is, or is about to be, in a Raft group that spans sites.
    pub is_voting: bool,
    /// The id of the invitation with which this site is still joining.
    pub joining: Option<String>,
    pub change: Option<Change>,
    /// Which node acts as each of the other sites.
    #[serde(default)]
    pub incarnations: BTreeMap<SiteId, Known>,
}

pub(crate) type Members = BTreeMap<SiteId, Member>;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Member {
    pub name: String,
    /// `None` for a site that only makes outgoing connections.
    pub address: Option<Address>,
    /// The Ed25519 public key.
    pub key: String,
    pub is_witness: bool,
    pub is_removed: bool,
    /// Whether the site created the zone, which therefore knows its users without a site name.
    #[serde(default)]
    pub is_first: bool,
    /// How many sites the inviter knew when this one joined. It is 0 until that is known, because an
    /// earlier version does not pass it on.
    #[serde(default)]
    pub joined_after: usize,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Invite {
    pub secret_hash: String,
    /// In nanoseconds since the Unix epoch.
    pub expires: i64,
    pub name: Option<String>,
    /// The administrator who made the invitation, and the API key that was used.
    pub author: (String, Option<String>),
    pub used_by: Option<SiteId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offer: Option<Offer>,
}

/// Lets a peer of the root zone fetch an invitation.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Offer {
    /// The hash of the peer's secret. A later peer with the same name has another.
    pub peer_hash: String,
    /// The path by which the peer asks for the zone.
    pub path: String,
}

/// A change to or from eventual mode that is in progress.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Change {
    pub id: String,
    pub to: Consistency,
    /// The site that directs the change.
    pub coordinator: SiteId,
    /// The number of steps that this site has completed.
    pub done: usize,
    /// The references of this site's mounts, each with the path of its directory.
    pub mounts: Vec<(String, Reference)>,
}

impl Registered for Group {
    const SERVICE: Service = Service {
        name: "sites",
        secret: true,
    };
    const NOUN: &'static str = "site";
    const BYTES_MAX: usize = 256 << 10;
}

impl Group {
    /// Returns the sites that have not been removed, including this one.
    pub(super) fn current(&self) -> Vec<(SiteId, &Member)> {
        let current = self.members.iter().filter(|(_, it)| !it.is_removed);
        current.map(|(id, it)| (*id, it)).collect()
    }

    pub(crate) fn others(&self) -> Vec<SiteId> {
        let ids = self.current().into_iter().map(|(id, _)| id);
        ids.filter(|id| *id != self.own).collect()
    }

    pub(crate) fn is_shared(&self) -> bool {
        !self.others().is_empty()
    }

    pub(crate) fn has(&self, id: SiteId) -> bool {
        self.members.get(&id).is_some_and(|it| !it.is_removed)
    }

    pub(super) fn address(&self, id: SiteId) -> Option<&Address> {
        self.members.get(&id)?.address.as_ref()
    }

    /// Returns the name of a site. Two sites that joined while apart may have chosen the same one.
    pub(crate) fn name(&self, id: SiteId) -> String {
        let name = self.members.get(&id).map_or("unknown", |it| &it.name);
        match self
            .current()
            .iter()
            .any(|(other, it)| *other < id && it.name == name)
        {
            true => format!("{name}-{:04x}", id as u16),
            false => name.to_owned(),
        }
    }

    pub(super) fn mark_removed(&mut self, id: SiteId) {
        self.members.entry(id).and_modify(|it| it.is_removed = true);
    }

    /// Adds what another site knows. `is_nearby` says whether that site is on this machine; a site
    /// elsewhere must not point this node at its own loopback ports.
    pub(super) fn merge(&mut self, theirs: Members, is_nearby: bool) -> Result<()> {
        for (id, member) in theirs {
            if let Some(known) = self.members.get_mut(&id) {
                known.is_removed |= member.is_removed;
                known.joined_after = known.joined_after.max(member.joined_after);
                continue;
            }
            check_label("site", &member.name)?;
            if let Some(address) = &member.address {
                address.trust()?;
                if address.names_this_machine() && !is_nearby {
                    return Err(Error::invalid(
                        "the other sites cannot reach a site at a loopback address; give its \
                         public URL with --public-url",
                    )
                    .with("site", &member.name));
                }
            }
            // Sites that are apart can each admit members, so together they may pass the limit.
            if id == 0
                || !BASE64.decode(&member.key).is_ok_and(|key| key.len() == 32)
                || self.members.len() > 64 * SITES_MAX
                || !member.is_removed && self.current().len() >= 2 * SITES_MAX
            {
                return Err(Error::invalid(
                    "another site sent an invalid list of sites; remove that site",
                ));
            }
            self.members.insert(id, member);
        }
        Ok(())
    }

    /// Returns whether the sites reach each other on the loopback interface.
    pub(super) fn is_on_one_machine(&self) -> bool {
        self.members
            .values()
            .filter_map(|it| it.address.as_ref())
            .all(Address::names_this_machine)
    }
}

pub(super) fn check_voters(count: usize) -> Result<()> {
    match count <= VOTERS_MAX {
        true => Ok(()),
        false => Err(Error::limit(
            "a strong or async zone has at most 9 sites; remove some, or use eventual mode",
        )
        .with("sites_max", VOTERS_MAX)),
    }
}

fn key_pair(secret: &str) -> Ed25519KeyPair {
    let seed = blake3::derive_key("nexus 2026-12 key of a site", secret.as_bytes());
    Ed25519KeyPair::from_seed_unchecked(&seed).expect("any 32 bytes are a seed")
}

pub(super) fn public_key(secret: &str) -> String {
    BASE64.encode(key_pair(secret).public_key())
}

/// Returns whether a bearer token is the credential of a site, which is valid only for the gRPC
/// service `SiteLink`.
#[must_use]
pub fn is_site_credential(token: &str) -> bool {
    token.starts_with(CREDENTIAL)
}

/// The proof that a message comes from a site. It is valid for one recipient only, so a site cannot
/// reuse the credentials that it has received.
pub(super) struct Credential<'a> {
    pub zone: &'a str,
    pub from: SiteId,
    signature: &'a str,
}

impl<'a> Credential<'a> {
    pub(super) fn issue(secret: &str, zone: &str, from: SiteId, to: SiteId) -> String {
        let signature = key_pair(secret).sign(format!("{zone}:{from}:{to}").as_bytes());
        format!("{CREDENTIAL}{zone}:{from}:{}", BASE64.encode(signature))
    }

    pub(super) fn parse(token: &'a str) -> Option<Self> {
        let (zone, rest) = token.strip_prefix(CREDENTIAL)?.split_once(':')?;
        let (from, signature) = rest.split_once(':')?;
        Some(Self {
            zone,
            from: from.parse().ok()?,
            signature,
        })
    }

    pub(super) fn is_valid(&self, key: &str, to: SiteId) -> bool {
        let [key, signature] =
            [key, self.signature].map(|it| BASE64.decode(it).unwrap_or_default());
        let signed = format!("{}:{}:{to}", self.zone, self.from);
        UnparsedPublicKey::new(&ED25519, key)
            .verify(signed.as_bytes(), &signature)
            .is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A row in the first format.
    fn sample() -> Group {
        serde_json::from_str(include_str!("../../../../tests/samples/sites-row.json")).unwrap()
    }

    #[test]
    fn a_credential_is_valid_for_one_zone_sender_and_recipient() {
        let (token, key) = (
            Credential::issue("secret", "team", 1, 2),
            public_key("secret"),
        );
        let is_valid =
            |token: &str, key: &str, to| Credential::parse(token).unwrap().is_valid(key, to);
        assert!(is_valid(&token, &key, 2));
        assert!(!is_valid(&token, &key, 3));
        assert!(!is_valid(&token, &public_key("other"), 2));
        assert!(!is_valid(&token.replace(":team:", ":other:"), &key, 2));
        assert!(!is_valid(&token.replace(":1:", ":3:"), &key, 2));
    }

    #[test]
    fn another_site_can_neither_revive_a_member_nor_change_its_key() {
        let (mut group, mut theirs) = (sample(), sample().members);
        group.mark_removed(2);
        let before = group.members.clone();
        theirs.get_mut(&1).unwrap().key = public_key("other");
        group.merge(theirs, false).unwrap();
        assert!(group.members == before);
    }

    #[test]
    fn a_site_elsewhere_cannot_name_a_loopback_address() {
        let mut new = sample().members[&1].clone();
        new.address.as_mut().unwrap().url = "http://127.0.0.1:2026".to_owned();
        assert!(!sample().is_on_one_machine());
        assert!(sample().merge([(3, new.clone())].into(), false).is_err());
        let mut group = sample();
        group.merge([(3, new)].into(), true).unwrap();
        assert_eq!([group.name(1), group.name(3)], ["berlin", "berlin-0003"]);
    }
}
