//! S3 credentials. Each is stored as a delegated key, and authenticates as its parent key.
//!
//! An S3 signature is an HMAC, so the node needs the client's secret, but it stores only hashes. The
//! access key id therefore carries the key's random bits, masked with a pad that is derived from the
//! stored hash and from the master key, if there is one. The S3 secret is derived from those bits.
//! Neither the stored data nor the access key id alone reveals it.

use std::sync::Arc;

use hex::FromHex;
use nexus_api::{
    AddS3Host, CreateS3Credential, HealthProblem, ROOT_ZONE, S3_CREDENTIAL_NAME, S3Credential,
    S3Hosts,
};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, CreatedKey, KeyInfo, NewKey, Principal};

use super::delegation::{ended, issued_by_holder};
use super::record::Record;
use super::secret::{Secret, is_key_id, with_zone};
use super::store::{KeyStore, Stored};
use super::{BEARER, People};
use crate::task::run_to_completion;
use crate::vault::{Vault, lacking_master_key};

const MARK: &str = "NX";
const ID_LENGTH: usize = 12;
/// Separates the session from the rest of a credential's name.
const FOR_SESSION: &str = " for session ";
const SESSION_BYTES_MAX: usize = 128;
/// The longest name in the DNS, with a port.
const HOST_BYTES_MAX: usize = 260;
/// The maximum number of hosts that a credential remembers.
const HOSTS_MAX: usize = 16;
/// The maximum number of valid credentials of one holder. The holder's delegated keys share a
/// separate limit of the same size.
const CREDENTIALS_MAX: usize = 200;

type Bits = [u8; 32];

/// What an access key id stands for. It proves nothing until a signature has been verified.
pub struct S3Holder {
    /// The principal of the credential's parent key.
    pub principal: Principal,
    /// The secret access key.
    pub secret: String,
    /// The session under which changes are logged.
    pub session: String,
}

/// Returns the zone that an access key id names, or `None` if the text is no such id.
#[must_use]
pub fn zone_of_access_key(access_key: &str) -> Option<&str> {
    Some(parse(access_key)?.2)
}

#[compile_once]
impl People {
    /// Creates an S3 credential for the caller's own key.
    pub async fn create_s3_credential(
        &self,
        who: &Context,
        request: CreateS3Credential,
        vault: &Vault,
    ) -> Result<S3Credential> {
        let (store, who) = (Arc::clone(&self.keys.store), who.clone());
        let fingerprint = vault.fingerprints().into_iter().next().unwrap_or_default();
        let made =
            run_to_completion(async move { create(&store, &who, request, fingerprint).await })
                .await?;
        let secret = Secret::parse(&made.secret).expect("a new secret is well-formed");
        let bits = secret.random_bits().expect("a new secret is well-formed");
        let master = masters(vault).next().unwrap_or_default();
        let masked = hex::encode(mask(bits, &master, &secret.hash()));
        Ok(S3Credential {
            access_key_id: with_zone(
                format!("{MARK}{}{masked}", made.info.key_id),
                &made.info.zone,
            ),
            secret_access_key: secret_of(&bits),
            session: session_of(&made.info),
            expires: made.info.expires,
            key_id: made.info.key_id,
        })
    }

    /// Reports the valid S3 credentials whose master key the node lacks.
    #[must_use]
    pub fn s3_problems(&self, vault: &Vault) -> Vec<HealthProblem> {
        let (store, known) = (&self.keys.store, vault.fingerprints());
        let (table, outcomes) = (store.table.load(), store.s3_outcomes.lock().clone());
        let broken = table.iter().filter(|(id, key)| {
            let lacks_master = match &key.record.master {
                Some(master) => !master.is_empty() && !known.contains(master),
                None => outcomes.get(*id) == Some(&false),
            };
            lacks_master && store.bearer(&table, key).is_some()
        });
        let ids = Vec::from_iter(broken.map(|(id, _)| id.as_str()));
        lacking_master_key("S3 credentials", &ids, "revoke them, and create new ones")
    }

    /// Returns the hosts of the credential with this access key id.
    #[must_use]
    pub fn s3_hosts(&self, access_key: &str) -> Option<S3Hosts> {
        let table = self.keys.store.table.load();
        let record = &table.get(parse(access_key)?.0)?.record;
        let hosts = record.s3_host.iter().chain(&record.s3_seen_at);
        Some(S3Hosts {
            key_id: record.info.key_id.clone(),
            hosts: hosts.cloned().collect(),
            is_fixed: record.s3_host.is_some(),
        })
    }

    /// Adds a host to a credential of the caller's own key. Returns `InvalidArgument` if the
    /// credential can never take that host.
    pub async fn add_s3_host(&self, who: &Context, request: AddS3Host) -> Result<()> {
        let (store, who) = (Arc::clone(&self.keys.store), Arc::clone(&who.principal));
        run_to_completion(async move { add_host(&store, &who, request).await }).await
    }

    /// Looks up an access key id. Returns `Unauthenticated` unless its credential is valid.
    pub fn s3_holder(&self, access_key: &str, vault: &Vault) -> Result<S3Holder> {
        let refusal = || {
            Error::unauthenticated(
                "the access key id is invalid, expired or revoked; create a new one with `nexus s3 \
                 credentials`",
            )
        };
        let (key_id, masked, zone) = parse(access_key).ok_or_else(refusal)?;
        let table = self.keys.store.table.load();
        let key = table
            .get(key_id)
            .filter(|key| key.record.is_for_s3() && key.record.info.zone == zone);
        let key = key.ok_or_else(refusal)?;
        let (info, hash) = (&key.record.info, &key.record.hash);
        let bits = masters(vault)
            .map(|master| mask(masked, &master, hash))
            .find(|bits| Secret::from_parts(key_id, bits).hash() == *hash);
        if key.record.master.is_none() {
            let mut outcomes = self.keys.store.s3_outcomes.lock();
            *outcomes.entry(key_id.to_owned()).or_default() |= bits.is_some();
        }
        let bits = bits.ok_or_else(|| {
            Error::unauthenticated(
                "the access key id is mistyped, or was created with a master key that this node \
                     lacks; check the setting `master_key`, or run `nexus s3 credentials`",
            )
            .with("key", key_id)
        })?;
        let principal = self.keys.store.bearer(&table, key).ok_or_else(|| {
            let holder = info.id.rsplit_once('~').map_or(&*info.id, |it| it.0);
            refusal().because(
                Error::unauthenticated(
                    "the S3 credential, its key or the key's holder is no longer valid",
                )
                .with(BEARER, format_args!("{}:{holder}", info.kind.as_str()))
                .with("key", key_id),
            )
        })?;
        Ok(S3Holder {
            principal,
            secret: secret_of(&bits),
            session: session_of(info),
        })
    }
}

async fn create(
    store: &KeyStore,
    context: &Context,
    request: CreateS3Credential,
    master: String,
) -> Result<CreatedKey> {
    let name = name_for(request.session.as_deref())?;
    request.host.as_deref().map_or(Ok(()), check_host)?;
    let (changing, who) = (store.changing(context).await?, &context.principal);
    check_parent(store, who)?;
    let new = NewKey {
        name,
        kind: who.kind,
        id: who.id.clone(),
        zone: who.zone.clone(),
        rights: who.rights,
        prefix: who.prefix.clone(),
        expires: who.expires.into_iter().chain(request.expires).min(),
    };
    let first = request
        .reached_at
        .filter(|it| request.host.is_none() && check_host(it).is_ok());
    let adjust = |record: &mut Record| {
        record.set_parent(who.key_id.clone());
        record.master = Some(master);
        record.s3_host = request.host;
        record.s3_seen_at.extend(first);
    };
    store.make_with(&changing, new, adjust).await
}

async fn add_host(store: &KeyStore, who: &Principal, request: AddS3Host) -> Result<()> {
    check_host(&request.host)?;
    // The node makes this change, so it is not part of anybody's work.
    let system = Context::system();
    let changing = store.changing(&system).await?;
    let is_own = |key: &Arc<Stored>| {
        let record = &key.record;
        record.is_for_s3() && record.s3_host.is_none() && record.info.delegated_by == who.key_id
    };
    let stored = store.find(&request.key_id).ok().filter(is_own).ok_or_else(|| {
        Error::invalid(
            "your key has no such S3 credential without a host; create one with `nexus s3 credentials`",
        )
    })?;
    let mut record = stored.record.clone();
    if record.s3_seen_at.contains(&request.host) {
        return Ok(());
    }
    if record.s3_seen_at.len() >= HOSTS_MAX {
        return Err(Error::invalid(
            "the S3 credential has been used under too many host names; create another with `nexus \
             --url ENDPOINT s3 credentials`, using the endpoint of this client",
        )
        .with("most", HOSTS_MAX));
    }
    record.s3_seen_at.push(request.host);
    store.change(&changing, &stored, record).await.map(drop)
}

/// Checks that the caller has a key in this zone, and room for another credential.
fn check_parent(store: &KeyStore, who: &Principal) -> Result<()> {
    let (table, now) = (store.table.load_full(), store.parts.clock.now());
    let own = who.key_id.as_ref().and_then(|id| table.get(id));
    let own = own.filter(|key| key.record.info.id == who.id).ok_or_else(|| {
        Error::denied(
            "an S3 credential must belong to a key of this zone; create such a key with `nexus keys \
             create`, and use it",
        )
    })?;
    let is_valid = |key: &Stored| key.record.is_for_s3() && ended(&table, key, now).is_none();
    if issued_by_holder(&table, own, is_valid).len() >= CREDENTIALS_MAX {
        return Err(Error::limit(
            "you have too many S3 credentials; see `nexus s3 list`, and revoke some with `nexus keys revoke`",
        )
        .with("most", CREDENTIALS_MAX));
    }
    Ok(())
}

fn check_host(host: &str) -> Result<()> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:[]".contains(&byte);
    if (1..=HOST_BYTES_MAX).contains(&host.len()) && host.bytes().all(is_plain) {
        return Ok(());
    }
    Err(Error::invalid(
        "the host is not valid; give a name such as nexus.example.org, without a scheme or a path",
    ))
}

fn name_for(session: Option<&str>) -> Result<String> {
    let Some(session) = session else {
        return Ok(S3_CREDENTIAL_NAME.to_owned());
    };
    let is_printable = session.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    if !is_printable || session.trim().is_empty() || session.len() > SESSION_BYTES_MAX {
        return Err(Error::invalid(
            "a session's name must have 1 to 128 printable ASCII characters",
        ));
    }
    Ok([S3_CREDENTIAL_NAME, FOR_SESSION, session].concat())
}

fn session_of(key: &KeyInfo) -> String {
    match key.name.split_once(FOR_SESSION) {
        Some((_, session)) => session.to_owned(),
        None => format!("s3:{}", key.key_id),
    }
}

/// Splits an access key id into the key's id, its masked bits and its zone.
fn parse(access_key: &str) -> Option<(&str, Bits, &str)> {
    let rest = access_key.strip_prefix(MARK)?;
    let (rest, zone) = rest.split_once('.').unwrap_or((rest, ROOT_ZONE));
    let (key_id, masked) = rest.split_at_checked(ID_LENGTH)?;
    is_key_id(key_id).then_some((key_id, Bits::from_hex(masked).ok()?, zone))
}

/// The last item serves the credentials that were created without a master key.
fn masters(vault: &Vault) -> impl Iterator<Item = Bits> {
    vault
        .derived_keys("nexus s3 access key id")
        .chain([Bits::default()])
}

/// Masks or unmasks the random bits of a key.
fn mask(bits: Bits, master: &Bits, stored: &blake3::Hash) -> Bits {
    let pad = blake3::keyed_hash(master, stored.as_bytes());
    std::array::from_fn(|index| bits[index] ^ pad.as_bytes()[index])
}

fn secret_of(bits: &Bits) -> String {
    hex::encode(&blake3::derive_key("nexus s3 secret access key", bits)[..20])
}
