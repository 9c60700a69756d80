//! Checks that the local object store keeps blobs durable on a disk where writeback fails.

use std::fs::{self, File};
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_driver_local::{LocalConfig, LocalObjectStore};
use nexus_kernel::{Durability, ObjectKey, ObjectStore, PutMode, PutOptions};
use nexus_service_api::SystemClock;
use nexus_tests::{Random, run};
use rustix::fs::{Advice, fadvise, syncfs};
use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};
use rustix::pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice};
use tempfile::TempDir;

use super::disk::ThinDisk;

const BLOBS: u64 = 20;

fn open(folder: PathBuf) -> LocalObjectStore {
    let store = LocalObjectStore::open(LocalConfig::new(folder), Arc::new(SystemClock));
    store.expect("the store opens")
}

fn key(number: u64) -> ObjectKey {
    ObjectKey::new(format!("b/{number}")).expect("the key is legal")
}

/// Returns 500,000 pseudo-random bytes, seeded by `number`.
fn content(number: u64) -> Bytes {
    Random::new(number).content(500_000)
}

async fn put(store: &LocalObjectStore, number: u64, durability: Durability) {
    let options = PutOptions {
        mode: PutMode::IfAbsent,
        durability,
    };
    let body = stream::iter([Ok(content(number))]).boxed();
    let put = store.put(&key(number), body, options).await;
    put.expect("there is room");
}

/// How many blobs are there as they were put.
async fn found(store: &LocalObjectStore) -> u64 {
    let mut found = 0;
    for number in 0..BLOBS {
        if let Ok(blob) = store.get(&key(number), None).await {
            let pieces: Vec<Bytes> = blob.body.try_collect().await.expect("it can be read");
            found += u64::from(pieces.concat() == content(number));
        }
    }
    found
}

/// The layer of a container, which says nothing of what is lost below it.
struct Layer(TempDir);

impl Layer {
    fn over(disk: &ThinDisk) -> Self {
        let folder = TempDir::new().expect("there is room for a folder");
        for made in [folder.path().join("lower"), folder.path().join("files")] {
            fs::create_dir(made).expect("the folder is ours");
        }
        for made in ["upper", "work"] {
            fs::create_dir_all(disk.files().join(made)).expect("there is room");
        }
        let layer = Self(folder);
        let lower = layer.0.path().join("lower");
        let disk = disk.files();
        let options = format!(
            "lowerdir={},upperdir={disk}/upper,workdir={disk}/work",
            lower.display(),
            disk = disk.display()
        );
        let options = std::ffi::CString::new(options).expect("no zero in it");
        let none = MountFlags::empty();
        mount("layer", layer.files(), "overlay", none, options.as_c_str())
            .expect("these tests run as root");
        layer
    }

    fn files(&self) -> PathBuf {
        self.0.path().join("files")
    }
}

impl Drop for Layer {
    fn drop(&mut self) {
        let _ = unmount(self.files(), UnmountFlags::DETACH);
    }
}

/// Blobs that were acknowledged as durable survive a loss of power, also when the disk failed late
/// while they became files.
#[tokio::test]
async fn blobs_leave_the_journal_only_for_the_disk() {
    let disk = ThinDisk::new();
    let store = open(disk.files());
    fill_the_journal(&store).await;
    fail_once(&disk, &store).await;
    drop(store);
    disk.remount();
    assert_eq!(found(&open(disk.files())).await, BLOBS);
}

/// The same in the layer of a container, where a flush of all files does not tell what was lost.
#[tokio::test]
async fn blobs_in_the_layer_of_a_container_are_as_safe() {
    let disk = ThinDisk::new();
    let layer = Layer::over(&disk);
    let store = open(layer.files());
    fill_the_journal(&store).await;
    fail_once(&disk, &store).await;
    drop((store, layer));
    disk.remount();
    let layer = Layer::over(&disk);
    assert_eq!(found(&open(layer.files())).await, BLOBS);
}

async fn fill_the_journal(store: &LocalObjectStore) {
    // Its folders exist before the trouble.
    put(store, BLOBS, Durability::Sync).await;
    store.checkpoint().await.expect("there is room");
    for number in 0..BLOBS {
        put(store, number, Durability::Sync).await;
    }
}

async fn fail_once(disk: &ThinDisk, store: &LocalObjectStore) {
    disk.fill();
    store.checkpoint().await.expect_err("the disk is full");
    disk.free();
    store.checkpoint().await.expect("there is room again");
}

/// Fills the disk, and returns a store with blobs that are only in the page cache, and their files.
async fn with_unflushed_blobs(disk: &ThinDisk) -> (LocalObjectStore, Vec<File>) {
    let store = open(disk.files());
    put(&store, BLOBS, Durability::Sync).await;
    disk.fill();
    for number in 0..BLOBS {
        put(&store, number, Durability::Relaxed).await;
    }
    let staged = fs::read_dir(disk.files().join("staged")).expect("the store has created it");
    let files = staged.map(|entry| File::open(entry?.path()));
    let files: Vec<File> = files.collect::<io::Result<_>>().expect("they are ours");
    assert!(files.len() as u64 >= BLOBS);
    (store, files)
}

/// Returns a pipe that refers to the cached pages of a file, and so keeps the kernel from evicting them.
fn pin_pages(file: &File) -> OwnedFd {
    const BYTES_MAX: usize = 1 << 20;
    let (reader, writer) = pipe_with(PipeFlags::CLOEXEC).expect("descriptors are left");
    fcntl_setpipe_size(&writer, BYTES_MAX).expect("these tests run as root");
    let flags = SpliceFlags::empty();
    while splice(file, None, &writer, None, BYTES_MAX, flags).expect("it is cached") > 0 {}
    reader
}

/// What nobody waited for is durable once a flush says so, also when an earlier flush failed.
#[tokio::test]
async fn a_flush_that_says_yes_after_one_that_failed_is_true() {
    let disk = ThinDisk::new();
    let (store, files) = with_unflushed_blobs(&disk).await;
    let pins: Vec<OwnedFd> = files.iter().map(pin_pages).collect();
    store.sync().await.expect_err("the disk is full");
    disk.free();
    store.sync().await.expect("there is room again");
    drop((store, files, pins));
    disk.remount();
    assert_eq!(found(&open(disk.files())).await, BLOBS);
}

/// The kernel may evict pages whose writeback has failed, and no flush can save their blobs then.
#[tokio::test]
async fn a_flush_reports_blobs_that_the_kernel_has_dropped() {
    let disk = ThinDisk::new();
    let (store, files) = with_unflushed_blobs(&disk).await;
    store.sync().await.expect_err("the disk is full");
    for file in &files {
        fadvise(file, 0, None, Advice::DontNeed).expect("it is a file");
    }
    disk.free();
    let error = store.sync().await.expect_err("the blobs are gone");
    assert!(error.message().contains("the disk lost data"), "{error}");
}

/// A start that fails because the disk does leaves nothing that a later start trusts: blobs that were
/// acknowledged as durable survive a loss of power after it.
#[tokio::test]
async fn a_journal_survives_a_start_that_could_not_write_it_again() {
    let disk = ThinDisk::new();
    let (live, killed) = (disk.files().join("live"), disk.files().join("killed"));
    let store = open(live.clone());
    for number in 0..BLOBS {
        put(&store, number, Durability::Sync).await;
    }
    run(Command::new("cp").arg("-r").args([&live, &killed]));
    drop(store);

    disk.fill();
    let refused = LocalObjectStore::open(LocalConfig::new(&killed), Arc::new(SystemClock));
    assert!(refused.is_err(), "the disk is full");
    disk.free();
    let store = open(killed.clone());
    // What was lost is told once more.
    let _ = syncfs(File::open(disk.files()).expect("it is mounted"));
    // So that the blobs stay in the journal.
    disk.fill();
    drop(store);
    disk.free();
    disk.remount();
    assert_eq!(found(&open(killed)).await, BLOBS);
}
