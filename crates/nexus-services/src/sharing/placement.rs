//! What a subzone stores about the tree around it, to recognise memories and personal directories.

use std::sync::Arc;

use nexus_api::personal::Placement;
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::shares::{Shares, Surroundings};

const ROW: &str = "tree";

#[compile_once]
impl Shares {
    /// Returns the tree around this zone, if it is a subzone.
    #[doc(hidden)]
    #[must_use]
    pub fn surroundings(&self) -> Option<Arc<Surroundings>> {
        self.surroundings.get(ROW)
    }

    /// Returns where this zone is in its tree.
    #[doc(hidden)]
    #[must_use]
    pub fn placement(&self) -> Placement {
        self.surroundings()
            .map(|it| it.placement.clone())
            .unwrap_or_default()
    }

    /// Stores the tree around this zone. It checks no permissions.
    #[doc(hidden)]
    pub async fn set_surroundings(&self, new: Option<Surroundings>) -> Result<()> {
        let system = Context::system();
        if self.surroundings().as_deref() == new.as_ref() {
            return Ok(());
        }
        match new {
            Some(new) => self
                .surroundings
                .put(&system, ROW, || Ok(new))
                .await
                .map(drop),
            None => self.surroundings.remove(&system, ROW).await,
        }
    }
}
