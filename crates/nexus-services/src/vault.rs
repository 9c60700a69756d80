//! The vault, which holds the credentials of external stores, encrypted at rest.
//!
//! Each credential is encrypted with its own data key, and the data key is encrypted with a master
//! key, which is never stored in the zone. Both layers use XChaCha20-Poly1305, whose nonces are
//! long enough to be chosen at random, and both authenticate the credential's name. Rotating the
//! master key therefore re-encrypts only 32 bytes for each credential.

use chacha20poly1305::XChaCha20Poly1305;
use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use nexus_api::{Component, Credential, HealthProblem, SetCredential};
use nexus_encryption::fingerprint;
use nexus_kernel::{Error, Result, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::{Context, Service};
use serde::{Deserialize, Serialize};

use crate::authorizer::administer;
use crate::identity::KeyParts;
use crate::register::{Register, Registered, check_label};

mod texts;

pub use nexus_encryption::MasterKeys;
pub use texts::{SealedText, StoredSecret};

type Key = [u8; 32];
const NONCE_BYTES: usize = 24;
/// The maximum number of credentials that one problem names.
const NAMED_MAX: usize = 10;

/// The encrypted credentials of a zone.
#[derive(nexus_macros::SendSync)]
pub struct Vault {
    sealed: Register<Sealed>,
    masters: MasterKeys,
    parts: KeyParts,
}

/// `key` and `secret` are each a nonce and a ciphertext, in hexadecimal.
#[derive(Clone, Serialize, Deserialize)]
struct Sealed {
    master: String,
    key: String,
    secret: String,
    changed: i64,
}

impl Registered for Sealed {
    const SERVICE: Service = Service {
        name: "credentials",
        secret: true,
    };
    const NOUN: &'static str = "credential";
}

/// The methods that take a caller return `PermissionDenied` if the caller may not administer the
/// zone.
#[compile_once]
impl Vault {
    /// Loads the credentials of a zone. Any that were encrypted with another of the master keys are
    /// re-encrypted with the first.
    pub async fn open(parts: KeyParts, masters: MasterKeys) -> Result<Self> {
        let sealed = Register::<Sealed>::open(&*parts.settings).await?;
        let vault = Self {
            sealed,
            masters,
            parts,
        };
        for (name, sealed) in vault.sealed.all().iter() {
            match (vault.key_of(name, sealed), vault.masters.all().first()) {
                (Ok(key), Some(first)) if fingerprint(first) != sealed.master => {
                    let anew = Sealed {
                        master: fingerprint(first),
                        key: vault.seal(first, name, &key),
                        ..Sealed::clone(sealed)
                    };
                    vault
                        .sealed
                        .put(&Context::system(), name, || Ok(anew))
                        .await?;
                }
                (Ok(_), _) => {}
                (Err(error), _) => {
                    tracing::warn!(%error, "cannot decrypt a credential, so the stores that use it cannot be \
                         opened");
                }
            }
        }
        Ok(vault)
    }

    /// Encrypts and stores a credential. Returns `Unsupported` if there is no master key.
    pub async fn set(&self, who: &Context, ask: SetCredential) -> Result<Credential> {
        administer(&*self.parts.authorizer, who).await?;
        check_label(Sealed::NOUN, &ask.name)?;
        let master = self.masters.all().first().ok_or_else(|| {
            Error::unsupported(
                "the node has no master key to encrypt credentials with; start it with the \
                 setting `master_key`",
            )
        })?;
        let secret = ask.secret.trim_start_matches('\u{feff}').trim();
        if secret.is_empty() {
            return Err(Error::invalid(
                "the credential is empty; give lines such as AWS_ACCESS_KEY_ID=...",
            ));
        }
        let mut key = Key::default();
        self.parts.entropy.fill(&mut key);
        let sealed = Sealed {
            master: fingerprint(master),
            key: self.seal(master, &ask.name, &key),
            secret: self.seal(&key, &ask.name, secret.as_bytes()),
            changed: self.parts.clock.now().0,
        };
        let sealed = self.sealed.put(who, &ask.name, || Ok(sealed)).await?;
        Ok(describe(&ask.name, &sealed))
    }

    /// Lists the credentials, without their secrets.
    pub async fn list(&self, who: &Context) -> Result<Vec<Credential>> {
        administer(&*self.parts.authorizer, who).await?;
        Ok(self
            .sealed
            .all()
            .iter()
            .map(|(name, sealed)| describe(name, sealed))
            .collect())
    }

    /// Removes a credential.
    pub async fn remove(&self, who: &Context, name: &str) -> Result<Credential> {
        administer(&*self.parts.authorizer, who).await?;
        let sealed = self.sealed.find(name)?;
        self.sealed.remove(who, name).await?;
        Ok(describe(name, &sealed))
    }

    /// Decrypts a credential for a storage driver. No protocol exposes this. Returns `Unavailable`
    /// if the credential's master key is missing.
    pub fn reveal(&self, name: &str) -> Result<String> {
        let sealed = self.sealed.find(name)?;
        unseal(&self.key_of(name, &sealed)?, name, &sealed.secret)
    }

    /// Reports the credentials whose master key the node lacks.
    #[must_use]
    pub fn problems(&self) -> Vec<HealthProblem> {
        let (all, known) = (self.sealed.all(), self.fingerprints());
        let broken = all.iter().filter(|it| !known.contains(&it.1.master));
        let names = Vec::from_iter(broken.map(|it| it.0.as_str()));
        lacking_master_key("credentials of attached stores", &names, "set them again")
    }

    /// Returns the fingerprints of the master keys, beginning with the current one.
    pub(crate) fn fingerprints(&self) -> Vec<String> {
        self.masters.all().iter().map(fingerprint).collect()
    }

    fn key_of(&self, name: &str, sealed: &Sealed) -> Result<Key> {
        let master = self
            .masters
            .all()
            .iter()
            .find(|key| fingerprint(key) == sealed.master);
        let master = master.ok_or_else(|| {
            Error::unavailable(
                "the node lacks the master key that this credential is encrypted with; add it \
                 to `master_key`, or set the credential again",
            )
            .with("credential", name)
            .with("sealed_by", &sealed.master)
        })?;
        unseal(master, name, &sealed.key)
    }

    fn seal(&self, key: &Key, name: &str, plain: &[u8]) -> String {
        let mut nonce = [0; NONCE_BYTES];
        self.parts.entropy.fill(&mut nonce);
        let payload = Payload {
            msg: plain,
            aad: name.as_bytes(),
        };
        let sealed = XChaCha20Poly1305::new(key.into()).encrypt(&nonce.into(), payload);
        hex::encode(nonce) + &hex::encode(sealed.expect("a request is shorter than 256 GiB"))
    }
}

/// Reports the secrets with these `names`, if there are any.
pub(crate) fn lacking_master_key(
    what: &str,
    names: &[&str],
    otherwise: &str,
) -> Vec<HealthProblem> {
    let named = match names.len() {
        0 => return Vec::new(),
        1..=NAMED_MAX => names.join(", "),
        count => format!(
            "{} and {} more",
            names[..NAMED_MAX].join(", "),
            count - NAMED_MAX
        ),
    };
    vec![HealthProblem::new(
        Component::Credentials,
        format!("These {what} do not work, because the node lacks their master key: {named}."),
        format!(
            "add the former key to `master_key`, after the current one, and restart the node; or {otherwise}"
        ),
    )]
}

fn unseal<T: TryFrom<Vec<u8>>>(key: &Key, name: &str, sealed: &str) -> Result<T> {
    let plain = hex::decode(sealed).ok().and_then(|bytes| {
        let (nonce, msg) = bytes.split_first_chunk::<NONCE_BYTES>()?;
        let payload = Payload {
            msg,
            aad: name.as_bytes(),
        };
        let plain = XChaCha20Poly1305::new(key.into()).decrypt(nonce.into(), payload);
        plain.ok()?.try_into().ok()
    });
    plain.ok_or_else(|| {
        Error::corrupt("a stored credential is damaged; set it again").with("credential", name)
    })
}

fn describe(name: &str, sealed: &Sealed) -> Credential {
    Credential {
        name: name.to_owned(),
        sealed_by: sealed.master.clone(),
        changed: Timestamp(sealed.changed),
    }
}
