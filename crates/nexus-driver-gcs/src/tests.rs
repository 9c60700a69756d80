//! Runs the store contract suites and the GCS-specific tests against a fake Google Cloud Storage
//! server.

use std::sync::Arc;
use std::time::Duration;

use nexus_testkit::faults::FaultyLink;
use nexus_testkit::{external_store_contract, object_store_contract};

use crate::{GcsBucket, GcsConfig, GcsCredentials, GcsStore};

mod fake;
mod faults;
mod refusals;
mod shared;

use fake::{BUCKET, Fake};

fn config(server: impl std::fmt::Display) -> GcsConfig {
    GcsConfig::new(BUCKET)
        .endpoint(format!("http://{server}"))
        .credentials(GcsCredentials::Anonymous)
        .first_pause(Duration::from_millis(1))
}

async fn fresh() -> (Arc<GcsStore>, Fake) {
    let fake = Fake::start().await;
    let store = GcsStore::open(config(fake.address).prefix("a/folder")).await;
    (Arc::new(store.unwrap()), fake)
}

/// Returns a store behind a network link into which the test can inject faults.
async fn behind_a_link() -> (Arc<GcsStore>, FaultyLink) {
    let link = Fake::start().await.behind_a_link().await;
    let store = GcsStore::open(config(link.address()).deadline(Duration::from_secs(8))).await;
    (Arc::new(store.unwrap()), link)
}

object_store_contract!(fresh().await);

mod as_a_mounted_bucket {
    use super::*;

    external_store_contract!(bucket().await);

    async fn bucket() -> (Arc<GcsBucket>, Fake) {
        let fake = Fake::start().await;
        let config = config(fake.address);
        let bucket = GcsBucket::open(config).await;
        (Arc::new(bucket.unwrap()), fake)
    }
}
