//! The zone under test, together with its stores, which persist when the zone is closed and
//! reopened.

use std::sync::Arc;

use nexus_driver_memory::MemoryMetastore;
use nexus_fs::{Changed, Session, Stores, Zone, ZoneConfig};
use nexus_kernel::{Durability, Result};
use nexus_service_api::Context;

use crate::ops::Op;
use crate::zone::{ManualClock, change, open, purged, stores, tight_config};

pub struct Subject {
    pub stores: Stores,
    pub clock: Arc<ManualClock>,
    config: ZoneConfig,
    pub zone: Zone,
    pub session: Session,
}

pub fn memory_stores() -> Stores {
    stores(Arc::new(MemoryMetastore::new()))
}

impl Subject {
    pub async fn new(stores: Stores, cache_bytes: u64) -> Self {
        let clock = Arc::new(ManualClock::default());
        let config = ZoneConfig {
            metadata_cache_bytes: cache_bytes,
            ..tight_config(clock.clone())
        };
        let zone = open(&stores, &config).await.unwrap();
        let session = zone.session(Context::system());
        Self {
            stores,
            clock,
            config,
            zone,
            session,
        }
    }

    /// Applies an operation and waits for any background work that it starts.
    pub async fn apply(&mut self, op: &Op) -> Result<Option<Changed>> {
        let changed = match op {
            Op::Reopen { inline_bytes_max } => {
                self.config.inline_bytes_max = *inline_bytes_max;
                self.reopen().await;
                None
            }
            Op::Gc => {
                self.session.gc(false).await?;
                None
            }
            op => Some(change(&self.session, op, Durability::Sync).await?),
        };
        purged(&self.stores).await;
        Ok(changed)
    }

    pub async fn reopen(&mut self) {
        self.zone.close().await.unwrap();
        let metered = self.zone.meter().unwrap().used();
        self.zone = open(&self.stores, &self.config).await.unwrap();
        assert_eq!(self.zone.meter().unwrap().used(), metered, "counted anew");
        self.session = self.zone.session(Context::system());
    }
}
