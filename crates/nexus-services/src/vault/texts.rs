//! Encrypts short secrets with the master key, so that other services can store them in their own
//! rows.

use nexus_api::HealthProblem;
use nexus_kernel::{Error, Result};
use serde::{Deserialize, Serialize};

use super::{Vault, fingerprint, lacking_master_key, unseal};
use crate::register::{Register, Registered};

/// A secret that is encrypted with a master key.
#[derive(Clone, Serialize, Deserialize)]
pub struct SealedText {
    /// The fingerprint of the master key.
    master: String,
    /// A nonce and a ciphertext, in hexadecimal.
    sealed: String,
}

/// A secret as it is stored in a row. An encrypted secret can be decrypted only with the `purpose`
/// that it was stored with.
#[derive(Clone, Serialize, Deserialize)]
#[serde(untagged)]
pub enum StoredSecret {
    /// The node had no master key.
    Plain(String),
    /// The secret is encrypted.
    Sealed(SealedText),
}

impl StoredSecret {
    /// Encrypts a secret if the node has a master key.
    #[must_use]
    pub fn new(vault: &Vault, purpose: &str, text: &str) -> Self {
        let sealed = vault.seal_text(purpose, text);
        sealed.map_or_else(|| Self::Plain(text.to_owned()), Self::Sealed)
    }

    /// Returns the secret, or `Unavailable` if its master key is missing.
    pub fn open(&self, vault: &Vault, purpose: &str) -> Result<String> {
        match self {
            Self::Plain(text) => Ok(text.clone()),
            Self::Sealed(sealed) => vault.open_text(purpose, sealed),
        }
    }

    /// Encrypts the secret with the current (first) master key, unless it already uses that key or
    /// cannot be decrypted. Returns whether the secret changed.
    pub fn reseal(&mut self, vault: &Vault, purpose: &str) -> bool {
        if matches!(self, Self::Sealed(sealed) if vault.is_current(sealed)) {
            return false;
        }
        let text = self.open(vault, purpose);
        text.map(|text| *self = Self::new(vault, purpose, &text))
            .is_ok()
    }
}

impl Vault {
    /// Derives a key for one purpose from each master key, beginning with the current one.
    pub(crate) fn derived_keys(&self, purpose: &'static str) -> impl Iterator<Item = [u8; 32]> {
        self.masters.derived_keys(purpose)
    }

    /// Reports the entries whose `secret` needs a master key that the node lacks.
    #[must_use]
    pub fn problems_of<T: Registered>(
        &self,
        register: &Register<T>,
        secret: fn(&T) -> Option<&StoredSecret>,
    ) -> Vec<HealthProblem> {
        let (all, known) = (register.all(), self.fingerprints());
        let broken = all.iter().filter(|(_, entry)| matches!(secret(entry), Some(StoredSecret::Sealed(text)) if !known.contains(&text.master)));
        let names = Vec::from_iter(broken.map(|it| it.0.as_str()));
        lacking_master_key(&format!("{}s", T::NOUN), &names, "replace them")
    }

    /// Returns whether the node has a master key.
    #[must_use]
    pub fn can_seal(&self) -> bool {
        !self.masters.all().is_empty()
    }

    /// Encrypts a text so that it can be decrypted only for the same `purpose`. Returns `None` if
    /// there is no master key.
    #[must_use]
    pub fn seal_text(&self, purpose: &str, text: &str) -> Option<SealedText> {
        let master = self.masters.all().first()?;
        Some(SealedText {
            master: fingerprint(master),
            sealed: self.seal(master, purpose, text.as_bytes()),
        })
    }

    /// Returns whether the text was encrypted with the first master key rather than an older one.
    #[must_use]
    pub fn is_current(&self, text: &SealedText) -> bool {
        let first = self.masters.all().first();
        first.is_some_and(|first| fingerprint(first) == text.master)
    }

    /// Decrypts a text. Returns `Unavailable` if its master key is missing.
    pub fn open_text(&self, purpose: &str, text: &SealedText) -> Result<String> {
        let mut masters = self.masters.all().iter();
        let master = masters.find(|key| fingerprint(key) == text.master);
        let master = master.ok_or_else(|| {
            Error::unavailable(
                "the node lacks the master key that this secret is encrypted with; add it to \
                 `master_key`, or replace the secret",
            )
            .with("sealed_by", &text.master)
        })?;
        // The purpose may itself be confidential, so the error does not name it.
        unseal(master, purpose, &text.sealed)
            .map_err(|_| Error::corrupt("a stored secret is damaged; replace it"))
    }
}
