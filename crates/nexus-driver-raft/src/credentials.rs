//! Member credentials and invitations. A member signs a certificate for its own key with the cluster's
//! certificate authority. `trust` decides whether that key belongs to a member.

use std::collections::BTreeSet;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use nexus_kernel::{Error, Result, Timestamp};
use prost::Message;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, PublicKeyData, SigningKey,
};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use crate::error::{older_version, unreadable};
use crate::trust::Trust;
use crate::wire::{self, Invitation, JoinRequest, Member, Ticket, shown};

/// The ALPN protocol names, which give the purpose and protocol version of a connection between
/// members.
pub(crate) const PEERS: &[u8] = b"nexus-peers/1";
pub(crate) const TUNNEL: &[u8] = b"nexus-tunnel/1";
pub(crate) const MEMBERS: &[u8] = b"nexus-members/1";

/// The length of the P-256 point with which a member's public key ends (RFC 5480).
const POINT_BYTES: usize = 65;

const TOKEN_MARK: &str = "nx1-";

/// A member's id and address, and its private keys. Anyone who holds these credentials can read and
/// change all data in the cluster, until the member is removed or its key is rotated.
#[derive(Clone)]
pub struct Credentials(pub(crate) wire::Credentials);

/// Returns the DNS name in the certificate of member `id`. With `None`, returns the name that every
/// member's certificate contains.
pub(crate) fn name_of(id: Option<u64>) -> String {
    format!(
        "{}.cluster.invalid",
        id.map_or("member".into(), |id| format!("node-{}", shown(id)))
    )
}

fn authority() -> CertificateParams {
    let mut params = CertificateParams::default();
    params
        .distinguished_name
        .push(DnType::CommonName, "Nexus cluster");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params
}

fn unusable(why: impl std::error::Error + Send + Sync + 'static) -> Error {
    unreadable("the credentials").because(why)
}

#[expect(
    deprecated,
    reason = "ring is the one provider here, and has no post-quantum algorithms"
)]
fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Returns whether one of the public keys has made the signature.
pub(crate) fn is_signed(keys: &BTreeSet<Bytes>, message: &[u8], signature: &[u8]) -> bool {
    let algorithms = provider().signature_verification_algorithms.all;
    let mut points = keys
        .iter()
        .filter_map(|key| key.last_chunk::<POINT_BYTES>());
    points.any(|point| {
        algorithms
            .iter()
            .any(|it| it.verify_signature(point, message, signature).is_ok())
    })
}

/// Each forwarded connection needs a handshake, which is much slower with rcgen's default of P-384.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

fn roots(authority: &[u8]) -> Result<RootCertStore, rustls::Error> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from(authority.to_vec()))?;
    Ok(roots)
}

fn trusting(
    authority: &[u8],
) -> Result<rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert>, rustls::Error> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])?;
    Ok(builder.with_root_certificates(roots(authority)?))
}

#[nexus_macros::compile_once]
impl Credentials {
    /// Creates a certificate authority and the credentials of a new cluster's first member.
    pub(crate) fn first(id: u64, address: &str) -> Result<Self> {
        let key = new_key().map_err(unusable)?;
        Ok(Self(wire::Credentials {
            authority: authority()
                .self_signed(&key)
                .map_err(unusable)?
                .der()
                .to_vec()
                .into(),
            authority_key: key.serialize_der().into(),
            ..Self::without_authority(id, address)?.0
        }))
    }

    /// Creates the key of a node that is about to found or join a cluster.
    pub(crate) fn without_authority(id: u64, address: &str) -> Result<Self> {
        let mut new = Self(wire::Credentials {
            id,
            address: address.to_owned(),
            ..wire::Credentials::default()
        });
        new.add_key(0).map(|()| new)
    }

    pub(crate) fn add_key(&mut self, rotation: u64) -> Result<()> {
        let key = new_key().map_err(unusable)?;
        self.0.keys.push(key.serialize_der().into());
        self.0.rotation = rotation;
        Ok(())
    }

    /// Returns the public part of the credentials.
    pub(crate) fn as_member(&self) -> Result<Member> {
        let public = |key: &Bytes| {
            let pair = KeyPair::try_from(&key[..]).map_err(unusable)?;
            Ok(pair.subject_public_key_info().into())
        };
        Ok(Member {
            id: self.0.id,
            address: self.0.address.clone(),
            keys: self.0.keys.iter().map(public).collect::<Result<_>>()?,
            rotation: self.0.rotation,
            ..Member::default()
        })
    }

    /// Returns the key in use, or a temporary one if an older version made the credentials.
    fn key(&self) -> Result<KeyPair, rcgen::Error> {
        let stored = self.0.keys.first();
        stored.map_or_else(new_key, |key| KeyPair::try_from(&key[..]))
    }

    /// Checks that this machine can listen on `address` as a cluster member.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if the address is not `HOST:PORT`, `Unavailable` if it cannot be bound.
    pub async fn check_address(address: &str) -> Result<()> {
        crate::peers::listen(address).await.map(drop)
    }

    /// # Errors
    ///
    /// `Corrupt` if the bytes were not produced by [`to_bytes`](Self::to_bytes).
    pub fn from_bytes(bytes: &[u8]) -> Result<Self> {
        wire::decode("the credentials", bytes).map(Self)
    }

    /// Serialises the credentials. Store the result where only the node's user can read it.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        self.0.encode_to_vec()
    }

    /// Returns the member's id in its display form, 16 hexadecimal digits.
    #[must_use]
    pub fn id(&self) -> String {
        shown(self.0.id)
    }

    /// Issues a new certificate for this member. The certificate does not expire.
    fn certificate(
        &self,
    ) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), rcgen::Error> {
        let issuer = Issuer::new(authority(), KeyPair::try_from(&self.0.authority_key[..])?);
        let (params, key) = (
            CertificateParams::new([name_of(Some(self.0.id)), name_of(None)])?,
            self.key()?,
        );
        let certificate = params.signed_by(&key, &issuer)?.der().clone();
        Ok((
            vec![certificate],
            PrivatePkcs8KeyDer::from(key.serialize_der()).into(),
        ))
    }

    /// Returns the TLS server configuration. A client without a certificate may connect, but can
    /// only request to join.
    pub(crate) fn server(&self) -> Result<ServerConfig> {
        let (chain, key) = self.certificate().map_err(unusable)?;
        let members = WebPkiClientVerifier::builder_with_provider(
            roots(&self.0.authority).map_err(unusable)?.into(),
            provider(),
        );
        let verifier = members.allow_unauthenticated().build().map_err(unusable)?;
        let builder = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13]);
        let config = builder.and_then(|builder| {
            builder
                .with_client_cert_verifier(verifier)
                .with_single_cert(chain, key)
        });
        let mut config = config.map_err(unusable)?;
        config.alpn_protocols = [MEMBERS, PEERS, TUNNEL].map(<[u8]>::to_vec).into();
        Ok(config)
    }

    pub(crate) fn client(&self) -> Result<ClientConfig> {
        let (chain, key) = self.certificate().map_err(unusable)?;
        trusting(&self.0.authority)
            .and_then(|builder| builder.with_client_auth_cert(chain, key))
            .map_err(unusable)
    }

    pub(crate) fn sign(&self, message: &[u8]) -> Result<Bytes> {
        let signature = self.key().and_then(|key| key.sign(message));
        signature.map(Bytes::from).map_err(unusable)
    }

    fn seal(&self, nonce: &[u8], expires_ns: i64) -> blake3::Hash {
        let key = blake3::derive_key("nexus cluster invitation, version 1", &self.0.authority_key);
        blake3::keyed_hash(&key, &[&expires_ns.to_be_bytes(), nonce].concat())
    }

    /// Creates an invitation token. The cluster stores nothing about it until it is used.
    pub(crate) fn invite(
        &self,
        addresses: Vec<String>,
        trust: &Trust,
        expires: Timestamp,
        nonce: Bytes,
    ) -> Result<String> {
        let seal = Bytes::copy_from_slice(self.seal(&nonce, expires.0).as_bytes());
        let signature = self.sign(&seal)?;
        let ticket = Some(Ticket {
            nonce,
            expires_ns: expires.0,
            seal,
        });
        let invitation = Invitation {
            authority: self.0.authority.clone(),
            addresses,
            ticket,
            keys: trust.keys().into_iter().flatten().collect(),
            signature,
        };
        Ok(format!(
            "{TOKEN_MARK}{}",
            URL_SAFE_NO_PAD.encode(invitation.encode_to_vec())
        ))
    }

    /// Checks the invitation of a node that wants to join, and returns its nonce.
    pub(crate) fn check(
        &self,
        request: &JoinRequest,
        trust: &Trust,
        now: Timestamp,
    ) -> Result<Bytes> {
        let (ticket, keys) = (request.ticket.clone().unwrap_or_default(), trust.keys());
        if keys.is_some() && request.key.is_empty() {
            return Err(older_version());
        }
        // BLAKE3 hashes are compared in constant time.
        if self.seal(&ticket.nonce, ticket.expires_ns) != ticket.seal[..]
            || keys.is_some_and(|keys| !is_signed(&keys, &ticket.seal, &request.signature))
        {
            return Err(Error::denied(
                "the invitation was not issued by this cluster, or its issuer has been removed; \
                 run `nexus-node cluster invite` on a member to get one",
            ));
        }
        if ticket.expires_ns <= now.0 {
            return Err(Error::denied(
                "the invitation has expired; run `nexus-node cluster invite` on a member \
                 to get a new one",
            ));
        }
        Ok(ticket.nonce)
    }
}

/// Parses an invitation token. The returned TLS configuration trusts only the cluster that issued
/// it, so the ticket is never sent to another server.
pub(crate) fn read_token(token: &str) -> Result<(Invitation, ClientConfig)> {
    let read = || {
        // Email clients and terminals may have wrapped the token.
        let token: String = token.split_whitespace().collect();
        let bytes = URL_SAFE_NO_PAD
            .decode(token.strip_prefix(TOKEN_MARK)?)
            .ok()?;
        let invitation = Invitation::decode(&bytes[..])
            .ok()
            .filter(|read| read.ticket.is_some())?;
        let config = trusting(&invitation.authority).ok()?.with_no_client_auth();
        Some((invitation, config))
    };
    read().ok_or_else(|| {
        Error::invalid(
            "the invitation is invalid or incomplete; `nexus-node cluster invite` prints one, \
         which begins with nx1-",
        )
    })
}
