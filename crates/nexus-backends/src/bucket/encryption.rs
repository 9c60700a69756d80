//! Connects to the buckets that hold contents and backups, and encrypts those whose URL says so.

use std::sync::Arc;
use std::time::Duration;

use nexus_config::registry::ObjectDriver;
use nexus_config::stores::bucket_of;
use nexus_config::{Config, StoreUri};
use nexus_encryption::{EncryptedStore, EncryptionConfig, check_not_encrypted};
use nexus_kernel::{Error, Kind, ObjectStore, Result};
use nexus_macros::compile_once;
use nexus_store_api::guards::read_only_objects;

/// How long the start of a node waits for the bucket's data key.
const CHECK_WITHIN: Duration = Duration::from_secs(10);

/// Opens the bucket at `uri` without its local cache, or returns `None` if `uri` is not a bucket.
/// Write access is tested only if `writable` is set. A read-only node never stores a data key.
#[compile_once]
pub async fn connect(
    config: &Config,
    uri: &StoreUri,
    writable: bool,
) -> Result<Option<Arc<dyn ObjectStore>>> {
    let (prefix, folder) = match uri.is_encrypted() {
        true => uri.split_zone_folder(),
        false => (uri.clone(), ""),
    };
    let plain = config.check_encryption(&prefix)?;
    let Ok(ObjectDriver::Bucket(driver)) = config.drivers.0.objects.get(&plain) else {
        return Ok(None);
    };
    let bucket = driver(plain, writable).await?;
    let located = |error: Error| error.with("store", &prefix);
    if !uri.is_encrypted() {
        check_not_encrypted(&*bucket).await.map_err(located)?;
        return Ok(Some(bucket));
    }
    let may_write = writable && !config.read_only;
    let keys = EncryptionConfig::new(&config.master_keys()?, may_write);
    let store = EncryptedStore::open(bucket, folder, keys).await;
    let store: Arc<dyn ObjectStore> = Arc::new(store.map_err(located)?);
    Ok(Some(match may_write {
        true => store,
        false => read_only_objects(store),
    }))
}

/// Refuses a node that could not decrypt its bucket. A cluster member otherwise connects only on
/// first use, and must still start during an outage of the bucket.
#[compile_once]
pub(crate) async fn check_data_key(config: &Config) -> Result<()> {
    // The location that each zone records already refuses a plain URL, except with `object_adopt`.
    let matters = |uri: &&StoreUri| uri.is_encrypted() || config.object_cache.adopts;
    let Some(uri) = bucket_of(config).filter(matters) else {
        return Ok(());
    };
    config.read_master_keys()?;
    match tokio::time::timeout(CHECK_WITHIN, connect(config, uri, false)).await {
        Ok(Err(error)) if matches!(error.kind(), Kind::Conflict | Kind::Unsupported) => Err(error),
        _ => Ok(()),
    }
}
