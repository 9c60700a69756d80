//! The read-only files under `/__sys__`, which describe the node.
//!
//! The files form a small in-memory zone, to which the [`Namespace`] routes reads. Paging, ranges
//! and conditional requests therefore work as for any other file, and nothing is stored in the real
//! zone.

use std::sync::Arc;

use nexus_api::ROOT_ZONE;
use nexus_dispatch::{
    Answering, AnyRequest, Caller, Dispatcher, Namespace, SYSTEM_DIRECTORY, ZoneClient,
};
use nexus_fs::{Stores, WriteOptions, Zone, ZoneConfig};
use nexus_kernel::Result;
use nexus_service_api::Context;
use nexus_services::authorizer::KeyAuthorizer;
use tokio::sync::OnceCell;

use crate::Local;

/// The files that administrators of the root zone can read under `/__sys__`, unless the zone has a
/// stored entry with that name.
pub struct SystemFiles {
    stores: Stores,
    lines: Vec<(String, String)>,
    /// The in-memory zone, created on first use.
    zone: OnceCell<Local>,
}

impl SystemFiles {
    /// Creates the system files. Each entry of `lines` is a path below `/__sys__`, such as
    /// `settings/listen`, and the file's single line. `stores` must be empty in-memory stores.
    #[must_use]
    pub fn new(stores: Stores, lines: Vec<(String, String)>) -> Self {
        Self {
            stores,
            lines,
            zone: OnceCell::new(),
        }
    }

    /// Returns a client that sees the files of `zone` and the system files, with the rights of
    /// `context`. A mount reads the system files through this client.
    #[doc(hidden)]
    #[must_use]
    pub fn beside(self: Arc<Self>, zone: Zone, context: Context) -> ZoneClient {
        let namespace = Namespace::new(Arc::new(Local::of_files(zone)), self);
        ZoneClient::new(Arc::new(namespace), context)
    }

    async fn make(&self) -> Result<Local> {
        let by_key = Arc::new(KeyAuthorizer::new(ROOT_ZONE));
        let zone = Zone::open(self.stores.clone(), by_key, ZoneConfig::default()).await?;
        let files = zone.session(Context::system());
        for (name, line) in &self.lines {
            let options = WriteOptions {
                parents: true,
                mode: Some(0o444),
                ..WriteOptions::default()
            };
            let (path, content) = (format!("{SYSTEM_DIRECTORY}/{name}"), format!("{line}\n"));
            files.write(&path, content.into(), options).await?;
        }
        Ok(Local::of_files(zone))
    }
}

impl Dispatcher for SystemFiles {
    fn dispatch<'a>(&'a self, caller: &'a Caller, request: AnyRequest) -> Answering<'a> {
        Box::pin(async move {
            let zone = self.zone.get_or_try_init(|| self.make()).await?;
            zone.dispatch(caller, request).await
        })
    }
}
