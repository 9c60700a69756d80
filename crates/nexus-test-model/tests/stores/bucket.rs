//! Test stores that keep file contents on an S3 server.

use std::sync::Arc;
use std::time::Duration;

use nexus_driver_s3::{S3Config, S3Store};
use nexus_driver_tiered::{Acknowledge, TieredConfig, TieredStore};
use nexus_fs::Stores;
use nexus_kernel::Result;
use nexus_service_api::{SystemClock, SystemEntropy};
use nexus_test_s3::{ACCESS_KEY, BUCKET, SECRET, Server};
use tokio::runtime::Runtime;

/// A bucket with a separate prefix for each zone.
pub(crate) struct Bucket {
    server: Server,
    pub config: TieredConfig,
    opened: Vec<Arc<TieredStore>>,
    /// The runtime for the server and the uploads.
    runtime: Runtime,
}

impl Bucket {
    /// Starts a bucket whose stores cache almost nothing locally, and constantly create and sweep
    /// packs.
    pub(crate) fn start(acknowledge: Acknowledge) -> Self {
        let mut config = TieredConfig::default();
        config.acknowledge = acknowledge;
        config.kept_bytes_max = 100;
        config.linger = Duration::from_millis(1);
        config.sweep_every = Duration::from_millis(50);
        let runtime = Runtime::new().unwrap();
        Self {
            server: runtime.block_on(Server::start()),
            config,
            opened: Vec::new(),
            runtime,
        }
    }

    pub(crate) async fn folder(&self, name: &str) -> Result<Arc<S3Store>> {
        let folder = S3Config::new(BUCKET)
            .prefix(name)
            .endpoint(format!("http://{}", self.server.address))
            .region("us-east-1")
            .keys(ACCESS_KEY, SECRET);
        Ok(Arc::new(
            S3Store::open(folder, Arc::new(SystemEntropy)).await?,
        ))
    }

    /// Those of a new zone.
    pub(crate) fn stores(&mut self, nearby: fn() -> Stores) -> Stores {
        let opened = self.runtime.block_on(async {
            let far = self.folder(&self.opened.len().to_string()).await?;
            let (near, config) = (nearby(), self.config.clone());
            let world = (Arc::new(SystemClock) as _, &SystemEntropy as _);
            TieredStore::open(near.objects, far, near.metastore, config, world).await
        });
        let objects = Arc::new(opened.unwrap());
        self.opened.push(Arc::clone(&objects));
        Stores {
            objects,
            ..nearby()
        }
    }

    /// How many contents were read from it.
    pub(crate) fn reads(&self) -> u64 {
        let stores = self.opened.iter();
        stores.map(|store| store.stats().far_reads).sum()
    }
}
