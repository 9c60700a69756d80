//! Encryption of stored secrets, such as webhook signing keys. Secrets are encrypted with the
//! node's master key, or stored as plain text if the node has none.

use nexus_kernel::Result;
use nexus_service_api::Context;
use nexus_services::register::{Register, Registered};
use nexus_services::vault::SealedText;
use serde::{Deserialize, Serialize};

use crate::context::ZoneContext;

/// A secret as it is stored in a row. An encrypted secret can be decrypted only with the `purpose`
/// that it was stored with.
#[derive(Clone, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum StoredSecret {
    Plain(String),
    Sealed(SealedText),
}

impl StoredSecret {
    pub(crate) fn new(context: &ZoneContext, purpose: &str, text: &str) -> Self {
        let sealed = context.vault.seal_text(purpose, text);
        sealed.map_or_else(|| Self::Plain(text.to_owned()), Self::Sealed)
    }

    pub(crate) fn open(&self, context: &ZoneContext, purpose: &str) -> Result<String> {
        match self {
            Self::Plain(text) => Ok(text.clone()),
            Self::Sealed(sealed) => context.vault.open_text(purpose, sealed),
        }
    }

    /// Encrypts the secret with the current (first) master key, unless it already uses that key or
    /// cannot be decrypted. Returns whether the secret changed.
    pub(crate) fn reseal(&mut self, context: &ZoneContext, purpose: &str) -> bool {
        if matches!(self, Self::Sealed(sealed) if context.vault.is_current(sealed)) {
            return false;
        }
        let text = self.open(context, purpose);
        text.map(|text| *self = Self::new(context, purpose, &text))
            .is_ok()
    }
}

/// Opens a register and, if there is a master key, encrypts the secrets in it. `reseal` encrypts
/// one entry and returns whether the entry changed.
pub(crate) async fn open_register<T: Registered + Clone>(
    context: &ZoneContext,
    reseal: fn(&mut T, &ZoneContext) -> bool,
) -> Result<Register<T>> {
    let register = Register::<T>::open(&*context.zone.settings()).await?;
    if !context.vault.can_seal() {
        return Ok(register);
    }
    let mut has_changed = false;
    for (name, entry) in register.all().iter() {
        let mut entry = T::clone(entry);
        if reseal(&mut entry, context) {
            register.put(&Context::system(), name, || Ok(entry)).await?;
            has_changed = true;
        }
    }
    // Earlier versions of the rows still contain the secrets in their previous form.
    let system = context.system();
    if let Err(error) = system.erase_service_history(T::SERVICE, has_changed).await {
        tracing::warn!(%error, "unencrypted secrets may remain in the metastore file; rotate them");
    }
    Ok(register)
}
