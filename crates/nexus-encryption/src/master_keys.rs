//! The master keys, which encrypt all data keys.

use std::str::FromStr;

use nexus_kernel::{Error, Result};

type Key = [u8; 32];

/// The master keys. All of them can decrypt, and the first one encrypts.
#[derive(Clone, Default)]
pub struct MasterKeys(Vec<Key>);

impl MasterKeys {
    /// Derives a key for one purpose from each master key, beginning with the current one. Each
    /// comes with the fingerprint of its master key.
    #[must_use]
    pub fn derive(&self, purpose: &'static str) -> Vec<(String, [u8; 32])> {
        let fingerprints = self.0.iter().map(fingerprint);
        fingerprints.zip(self.derived_keys(purpose)).collect()
    }

    /// Returns the keys themselves, beginning with the current one.
    #[doc(hidden)]
    #[must_use]
    pub fn all(&self) -> &[Key] {
        &self.0
    }

    /// Works like [`derive`](Self::derive), without the fingerprints.
    #[doc(hidden)]
    pub fn derived_keys(&self, purpose: &'static str) -> impl Iterator<Item = Key> {
        let derive = move |master: &Key| blake3::derive_key(purpose, master);
        self.0.iter().map(derive)
    }
}

impl FromStr for MasterKeys {
    type Err = Error;

    /// Parses random strings separated by whitespace, each of which is one master key.
    fn from_str(text: &str) -> Result<Self> {
        let words: Vec<_> = text
            .trim_start_matches('\u{feff}')
            .split_whitespace()
            .collect();
        if words.is_empty() || words.iter().any(|word| word.len() < 32) {
            return Err(Error::invalid(
                "a master key must be a line of at least 32 random characters; generate \
                 one with `openssl rand -hex 32`",
            ));
        }
        let key = |word: &str| blake3::derive_key("nexus master key", word.as_bytes());
        Ok(Self(words.into_iter().map(key).collect()))
    }
}

/// Returns a name for a master key that does not reveal it.
#[must_use]
pub fn fingerprint(key: &Key) -> String {
    hex::encode(&blake3::derive_key("nexus master key fingerprint", key)[..6])
}
