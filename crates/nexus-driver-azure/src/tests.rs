//! Runs the store contract suites and the Azure-specific tests against Azurite, Microsoft's storage
//! emulator.

use std::sync::Arc;
use std::time::Duration;

use nexus_testkit::{external_store_contract, object_store_contract};

use crate::{AzureConfig, AzureContainer, AzureCredentials, AzureStore};

mod azurite;
mod mounted;
mod network;
mod refusals;
mod signature;

use azurite::{ACCOUNT, Azurite, KEY};

fn config(server: impl std::fmt::Display, container: &str) -> AzureConfig {
    AzureConfig::new(ACCOUNT, container)
        .endpoint(format!("http://{server}/{ACCOUNT}"))
        .credentials(AzureCredentials::Key(KEY.to_owned()))
        .first_pause(Duration::from_millis(1))
}

async fn blobs() -> (Arc<AzureStore>, Arc<Azurite>) {
    let server = Azurite::shared().await;
    let config = config(server.address, &server.new_container().await);
    let store = AzureStore::open(config.prefix("a/folder")).await;
    (Arc::new(store.unwrap()), server)
}

object_store_contract!(in_one_test blobs().await);

mod as_a_mounted_container {
    use super::*;

    external_store_contract!(in_one_test container().await);

    async fn container() -> (Arc<AzureContainer>, Arc<Azurite>) {
        let server = Azurite::shared().await;
        let config = config(server.address, &server.new_container().await);
        (
            Arc::new(AzureContainer::open(config).await.unwrap()),
            server,
        )
    }
}
