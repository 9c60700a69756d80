//! Encryption of stored secrets, such as webhook signing keys. Secrets are encrypted with the
//! node's master key, or stored as plain text if the node has none.

use nexus_kernel::Result;
use nexus_service_api::Context;
use nexus_services::register::{Register, Registered};

use crate::context::ZoneContext;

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
