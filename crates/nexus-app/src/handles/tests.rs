//! Tests the table of open file handles that remote clients use.

use bytes::Bytes;
use nexus_driver_memory::{MemoryMetastore, MemoryObjectStore};
use nexus_fs::{
    At, FileLock, FileLockKind, Ino, NewInode, NewKind, OpenMode, Stores, Zone, ZoneConfig,
};
use nexus_kernel::{Durability, Kind};
use nexus_service_api::{Context, PrincipalKind, Rights, SystemClock, SystemEntropy};
use nexus_services::authorizer::KeyAuthorizer;

use tokio::time::advance;

use super::lockers;
use super::*;

/// The smallest step by which the test clock advances.
const TICK: Duration = Duration::from_millis(1);

struct Bench {
    zone: Zone,
    handles: Handles,
}

impl Bench {
    async fn new() -> Self {
        let stores = Stores {
            metastore: Arc::new(MemoryMetastore::default()),
            objects: Arc::new(MemoryObjectStore::new(Arc::new(SystemClock))),
        };
        let authorizer = Arc::new(KeyAuthorizer::new("root"));
        let zone = Zone::open(stores, authorizer, ZoneConfig::default());
        Self {
            zone: zone.await.unwrap(),
            handles: Handles::new(Arc::new(SystemEntropy)),
        }
    }

    fn caller(&self, key: &str) -> Session {
        self.zone.session(Context::new(Arc::new(Principal {
            kind: PrincipalKind::User,
            id: "bob".into(),
            key_id: Some(key.into()),
            zone: "root".into(),
            rights: Rights::ReadWrite,
            prefix: None,
            expires: None,
            revocation: Default::default(),
        })))
    }

    /// Opens `/a`, which it makes, and writes to it.
    async fn open(&self, caller: &Session) -> u64 {
        let new = NewInode {
            kind: NewKind::File,
            mode: 0o644,
            uid: 0,
            gid: 0,
        };
        let made = caller.make_at(Ino::ROOT, "a", new, Durability::Relaxed);
        let ino = made.await.unwrap().ino;
        let handle = caller.open_handle(ino, OpenMode::ReadWrite).await.unwrap();
        handle.write(0, Bytes::from("written")).await.unwrap();
        self.handles.insert(caller, Arc::new(handle)).unwrap()
    }

    async fn size(&self, caller: &Session) -> u64 {
        caller.stat("/a", At::Latest).await.unwrap().size
    }
}

/// A handle belongs to the key that opened it, and ends when nobody uses it.
#[tokio::test]
async fn a_handle_belongs_to_the_key_that_opened_it() {
    let bench = Bench::new().await;
    let (one, other) = (bench.caller("k1"), bench.caller("k2"));
    let number = bench.open(&one).await;
    assert!(bench.handles.get(&one, number).is_ok());
    let refused = bench.handles.get(&other, number).err().unwrap();
    assert_eq!(refused.kind(), Kind::NotFound);
    bench.handles.close(&other, number).await.unwrap();
    assert!(bench.handles.get(&one, number).is_ok());
}

#[tokio::test]
async fn a_handle_ends_with_the_credential_that_opened_it() {
    let bench = Bench::new().await;
    let opener = bench.caller("k1");
    let number = bench.open(&opener).await;
    opener.context().principal.revocation.revoke();
    let again = bench.caller("k1");
    assert!(bench.handles.get(&again, number).is_err());
}

#[tokio::test(start_paused = true)]
async fn a_handle_that_nobody_uses_is_flushed_and_closed() {
    let bench = Bench::new().await;
    let caller = bench.caller("k1");
    let number = bench.open(&caller).await;
    for _ in 0..3 {
        advance(LEASE).await;
        bench.handles.sweep().await;
        assert!(bench.handles.get(&caller, number).is_ok());
    }
    assert_eq!(bench.size(&caller).await, 0);
    advance(LEASE + TICK).await;
    bench.handles.sweep().await;
    assert!(bench.handles.get(&caller, number).is_err());
    assert_eq!(bench.handles.count(), 0);
    assert_eq!(bench.size(&caller).await, 7);
}

#[tokio::test]
async fn a_key_has_so_many_handles_and_no_more() {
    let bench = Bench::new().await;
    let caller = bench.caller("k1");
    let number = bench.open(&caller).await;
    let handle = Arc::clone(&bench.handles.get(&caller, number).unwrap().handle);
    for _ in 1..HANDLES_OF_ONE_MAX {
        bench.handles.insert(&caller, Arc::clone(&handle)).unwrap();
    }
    let refused = bench.handles.insert(&caller, Arc::clone(&handle));
    assert_eq!(refused.err().unwrap().kind(), Kind::LimitExceeded);
    let other = bench.caller("k2");
    let number = bench.handles.insert(&other, Arc::clone(&handle)).unwrap();
    bench.handles.close(&other, number).await.unwrap();
    assert!(bench.handles.get(&other, number).is_err());
}

fn lock() -> FileLock {
    FileLock {
        kind: FileLockKind::Flock,
        owner: 1,
        range: 0..1,
        exclusive: true,
        process: 1,
    }
}

/// The locks of a mount that is not heard of any more end, and others get them.
#[tokio::test(start_paused = true)]
async fn the_locks_of_a_mount_that_is_gone_end() {
    let bench = Bench::new().await;
    let caller = bench.caller("k1");
    let number = bench.open(&caller).await;
    let file = Arc::clone(&bench.handles.get(&caller, number).unwrap().handle);
    let lockers = &bench.handles.lockers;
    let [one, other] = [(); 2].map(|()| lockers.open(&caller).unwrap());
    let get = |number| lockers.get(&caller, number);
    file.lock(&get(one).unwrap(), &lock()).await.unwrap();
    for _ in 0..3 {
        advance(lockers::LEASE).await;
        bench.handles.sweep().await;
        get(one).unwrap();
        let refused = file.lock(&get(other).unwrap(), &lock()).await;
        assert_eq!(refused.unwrap_err().kind(), Kind::Conflict);
    }
    advance(lockers::LEASE + TICK).await;
    let other = lockers.open(&caller).unwrap();
    bench.handles.sweep().await;
    assert_eq!(
        get(one).err().unwrap().fact("locker"),
        Some(&*one.to_string())
    );
    file.lock(&get(other).unwrap(), &lock()).await.unwrap();
}

#[tokio::test]
async fn a_locker_belongs_to_the_key_that_opened_it() {
    let bench = Bench::new().await;
    let (caller, other) = (bench.caller("k1"), bench.caller("k2"));
    let number = bench.handles.lockers.open(&caller).unwrap();
    assert!(bench.handles.lockers.get(&caller, number).is_ok());
    assert!(bench.handles.lockers.get(&other, number).is_err());
}
