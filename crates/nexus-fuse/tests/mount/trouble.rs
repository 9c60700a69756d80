//! Tests how a mount behaves when a store is full, fails or does not respond.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use nexus_fs::Stores;
use nexus_fuse::Options;
use nexus_kernel::ObjectStore;
use nexus_testkit::object_store::{Faults, FaultyObjectStore, Layer, Layered};
use rustix::io::Errno;

use crate::support::{Mounted, errno, eventually, memory_stores, names};

/// A file size that is too large to be stored inline in the metastore.
const LARGE: usize = 20_000;

/// An object store that can be made to stop responding.
struct Mute {
    inner: Arc<dyn ObjectStore>,
    mute: AtomicBool,
}

#[async_trait]
impl Layer for Mute {
    fn below(&self) -> &Arc<dyn ObjectStore> {
        &self.inner
    }

    async fn before(&self) {
        if self.mute.load(Ordering::Acquire) {
            std::future::pending::<()>().await;
        }
    }
}

#[test]
fn a_store_that_does_not_answer_is_an_error_and_not_a_hang() {
    let stores = memory_stores();
    let mute = Arc::new(Layered(Mute {
        inner: Arc::clone(&stores.objects),
        mute: AtomicBool::new(false),
    }));
    let stores = Stores {
        objects: mute.clone(),
        ..stores
    };
    let mut options = Options::default();
    options.request_deadline = Duration::from_millis(200);
    options.unmount_deadline = Duration::from_secs(1);
    let mounted = Mounted::with(&stores, options);
    fs::write(mounted.path("before"), vec![1; LARGE]).unwrap();
    mute.mute.store(true, Ordering::Release);

    let begin = Instant::now();
    let file = File::create(mounted.path("a")).unwrap();
    (&file).write_all(&vec![2; LARGE]).unwrap();
    assert_eq!(errno(file.sync_all()), Errno::IO.raw_os_error());
    drop(file);
    // The rest goes on.
    assert_eq!(names(mounted.root()), ["a", "before"]);
    fs::write(mounted.path("small"), "kept").unwrap();
    assert_eq!(fs::read(mounted.path("small")).unwrap(), b"kept");
    assert!(begin.elapsed() < Duration::from_secs(10));
    mute.mute.store(false, Ordering::Release);
    assert!(fs::read(mounted.path("before")).unwrap() == vec![1; LARGE]);
}

/// What a full disk refused is shown to nobody once it is closed: a file reads as it is stored.
#[test]
fn what_was_refused_is_not_shown() {
    let stores = memory_stores();
    let faulty = FaultyObjectStore::new(Arc::clone(&stores.objects), 0, Faults::OFF);
    let faulty = Arc::new(faulty);
    let stores = Stores {
        objects: faulty.clone(),
        ..stores
    };
    let mounted = Mounted::new(&stores);
    let path = mounted.path("a");
    fs::write(&path, vec![1; LARGE]).unwrap();
    let reader = File::open(&path).unwrap();
    let read = || {
        let mut bytes = vec![0; LARGE + 1];
        let length = reader.read_at(&mut bytes, 0).unwrap();
        bytes.truncate(length);
        bytes
    };
    assert!(read() == vec![1; LARGE]);
    faulty.set_faults(Faults {
        disk_full: true,
        ..Faults::OFF
    });
    let file = File::options().append(true).open(&path).unwrap();
    // A shorter append would be stored in the metastore.
    (&file).write_all(&[2; LARGE / 2]).unwrap();
    assert_eq!(errno(file.sync_all()), Errno::NOSPC.raw_os_error());
    drop(file);
    eventually("it is shown as it is stored", || read() == vec![1; LARGE]);
    assert!(fs::read(&path).unwrap() == vec![1; LARGE]);
}

/// A store that is full or mute is an error, never a hang.
#[test]
fn a_full_disk_leaves_what_was_there() {
    let stores = memory_stores();
    let faulty = FaultyObjectStore::new(Arc::clone(&stores.objects), 0, Faults::OFF);
    let faulty = Arc::new(faulty);
    let stores = Stores {
        objects: faulty.clone(),
        ..stores
    };
    let mounted = Mounted::new(&stores);
    let path = mounted.path("a");
    fs::write(&path, vec![1; LARGE]).unwrap();
    faulty.set_faults(Faults {
        disk_full: true,
        ..Faults::OFF
    });
    let file = File::create(&path).unwrap();
    (&file).write_all(&vec![2; LARGE]).unwrap();
    assert_eq!(errno(file.sync_all()), Errno::NOSPC.raw_os_error());
    // Still in memory, so nothing is lost once there is room.
    faulty.set_faults(Faults::OFF);
    file.sync_all().unwrap();
    assert!(fs::read(&path).unwrap() == vec![2; LARGE]);

    faulty.set_faults(Faults {
        disk_full: true,
        ..Faults::OFF
    });
    let file = File::create(&path).unwrap();
    (&file).write_all(&vec![3; LARGE]).unwrap();
    drop(file);
    faulty.set_faults(Faults::OFF);
    let session = mounted.session();
    let found = mounted.block_on(session.read("/a", nexus_fs::At::Latest));
    assert!(found.unwrap().bytes == vec![2; LARGE]);
}
