//! `/__sys__`: what the node tells of itself, as files.
//!
//! They are a small zone in memory, to which the [`Namespace`] routes reads. So pages, ranges and
//! conditions work as everywhere, and nothing of it is in the real zone.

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

/// Files that the administrators of the root zone read under `/__sys__`, unless the zone has something of that name.
pub struct SystemFiles {
    stores: Stores,
    lines: Vec<(String, String)>,
    /// Made when it is first asked for.
    zone: OnceCell<Local>,
}

impl SystemFiles {
    /// Each has a path below `/__sys__`, like `settings/listen`, and one line. The stores are empty, and in memory.
    #[must_use]
    pub fn new(stores: Stores, lines: Vec<(String, String)>) -> Self {
        Self {
            stores,
            lines,
            zone: OnceCell::new(),
        }
    }

    /// The files of `zone` with these beside them, as `context` sees them. A mount reads them through this.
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
