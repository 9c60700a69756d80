//! What the layer that serves [proposals](nexus_api::proposal_paths) needs to know of a zone.

use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::Context;

use crate::forks::part_of;
use crate::session::Session;
use crate::types::Ino;

#[compile_once]
impl Session {
    /// Returns the paths at which stores are attached, including hidden ones.
    #[doc(hidden)]
    pub async fn store_paths(&self) -> Result<Vec<String>> {
        if self.zone.external().is_none() {
            return Ok(Vec::new());
        }
        let system = Self::new(&self.zone, Context::system());
        let stores = system.mounted_stores().await?;
        Ok(stores.into_iter().map(|store| store.path).collect())
    }

    /// Stops counting the earlier changes of a proposal against the quotas of their directories.
    #[doc(hidden)]
    pub fn forget_proposed_load(&self, top: Ino) {
        self.zone.forget_proposed_load(part_of(top.0));
    }
}
