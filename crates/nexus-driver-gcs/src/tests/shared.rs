//! Tests the bucket that the nodes of a cluster share.

use std::sync::Arc;

use futures::FutureExt;
use nexus_driver_memory::{MemoryMetastore, MemoryObjectStore};
use nexus_driver_tiered::{SharedBucket, SharedConfig};
use nexus_kernel::{Metastore, Op};
use nexus_service_api::{SystemClock, SystemEntropy};
use nexus_testkit::object_store::{OVERWRITE, Store, body, key, names, read};

fn node(remote: &Store) -> Arc<SharedBucket> {
    let remote = Arc::clone(remote);
    SharedBucket::new(SharedConfig {
        location: "bucket".into(),
        connect: Box::new(move || std::future::ready(Ok(remote.clone())).boxed()),
        adopt: false,
        keep_adopted: true,
        raise_format: |_| async { Ok(Some(Op::Put("format".into(), "new".into()))) }.boxed(),
        is_intact: |_, _| true,
        clock: Arc::new(SystemClock),
        entropy: Arc::new(SystemEntropy),
    })
}

#[tokio::test]
async fn a_zone_in_a_shared_bucket_changes_its_leader_and_is_destroyed() {
    let (remote, _server) = super::fresh().await;
    let remote: Store = remote;
    let [rows, foreign] = [(); 2].map(|()| Arc::new(MemoryMetastore::new()) as Arc<dyn Metastore>);
    let open = async |rows: &Arc<dyn Metastore>| {
        let old = Arc::new(MemoryObjectStore::new(Arc::new(SystemClock)));
        node(&remote).open("z", rows, old, false).await.unwrap().0
    };
    let put =
        async |store: &Store, name: &str| store.put(&key(name), body("text"), OVERWRITE).await;

    let first = open(&rows).await;
    put(&first, "a").await.unwrap();
    let second = open(&rows).await;
    put(&second, "b").await.unwrap();
    first.delete(&key("a")).await.unwrap_err();
    assert_eq!(read(&second, "a").await.unwrap(), "text");
    assert!(second.delete(&key("a")).await.unwrap());
    assert_eq!(names(&remote, "zones/z/blobs/").await.len(), 1);
    assert_eq!(names(&remote, "zones/z/writers/").await.len(), 1);

    let refused = put(&open(&foreign).await, "c").await.unwrap_err();
    assert!(refused.message().contains("another cluster"), "{refused}");

    node(&remote).erase("z").await.unwrap();
    assert!(names(&remote, "zones/").await.is_empty());
}
