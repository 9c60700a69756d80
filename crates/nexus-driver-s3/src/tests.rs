use std::net::SocketAddr;
use std::sync::Arc;

use nexus_service_api::SystemEntropy;
use nexus_test_s3::{ACCESS_KEY, BUCKET, Backend, SECRET, Server};
use nexus_testkit::{external_store_contract, object_store_contract};

use super::{S3Bucket, S3Config, S3Store};

mod compatibles;
mod elsewhere;
mod giving_up;
mod names;
mod network;
mod opening;
mod profiles;
mod properties;
mod proxies;
mod rotation;

object_store_contract!(blobs(|_| {}).await);

mod in_small_parts {
    use super::*;

    object_store_contract! { blobs(|config| config.part_bytes = 300_000).await =>
        putting::a_failed_large_body_leaves_what_was_there,
        putting::a_dropped_put_leaves_what_was_there,
        putting::a_put_if_absent_leaves_what_is_there,
        putting::a_large_blob_streams_in_and_out,
        putting::blobs_of_many_sizes_come_back,
        racing::one_of_many_concurrent_large_creators_wins,
        racing::readers_see_a_replaced_large_blob_whole,
    }
}

mod that_looks_before_it_writes {
    use super::*;

    object_store_contract! { on_an_old_server().await =>
        putting::a_put_if_absent_creates_what_is_not_there,
        putting::a_put_if_absent_leaves_what_is_there,
        copying::a_copy_obeys_if_absent,
        removing::a_deleted_key_can_be_created_again,
    }

    async fn on_an_old_server() -> (Arc<S3Store>, Server) {
        let server = Server::with(Backend::old()).await;
        let store = open(config(server.address).conditional_puts(false)).await;
        (Arc::new(store.unwrap()), server)
    }
}

mod as_a_mounted_bucket {
    use super::*;

    external_store_contract!(bucket().await);
}

/// A bucket that is served there. A test never looks for credentials in its surroundings.
fn config(address: SocketAddr) -> S3Config {
    S3Config::new(BUCKET)
        .endpoint(format!("http://{address}"))
        .region("us-east-1")
        .keys(ACCESS_KEY, SECRET)
}

async fn open(config: S3Config) -> nexus_kernel::Result<S3Store> {
    S3Store::open(config, Arc::new(SystemEntropy)).await
}

/// A store whose configuration is changed to what a public one can't be.
async fn blobs(change: fn(&mut S3Config)) -> (Arc<S3Store>, Server) {
    let server = Server::start().await;
    let mut store = open(config(server.address).prefix("blobs")).await.unwrap();
    change(&mut Arc::make_mut(&mut store.bucket).config);
    (Arc::new(store), server)
}

async fn bucket() -> (Arc<S3Bucket>, Server) {
    let server = Server::start().await;
    let bucket = S3Bucket::open(config(server.address), Arc::new(SystemEntropy)).await;
    (Arc::new(bucket.unwrap()), server)
}
