//! The forms in which callers and API types travel between the members of a cluster.

use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use nexus_api::personal::{Home, Placement};
use nexus_api::{PrincipalKind, Rights};
use nexus_kernel::Timestamp;
use nexus_proto::Wire;
use nexus_service_api::{Context, Delegation, Fence, Guest, Principal, Revocation};
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A [`Principal`] as one member describes it to another. A guest remains a guest. The revocation
/// flag does not travel, so the sender must check that the credential is in force.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SentPrincipal {
    kind: PrincipalKind,
    id: String,
    key_id: Option<String>,
    zone: String,
    rights: Rights,
    prefix: Option<String>,
    expires: Option<i64>,
    guest: Option<Box<SentGuest>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    proposal: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct SentGuest {
    from: String,
    directory: u64,
    groups: Vec<String>,
    delegation: Option<(SentPrincipal, Vec<String>)>,
    read_only: bool,
    depth: usize,
    /// The terms at the previous mount. They count when principals are compared, as they are to find
    /// the owner of an open file.
    previous: Option<Box<Self>>,
    home: Option<(Placement, Home)>,
}

impl SentGuest {
    fn of(who: &Principal) -> Option<Box<Self>> {
        let guest = who.guest()?;
        let sent = |chain: &Delegation| ((&chain.from).into(), chain.agents.clone());
        Some(Box::new(Self {
            from: guest.from.clone(),
            directory: guest.directory,
            groups: guest.groups.clone(),
            delegation: guest.delegation.as_ref().map(sent),
            read_only: guest.read_only,
            depth: guest.depth,
            home: who
                .guest_home()
                .map(|home| (who.placement().clone(), home.clone())),
            previous: Self::of(&Principal {
                revocation: guest.key.clone(),
                ..Principal::system()
            }),
        }))
    }

    fn into_guest(self) -> Guest {
        let key = self
            .previous
            .map(|it| Principal::system().visiting(it.into_guest()).revocation);
        Guest {
            from: self.from,
            directory: self.directory,
            groups: self.groups,
            delegation: self.delegation.map(|(from, agents)| Delegation {
                from: from.into_principal(),
                agents,
            }),
            read_only: self.read_only,
            depth: self.depth,
            mount: Revocation::default(),
            key: key.unwrap_or_default(),
        }
    }
}

impl From<&Principal> for SentPrincipal {
    fn from(who: &Principal) -> Self {
        Self {
            kind: who.kind,
            id: who.id.clone(),
            key_id: who.key_id.clone(),
            zone: who.zone.clone(),
            // The right to write in a proposal does not travel, because the receiver may not confine it.
            rights: who.proposal().map_or(who.rights, |_| Rights::ReadOnly),
            prefix: who.prefix.clone(),
            expires: who.expires.map(|end| end.0),
            guest: SentGuest::of(who),
            proposal: who.proposal().map(str::to_owned),
        }
    }
}

impl SentPrincipal {
    /// Returns the principal, with a new revocation flag.
    #[must_use]
    pub fn into_principal(self) -> Principal {
        let principal = Principal {
            kind: self.kind,
            id: self.id,
            key_id: self.key_id,
            zone: self.zone,
            rights: self.rights,
            prefix: self.prefix,
            expires: self.expires.map(Timestamp),
            revocation: Revocation::default(),
        };
        match self.guest {
            Some(mut guest) => {
                let (placement, home) = guest.home.take().unwrap_or_default();
                principal
                    .visiting(guest.into_guest())
                    .with_home(placement, home)
            }
            None => principal.proposing(self.proposal.as_deref()),
        }
    }
}

/// The context of a call between zones. It keeps its revocation flag while it stays on one node.
#[derive(Clone, Serialize, Deserialize)]
#[serde(from = "ContextFields", into = "ContextFields")]
pub(crate) struct SentContext(pub Context);

#[derive(Serialize, Deserialize)]
struct ContextFields {
    principal: SentPrincipal,
    on_behalf_of: Option<String>,
    session: Option<String>,
    program: Option<String>,
    request_id: Option<String>,
    deadline: Option<i64>,
    fences: Vec<(u64, String)>,
}

impl From<SentContext> for ContextFields {
    fn from(SentContext(who): SentContext) -> Self {
        let text = |text: Option<Arc<str>>| text.as_deref().map(str::to_owned);
        let fence = |fence: &Fence| (fence.token, fence.resource.to_string());
        Self {
            principal: SentPrincipal::from(&*who.principal),
            on_behalf_of: text(who.on_behalf_of),
            session: text(who.session),
            program: text(who.program),
            request_id: text(who.request_id),
            deadline: who.deadline.map(|end| end.0),
            fences: who.fences.iter().map(fence).collect(),
        }
    }
}

impl From<ContextFields> for SentContext {
    fn from(sent: ContextFields) -> Self {
        let fence = |(token, resource): (u64, String)| Fence {
            token,
            resource: resource.into(),
        };
        Self(Context {
            principal: Arc::new(sent.principal.into_principal()),
            on_behalf_of: sent.on_behalf_of.map(Arc::from),
            session: sent.session.map(Arc::from),
            program: sent.program.map(Arc::from),
            request_id: sent.request_id.map(Arc::from),
            deadline: sent.deadline.map(Timestamp),
            fences: sent.fences.into_iter().map(fence).collect(),
        })
    }
}

/// A request or response of the API, which is serialised as its protobuf message.
#[derive(Clone)]
pub(crate) struct Proto<T>(pub T);

impl<T: Wire + Clone> Serialize for Proto<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64_URL_SAFE_NO_PAD.encode(self.0.clone().encode()))
    }
}

impl<'de, T: Wire> Deserialize<'de> for Proto<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(String::deserialize(deserializer)?);
        let value = T::decode(bytes.map_err(D::Error::custom)?.into());
        value.map(Self).map_err(D::Error::custom)
    }
}

/// Encodes a value as JSON in base64, which fits in a header or on a command line.
pub(crate) fn to_base64(value: &impl Serialize) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(serde_json::to_vec(value).expect("the value is plain data"))
}

/// Reverses [`to_base64`].
pub(crate) fn from_base64<T: DeserializeOwned>(text: &str) -> Option<T> {
    serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(text).ok()?).ok()
}
