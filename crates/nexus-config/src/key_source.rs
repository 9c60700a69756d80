//! The settings that name the source of a secret.

pub use nexus_encryption::KeySource;
use nexus_kernel::{Error, Result};

use super::RawConfig;
use super::settings::Setting;

impl RawConfig {
    /// Parses a setting as the source of a secret. The error omits the value, which may be the
    /// secret itself.
    pub(super) fn key_source(&self, setting: &Setting) -> Result<Option<KeySource>> {
        let (text, by) = self.text(setting);
        match KeySource::parse(text) {
            None if !text.is_empty() => Err(Error::invalid(
                "expected the source of the secret, not the secret itself: file:PATH, \
                 env:VARIABLE or command:LINE",
            )
            .with("setting", setting.name)
            .with("from", by)),
            source => Ok(source),
        }
    }
}
