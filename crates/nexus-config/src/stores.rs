//! Says which stores a configuration names for each zone, and checks that they fit together.

use nexus_host::CACHE_SHARE;
use nexus_kernel::{Error, Result};
use nexus_platform::data_folder::DataFolder;
use nexus_store_api::store_uri::{location_of, prefix_of};

use crate::registry::ObjectDriver;
use crate::{Config, StoreUri};

/// The schemes of a PostgreSQL database.
pub const POSTGRES: &[&str] = &["postgresql", "postgres"];

/// Returns whether any configured store needs a data folder.
pub fn needs_data_folder(config: &Config) -> bool {
    let stores = [&config.stores.metastore, &config.stores.objects];
    stores.iter().any(|uri| uri.scheme() != "memory") || record_store(config).scheme() == "sqlite"
}

/// Returns the URI of the store for the SQL tables. By default, an in-memory zone has none, so that
/// it writes nothing to disk.
pub fn record_store(config: &Config) -> StoreUri {
    let embeds = config.drivers.0.records.check(&bare("sqlite")).is_ok()
        && config.stores.metastore.scheme() != "memory";
    let usual = || bare(if embeds { "sqlite" } else { "none" });
    config.record_store.clone().unwrap_or_else(usual)
}

/// Checks that this build has the drivers that a configuration names, and that bucket URIs are well
/// formed.
///
/// # Errors
///
/// Returns `Unsupported`, naming the required feature, if a driver is missing. Returns
/// `InvalidArgument` for a malformed URI.
pub fn check(config: &Config) -> Result<()> {
    config.check_member(is_database(&config.stores.metastore))?;
    let (stores, drivers) = (&config.stores, &config.drivers.0);
    if stores.metastore.scheme() == "raft" {
        return Err(Error::unsupported(
            "a cluster has no URL; set `metastore` to raft, without a colon, and run `nexus-node cluster init`",
        ));
    }
    drivers.metastores.check(&stores.metastore)?;
    check_database(config)?;
    check_read_only(config)?;
    drivers.records.check(&record_store(config))?;
    drivers.caches.check(&config.cache_store)?;
    for uri in [&stores.objects].into_iter().chain(&config.objects_from) {
        drivers.objects.check(uri)?;
        let uri = &config.check_encryption(uri)?;
        if let Some(bucket) = drivers
            .attached
            .iter()
            .find(|opener| opener.scheme == uri.scheme() && config.drivers.is_bucket(uri))
        {
            (bucket.check)(uri)?;
        }
    }
    let is_movable = |uri: &StoreUri| {
        ["local", "memory"].contains(&uri.scheme()) || config.drivers.is_bucket(uri)
    };
    match &config.objects_from {
        // The other zones would look for their contents with the new driver.
        Some(old) if !is_movable(old) || !is_movable(&stores.objects) => Err(Error::unsupported(
            "`object_store_from` moves contents only between `local:` and buckets; back the node up and restore it instead",
        )),
        _ => Ok(()),
    }
}

/// Rejects settings that conflict with `read_only`.
fn check_read_only(config: &Config) -> Result<()> {
    let other = match config {
        _ if !config.read_only => return Ok(()),
        _ if config.object_cache.adopts => "`object_adopt`",
        _ if config.objects_from.is_some() => "`object_store_from`",
        _ if is_database(&config.stores.metastore) => "zones in PostgreSQL",
        _ if DataFolder::is_of_member(&config.data) => "the data folder of a cluster member",
        _ => return Ok(()),
    };
    Err(Error::invalid(format!(
        "`read_only` cannot be used with {other}; remove one of them"
    )))
}

/// Returns the URI of the object store if it is a bucket.
pub fn bucket_of(config: &Config) -> Option<&StoreUri> {
    let store = &config.stores.objects;
    config.drivers.is_bucket(store).then_some(store)
}

/// Describes the settings that decide which stores a restore fills, in one line and without secrets.
pub fn filled_by_restore(config: &Config) -> String {
    let place = |uri: &StoreUri| match config.drivers.is_bucket(uri) {
        true => location_of(uri),
        false => uri.to_string(),
    };
    let mut settings = vec![
        format!("metastore={}", config.stores.metastore),
        format!("object_store={}", place(&config.stores.objects)),
    ];
    if let Some(old) = &config.objects_from {
        settings.push(format!("object_store_from={}", place(old)));
    }
    if config.requires_cluster && bucket_of(config).is_some() {
        settings.push("cluster.required=true".to_owned());
    }
    settings.join(" ").escape_debug().to_string()
}

/// Returns whether the contents are in `local:` or a bucket, which repair and sites open by themselves.
pub fn has_usual_objects(config: &Config) -> bool {
    config.stores.objects.scheme() == "local" || bucket_of(config).is_some()
}

/// Returns whether `uri` names a PostgreSQL database.
pub fn is_database(uri: &StoreUri) -> bool {
    POSTGRES.contains(&uri.scheme())
}

/// Requires the contents of zones in PostgreSQL to be there too, or in a bucket. A standby node
/// could not reach them anywhere else.
fn check_database(config: &Config) -> Result<()> {
    let (rows, objects) = (&config.stores.metastore, &config.stores.objects);
    let are_shared =
        is_database(objects) && objects.rest().is_empty() || bucket_of(config).is_some();
    if is_database(rows) && are_shared && config.objects_from.is_none() {
        return check_shared_bucket(config);
    }
    let mut all = [rows, objects].into_iter().chain(&config.objects_from);
    if !all.any(is_database) {
        return Ok(());
    }
    Err(Error::invalid(
        "a zone in PostgreSQL must store its contents there or in a bucket; set `metastore` \
         to the database URL, set `object_store` to \"postgresql:\" or a bucket URL, and do \
         not set `object_store_from`",
    ))
}

/// Checks the settings of a bucket that several nodes use.
pub fn check_shared_bucket(config: &Config) -> Result<()> {
    if bucket_of(config).is_none() || !config.object_cache.acknowledges {
        return Ok(());
    }
    Err(Error::unsupported(
        "a cluster or a database acknowledges a write only when the bucket has it, because \
         other nodes cannot read this node's journal; remove `object_durability`",
    ))
}

/// Derives the store settings of a zone other than the root zone.
pub fn config_of(root: &Config, id: &str, bucket: Option<&str>) -> Result<Config> {
    let mut config = root.clone();
    config.is_one_of_many = true;
    let stores = &mut config.stores;
    stores.metastore = bare(stores.metastore.scheme());
    stores.objects = match (bucket, root.drivers.0.objects.get(&stores.objects)) {
        (Some(bucket), _) => prefix_of(bucket, id)?,
        (None, Ok(ObjectDriver::Local(_))) => bare(stores.objects.scheme()),
        (None, _) => bare("local"),
    };
    // Other zones use the configured record store only through `Storage::records`.
    config
        .record_store
        .take_if(|store| store.scheme() != "none");
    (config.objects_from, config.object_cache.folder) = (None, None);
    // Request rates are counted in the root zone's cache store.
    config.cache_store = bare("none");
    config.object_cache.bytes_max /= CACHE_SHARE;
    config.memory.metastore_bytes /= CACHE_SHARE;
    Ok(config)
}

/// Returns the URL that has only a valid scheme, and so names a store in its usual place.
pub fn bare(scheme: &str) -> StoreUri {
    format!("{scheme}:").parse().expect("the scheme is valid")
}
