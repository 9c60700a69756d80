use std::sync::Arc;

use nexus_driver_memory::MemoryObjectStore;
use nexus_kernel::{Kind, ObjectStore};
use nexus_service_api::SystemClock;
use nexus_testkit::object_store::{Faults, FaultyObjectStore, key, names, pattern, put, read};

use super::MovingStore;

nexus_testkit::object_store_contract!((Arc::new(MovingStore::start(memory(), memory())), ()));

fn memory() -> Arc<dyn ObjectStore> {
    Arc::new(MemoryObjectStore::new(Arc::new(SystemClock)))
}

/// Blobs move to another store while they are being read, written and removed.
#[tokio::test]
async fn blobs_move_while_they_are_in_use() {
    let (from, to) = (memory(), memory());
    for number in 0..200 {
        put(&from, &format!("b/{number:03}"), pattern(number, 3_000)).await;
    }
    let moving = Arc::new(MovingStore::start(from.clone(), to.clone()));
    let store: Arc<dyn ObjectStore> = moving.clone();
    for number in (0..200).rev() {
        let name = format!("b/{number:03}");
        assert_eq!(read(&store, &name).await.unwrap(), pattern(number, 3_000));
        if number % 10 == 0 {
            assert!(store.delete(&key(&name)).await.unwrap());
        }
        tokio::task::yield_now().await;
    }
    while !moving.moved().all {
        tokio::task::yield_now().await;
    }
    assert!(names(&from, "").await.is_empty());
    assert_eq!(names(&to, "").await.len(), 180);
    assert_eq!(names(&store, "").await.len(), 180);
}

/// A blob that the new store corrupts stays in the old store.
#[tokio::test(start_paused = true)]
async fn a_store_that_fails_takes_nothing_away() {
    let (from, inner) = (memory(), memory());
    put(&from, "a", pattern(1, 3_000)).await;
    let faults = Faults {
        short_body_per_mille: 1000,
        ..Faults::OFF
    };
    let to = Arc::new(FaultyObjectStore::new(inner, 1, faults));
    let moving = MovingStore::start(from.clone(), to.clone());
    while to.injected() == 0 {
        tokio::task::yield_now().await;
    }
    assert_eq!(read(&from, "a").await.unwrap(), pattern(1, 3_000));
    to.heal();
    while !moving.moved().all {
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }
    assert_eq!(
        from.head(&key("a")).await.unwrap_err().kind(),
        Kind::NotFound
    );
    assert_eq!(
        read(&(to as Arc<dyn ObjectStore>), "a").await.unwrap(),
        pattern(1, 3_000)
    );
}
