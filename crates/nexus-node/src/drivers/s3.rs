//! Opens buckets on S3 and S3-compatible servers, as object stores or as attached stores.

use std::sync::Arc;

use nexus_config::StoreUri;
use nexus_driver_s3::{Encryption, S3Bucket, S3Config, S3Store};
use nexus_kernel::Result;
use nexus_service_api::SystemEntropy;
use nexus_store_api::ExternalStore;
use nexus_store_api::address::{Address, credential_value};

use crate::{Opener, Registry};

pub(super) fn register(drivers: &mut Registry) -> Result<()> {
    drivers.bucket("s3", open)?;
    drivers.attached_store(Opener {
        scheme: "s3",
        check: |uri| config(uri).map(drop),
        open: |uri, writable, access| Box::pin(open_bucket(uri, writable, access.secret)),
    })
}

/// Opens a bucket as an attached store, whose files keep their native layout.
async fn open_bucket(
    uri: StoreUri,
    writable: bool,
    lent: Option<String>,
) -> Result<Arc<dyn ExternalStore>> {
    let (mut config, entropy) = (config(&uri)?, Arc::new(SystemEntropy));
    if let Some(text) = lent {
        config = config.keys(
            credential_value(&text, "AWS_ACCESS_KEY_ID")?,
            credential_value(&text, "AWS_SECRET_ACCESS_KEY")?,
        );
        if let Ok(token) = credential_value(&text, "AWS_SESSION_TOKEN") {
            config = config.session_token(token);
        }
    }
    let bucket = match writable {
        true => S3Bucket::open(config, entropy).await,
        false => S3Bucket::open_to_read(config, entropy).await,
    };
    Ok(Arc::new(bucket.map_err(|error| error.with("store", uri))?))
}

async fn open(uri: StoreUri, writable: bool) -> Result<S3Store> {
    let (config, entropy) = (config(&uri)?, Arc::new(SystemEntropy));
    let store = match writable {
        true => S3Store::open(config, entropy).await,
        false => S3Store::open_to_read(config, entropy).await,
    };
    store.map_err(|error| error.with("store", uri))
}

/// Parses an `s3://` URI. Credentials come from the environment, a profile or a web identity.
fn config(uri: &StoreUri) -> Result<S3Config> {
    let mut address = Address::new(uri)?;
    let mut config = S3Config::new(&*address.bucket).prefix(&*address.prefix);
    if let Some(region) = address.option::<String>("region")? {
        config = config.region(region);
    }
    if let Some(endpoint) = address.option::<String>("endpoint")? {
        config = config.endpoint(endpoint);
    }
    if let Some(path_style) = address.option("path_style")? {
        config = config.path_style(path_style);
    }
    if let Some(asked) = address.option("metadata_service")? {
        config = config.metadata_service(asked);
    }
    if let Some(checked) = address.option("conditional_puts")? {
        config = config.conditional_puts(checked);
    }
    config = match address.option::<String>("encryption")?.as_deref() {
        None => config,
        Some("s3") => config.encryption(Encryption::S3),
        Some(key) => config.encryption(Encryption::Kms(key.to_owned())),
    };
    address.end()?;
    Ok(config)
}
