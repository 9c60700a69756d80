//! What a volume has in common with those that act for others.

use std::sync::Arc;
use std::time::Duration;

use nexus_client::Client;
use nexus_kernel::{Durability, Result};
use nexus_service_api::Clock;
use nexus_types::Record;

use crate::filling::Filling;
use crate::locks::Locks;
use crate::open_files::OpenFiles;
use crate::patience::patiently;

/// What all who use a volume share.
#[derive(nexus_macros::SendSync)]
pub(crate) struct Shared {
    pub(crate) patience: Duration,
    pub(crate) durability: Durability,
    pub(crate) open: Arc<OpenFiles>,
    pub(crate) filling: Filling,
    /// None where the kernel keeps them.
    pub(crate) locks: Option<Arc<Locks>>,
    pub(crate) clock: Arc<dyn Clock>,
    /// The connection without anybody's name.
    pub(crate) client: Client,
    pub(crate) request_id: String,
    /// As the operation log has it.
    pub(crate) actor: String,
}

impl Shared {
    pub(crate) fn is_own(&self, record: &Record) -> bool {
        record.request_id.as_ref() == Some(&self.request_id) && record.actor == self.actor
    }

    /// Makes everything durable that was done before.
    pub(crate) async fn sync(&self) -> Result<()> {
        patiently(self.patience, |_| self.client.sync())
            .await
            .map(drop)
    }
}
