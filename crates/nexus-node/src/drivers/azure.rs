//! Opens Azure Blob Storage containers, as object stores or as attached stores.

use std::sync::Arc;

use nexus_config::StoreUri;
use nexus_driver_azure::{AzureConfig, AzureContainer, AzureCredentials, AzureStore};
use nexus_kernel::{Error, Result};
use nexus_store_api::ExternalStore;
use nexus_store_api::address::{Address, credential_value};

use crate::{Opener, Registry};

pub(super) fn register(drivers: &mut Registry) -> Result<()> {
    drivers.bucket("az", open)?;
    drivers.attached_store(Opener {
        scheme: "az",
        check: |uri| config(uri).map(drop),
        open: |uri, writable, access| Box::pin(open_container(uri, writable, access.secret)),
    })
}

async fn open(uri: StoreUri, writable: bool) -> Result<AzureStore> {
    let store = match writable {
        true => AzureStore::open(config(&uri)?).await,
        false => AzureStore::open_to_read(config(&uri)?).await,
    };
    store.map_err(|error| error.with("store", uri))
}

/// Opens a container as an attached store, whose files keep their native layout.
async fn open_container(
    uri: StoreUri,
    writable: bool,
    lent: Option<String>,
) -> Result<Arc<dyn ExternalStore>> {
    let mut config = config(&uri)?;
    if let Some(text) = lent {
        let signature =
            credential_value(&text, "AZURE_STORAGE_SAS_TOKEN").map(AzureCredentials::Signature);
        config = config.credentials(signature.or_else(|_| {
            credential_value(&text, "AZURE_STORAGE_KEY").map(AzureCredentials::Key)
        })?);
    }
    let container = match writable {
        true => AzureContainer::open(config).await,
        false => AzureContainer::open_to_read(config).await,
    };
    Ok(Arc::new(
        container.map_err(|error| error.with("store", uri))?,
    ))
}

/// Reads an environment variable that other Azure tools also use. An empty value counts as unset.
fn variable(name: &str) -> Option<String> {
    let value = nexus_platform::process::variable(name)?.into_string().ok();
    value.filter(|value| !value.is_empty())
}

/// Parses a URI of the form `az://ACCOUNT/CONTAINER/PREFIX`. Credentials come from the variables
/// that the Azure CLI reads, or otherwise from an Azure identity.
fn config(uri: &StoreUri) -> Result<AzureConfig> {
    let mut address = Address::new(uri)?;
    let place = address.prefix.clone();
    let (container, prefix) = place.split_once('/').unwrap_or((&place, ""));
    if container.is_empty() {
        return Err(Error::invalid(
            "the URI has no container; expected, for example, az://account/container/folder",
        )
        .with("store", uri));
    }
    let mut config = AzureConfig::new(&*address.bucket, container).prefix(prefix);
    if let Some(endpoint) = address.option::<String>("endpoint")? {
        config = config.endpoint(endpoint);
    }
    if let Some(key) = variable("AZURE_STORAGE_KEY") {
        config = config.credentials(AzureCredentials::Key(key));
    } else if let Some(signature) = variable("AZURE_STORAGE_SAS_TOKEN") {
        config = config.credentials(AzureCredentials::Signature(signature));
    } else if address.option("metadata_service")?.unwrap_or(false) {
        config = config.credentials(AzureCredentials::ManagedIdentity);
    }
    address.end()?;
    Ok(config)
}
