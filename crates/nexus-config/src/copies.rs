//! Keeps a node that was restored as a copy away from the stores of the original, even if it is given
//! the original's settings.

use nexus_kernel::{Error, Result};
use nexus_platform::data_folder::restoring::stores_of_copy;
use nexus_store_api::store_uri::location_of;

use crate::stores::{bucket_of, is_database, record_store};
use crate::{Config, StoreUri};

/// Returns the database and the bucket of a copy, which its restore must find empty. Any other store
/// outside the data folder is refused, because it does not show whose it is.
pub fn outside_stores(config: &Config) -> Result<String> {
    let database = Some(&config.stores.metastore).filter(|it| is_database(it));
    let bucket = bucket_of(config);
    let is_outside = |uri: &StoreUri| !uri.rest().is_empty() || uri.scheme().starts_with("redis");
    let settings = [
        (
            "`metastore`",
            database.is_none() && is_outside(&config.stores.metastore),
        ),
        (
            "`object_store`",
            bucket.is_none() && is_outside(&config.stores.objects),
        ),
        ("`record_store`", is_outside(&record_store(config))),
        ("`cache_store`", is_outside(&config.cache_store)),
        (
            "a folder in `object_cache`",
            config.object_cache.folder.is_some(),
        ),
        ("`object_store_from`", config.objects_from.is_some()),
        ("`object_adopt`", config.object_cache.adopts),
    ];
    let shared = Vec::from_iter(settings.iter().filter(|it| it.1).map(|it| it.0));
    if !shared.is_empty() {
        return Err(Error::invalid(format!(
            "with these settings, a copy could change the stores of the original node; give the copy \
             settings of its own, without {}",
            shared.join(", ")
        )));
    }
    Ok(Vec::from_iter(database.into_iter().chain(bucket).map(location_of)).join(" "))
}

/// Refuses the data folder of a copy with other stores than those that it was restored into.
pub fn check(config: &Config) -> Result<()> {
    match stores_of_copy(&config.data)? {
        Some(own) if own != outside_stores(config)? => Err(Error::invalid(
            "this data folder was restored with --copy into other stores, and these may be the original \
             node's; set `metastore` and `object_store` as you did for the restore",
        )
        .with("folder", config.data.display())),
        _ => Ok(()),
    }
}
