//! The stored form of an API key, and its Protocol Buffers encoding.

use bytes::Bytes;
use nexus_kernel::{Error, Result, Timestamp};
use nexus_service_api::{
    KeyInfo, Principal, PrincipalKind, Rate, Revocation, Rights, join_prefixes,
};
use prost::Message as _;

use super::oauth_tokens::Grant;

/// A key and the hash of its secret.
#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) info: KeyInfo,
    pub(super) hash: blake3::Hash,
    /// Present if the key is an OAuth grant.
    pub(super) grant: Option<Box<Grant>>,
    pub(super) is_for_scim: bool,
    /// Whether the key, which is read-only, can propose changes.
    pub(super) proposes: bool,
    /// The fingerprint of the master key that an S3 credential needs, which is empty if it needs none.
    /// Earlier releases did not store it.
    pub(super) master: Option<String>,
    /// The host at which the clients of an S3 credential reach the node.
    pub(super) s3_host: Option<String>,
    /// The hosts at which an S3 credential without `s3_host` was created or has proved path style.
    pub(super) s3_seen_at: Vec<String>,
}

/// The names that mark a delegated key as a browser's login or as a sign-in link. No other delegated
/// key has such a name, because an agent's name contains no spaces.
pub(super) const KEY_LOGIN: &str = "signed in with a key";
pub(super) const LOGIN_LINK: &str = "sign-in link";

/// The record format version that this build reads and writes.
const VERSION: u32 = 1;

#[derive(Clone, PartialEq, prost::Message)]
struct Message {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(bytes = "bytes", tag = "2")]
    hash: Bytes,
    #[prost(string, tag = "3")]
    name: String,
    #[prost(string, tag = "4")]
    kind: String,
    #[prost(string, tag = "5")]
    id: String,
    #[prost(string, tag = "6")]
    zone: String,
    #[prost(string, tag = "7")]
    rights: String,
    #[prost(string, optional, tag = "8")]
    prefix: Option<String>,
    #[prost(sfixed64, tag = "9")]
    created: i64,
    #[prost(sfixed64, optional, tag = "10")]
    expires: Option<i64>,
    #[prost(sfixed64, optional, tag = "11")]
    revoked: Option<i64>,
    #[prost(message, optional, tag = "12")]
    rate: Option<RateMessage>,
    #[prost(string, optional, tag = "13")]
    delegated_by: Option<String>,
    #[prost(string, repeated, tag = "14")]
    other_prefixes: Vec<String>,
    #[prost(message, optional, tag = "20")]
    grant: Option<Grant>,
    #[prost(bool, tag = "21")]
    is_for_scim: bool,
    #[prost(string, optional, tag = "25")]
    master: Option<String>,
    #[prost(string, optional, tag = "26")]
    s3_host: Option<String>,
    #[prost(string, repeated, tag = "27")]
    s3_seen_at: Vec<String>,
    #[prost(bool, tag = "28")]
    proposes: bool,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct RateMessage {
    #[prost(uint32, tag = "1")]
    per_second: u32,
    #[prost(uint32, tag = "2")]
    burst: u32,
}

impl Record {
    /// Makes a new key a delegation of another, if there is one.
    pub(super) fn set_parent(&mut self, key_id: Option<String>) {
        // The suffix prevents a caller from impersonating another user's agent by delegating to its name.
        if key_id.is_some() {
            self.info.id = format!("{}~{}", self.info.id, self.info.key_id);
        }
        self.info.delegated_by = key_id;
    }

    /// Makes a new key a delegation of another, which may only propose.
    pub(super) fn set_delegation(&mut self, key_id: Option<String>, proposes: bool) {
        self.set_parent(key_id);
        self.proposes = proposes;
    }

    /// Returns whether this is a delegated key with this name.
    pub(super) fn is_marked(&self, name: &str) -> bool {
        self.info.delegated_by.is_some() && self.info.name == name
    }

    /// Returns whether this is a login or a link that stands for another key.
    pub(super) fn is_for_browser(&self) -> bool {
        self.is_marked(KEY_LOGIN) || self.is_marked(LOGIN_LINK)
    }

    /// Returns whether this is an S3 credential, which also stands for another key.
    pub(super) fn is_for_s3(&self) -> bool {
        self.info.delegated_by.is_some()
            && self.info.name.starts_with(nexus_api::S3_CREDENTIAL_NAME)
    }

    /// Returns when the key was revoked or expired, if that has happened by `now`.
    pub(super) fn ended(&self, now: Timestamp) -> Option<Timestamp> {
        let expired = self.info.expires.filter(|end| *end <= now);
        [self.info.revoked, expired].into_iter().flatten().min()
    }

    /// Returns whether this is an admin key that is not revoked and never expires.
    pub(super) fn is_lasting_admin(&self) -> bool {
        let info = &self.info;
        info.rights == Rights::Admin
            && info.revoked.is_none()
            && info.expires.is_none()
            && !self.is_for_s3()
            && !self.is_for_scim
    }

    /// Returns the principal that this key authenticates.
    pub(super) fn principal(&self, revocation: Revocation) -> Principal {
        let info = &self.info;
        Principal {
            kind: info.kind,
            id: info.id.clone(),
            key_id: Some(info.key_id.clone()),
            zone: info.zone.clone(),
            rights: info.rights,
            prefix: join_prefixes(info.prefix.iter().chain(&info.other_prefixes)),
            expires: info.expires,
            revocation,
        }
    }

    pub(super) fn encode(&self) -> Bytes {
        let info = &self.info;
        let message = Message {
            version: VERSION,
            is_for_scim: self.is_for_scim,
            proposes: self.proposes,
            master: self.master.clone(),
            s3_host: self.s3_host.clone(),
            s3_seen_at: self.s3_seen_at.clone(),
            grant: self.grant.as_deref().cloned(),
            hash: Bytes::copy_from_slice(self.hash.as_bytes()),
            name: info.name.clone(),
            kind: info.kind.as_str().to_owned(),
            id: info.id.clone(),
            zone: info.zone.clone(),
            rights: info.rights.as_str().to_owned(),
            prefix: info.prefix.clone(),
            other_prefixes: info.other_prefixes.clone(),
            created: info.created.0,
            expires: info.expires.map(|at| at.0),
            revoked: info.revoked.map(|at| at.0),
            delegated_by: info.delegated_by.clone(),
            rate: info.rate.map(|rate| RateMessage {
                per_second: rate.per_second,
                burst: rate.burst,
            }),
        };
        message.encode_to_vec().into()
    }

    /// Decodes a stored record.
    ///
    /// # Errors
    ///
    /// `Unsupported` for a record of a newer version. `Corrupt` for anything else that
    /// [`encode`](Self::encode) did not write.
    pub(super) fn decode(key_id: &str, bytes: &[u8]) -> Result<Self> {
        let message = Message::decode(bytes).map_err(|error| corrupt(key_id).because(error))?;
        if message.version > VERSION {
            return Err(Error::unsupported(
                "a key was written by a newer version of Nexus; run that version on this \
                 data",
            )
            .with("key", key_id)
            .with("version", message.version));
        }
        Self::from_message(key_id, message).ok_or_else(|| corrupt(key_id))
    }

    fn from_message(key_id: &str, message: Message) -> Option<Self> {
        let info = KeyInfo {
            key_id: key_id.to_owned(),
            kind: kind(&message.kind)?,
            rights: message.rights.parse().ok()?,
            name: message.name,
            id: message.id,
            zone: message.zone,
            prefix: message.prefix,
            other_prefixes: message.other_prefixes,
            created: Timestamp(message.created),
            expires: message.expires.map(Timestamp),
            revoked: message.revoked.map(Timestamp),
            delegated_by: message.delegated_by,
            rate: message.rate.map(|rate| Rate {
                per_second: rate.per_second,
                burst: rate.burst,
            }),
        };
        let hash = blake3::Hash::from_slice(&message.hash).ok()?;
        let grant = message.grant.map(Box::new);
        Some(Self {
            info,
            hash,
            grant,
            is_for_scim: message.is_for_scim,
            proposes: message.proposes,
            master: message.master,
            s3_host: message.s3_host,
            s3_seen_at: message.s3_seen_at,
        })
    }
}

fn kind(name: &str) -> Option<PrincipalKind> {
    [PrincipalKind::User, PrincipalKind::Agent]
        .into_iter()
        .find(|kind| kind.as_str() == name)
}

fn corrupt(key_id: &str) -> Error {
    Error::corrupt("a stored key cannot be read; restore the metastore from a backup")
        .with("key", key_id.escape_debug())
}
