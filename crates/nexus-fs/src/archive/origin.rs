//! Gives an imported zone an identity of its own.

use async_trait::async_trait;
use nexus_kernel::{Durability, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use crate::history::log::ChangeKind;
use crate::steps::{CustomStep, Step};
use crate::tx::Tx;
use crate::types::Ino;
use crate::zone::Zone;

struct RenewOrigin;

#[async_trait]
impl CustomStep for RenewOrigin {
    async fn apply(&self, tx: &mut Tx<'_>) -> Result<Option<u64>> {
        let (root, now) = (Ino::ROOT.0, tx.now);
        tx.resolve("/", false).await?;
        tx.inode_mut(root).await?.created = now.0;
        tx.note(ChangeKind::AttributeChange, "/", root, root);
        Ok(Some(root))
    }
}

#[compile_once]
impl Zone {
    /// Resets the creation time of the root directory. Backup destinations and SQL tables recognise a
    /// zone by that time, so they no longer mistake this one for the original.
    #[doc(hidden)]
    pub async fn renew_origin(&self) -> Result<()> {
        let (files, step) = (
            self.session(Context::system()),
            Step::Custom(Box::new(RenewOrigin)),
        );
        files.caller.run(step, Durability::Sync).await.map(drop)
    }
}
