//! Short secrets that other services store in their own rows, sealed with the master key.

use nexus_kernel::{Error, Result};
use serde::{Deserialize, Serialize};

use super::{Vault, fingerprint, unseal};

/// A secret that only a master key opens.
#[derive(Clone, Serialize, Deserialize)]
pub struct SealedText {
    /// The fingerprint of that key.
    master: String,
    /// A nonce and a ciphertext, in hexadecimal.
    sealed: String,
}

impl Vault {
    /// Whether the node has a master key.
    #[must_use]
    pub fn can_seal(&self) -> bool {
        !self.masters.0.is_empty()
    }

    /// Seals a text so that it opens only for the same `purpose`. None without a master key.
    #[must_use]
    pub fn seal_text(&self, purpose: &str, text: &str) -> Option<SealedText> {
        let master = self.masters.0.first()?;
        Some(SealedText {
            master: fingerprint(master),
            sealed: self.seal(master, purpose, text.as_bytes()),
        })
    }

    /// Whether the first master key sealed it, and not an older one.
    #[must_use]
    pub fn is_current(&self, text: &SealedText) -> bool {
        let first = self.masters.0.first();
        first.is_some_and(|first| fingerprint(first) == text.master)
    }

    /// Opens one. `Unavailable` without its master key.
    pub fn open_text(&self, purpose: &str, text: &SealedText) -> Result<String> {
        let mut masters = self.masters.0.iter();
        let master = masters.find(|key| fingerprint(key) == text.master);
        let master = master.ok_or_else(|| {
            Error::unavailable("the node lacks the key that this secret is encrypted with; add it to `master_key`, or replace the secret")
                .with("sealed_by", &text.master)
        })?;
        // The purpose may itself be confidential, so the error does not name it.
        unseal(master, purpose, &text.sealed)
            .map_err(|_| Error::corrupt("a stored secret is damaged; replace it"))
    }
}
