//! Tests that changes made outside a mount become visible in it, despite the kernel's caches.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_fs::{MoveOptions, RemoveOptions, SetAttributes, WriteOptions};
use nexus_fuse::Options;
use nexus_kernel::{Durability, Result};
use nexus_service_api::{Action, Authorizer, Context, Target};
use tokio::sync::Notify;

use crate::support::{Mounted, eventually, memory_stores, names};

/// Returns options under which the kernel caches entries for an hour unless they are invalidated.
fn for_an_hour() -> Options {
    let mut options = Options::default();
    options.cache_for = Duration::from_secs(3_600);
    options
}

fn remembering() -> Mounted {
    Mounted::with(&memory_stores(), for_an_hour())
}

fn write(mounted: &Mounted, path: &str, content: &'static str) {
    let session = mounted.session();
    let options = WriteOptions::default();
    let written = session.write(path, Bytes::from(content), options);
    mounted.block_on(written).unwrap();
}

fn reads(path: &Path, content: &str) -> bool {
    fs::read_to_string(path).is_ok_and(|found| found == content)
}

#[test]
fn a_file_that_is_made_elsewhere_appears() {
    let mounted = remembering();
    let path = mounted.path("a");
    assert!(!path.exists());
    write(&mounted, "/a", "made elsewhere");
    eventually("it appears", || reads(&path, "made elsewhere"));
    assert_eq!(names(mounted.root()), ["a"]);
}

/// What other doors change is seen, and what the mount sets as attributes other doors see as
/// metadata.
#[test]
fn a_content_that_is_written_elsewhere_is_read() {
    let mounted = remembering();
    let path = mounted.path("a");
    fs::write(&path, "before").unwrap();
    assert!(reads(&path, "before"));
    write(&mounted, "/a", "afterwards");
    eventually("the content", || reads(&path, "afterwards"));
    assert_eq!(fs::metadata(&path).unwrap().len(), 10);
}

#[test]
fn names_that_move_and_go_elsewhere_move_and_go() {
    let mounted = remembering();
    let session = mounted.session();
    fs::create_dir(mounted.path("d")).unwrap();
    fs::write(mounted.path("d/a"), "a").unwrap();
    let (old, new) = (mounted.path("d/a"), mounted.path("e/a"));
    assert!(old.exists() && !new.exists());
    let moved = session.rename("/d", "/e", MoveOptions::default());
    mounted.block_on(moved).unwrap();
    eventually("the new name", || reads(&new, "a"));
    eventually("the old name", || !old.exists());
    let options = RemoveOptions {
        recursive: true,
        ..RemoveOptions::default()
    };
    mounted.block_on(session.remove("/e", options)).unwrap();
    eventually("the removal", || !new.exists());
    eventually("an empty root", || names(mounted.root()).is_empty());
}

#[test]
fn attributes_that_are_set_elsewhere_are_seen() {
    let mounted = remembering();
    let path = mounted.path("a");
    fs::write(&path, "a").unwrap();
    assert_ne!(fs::metadata(&path).unwrap().mode() & 0o777, 0o400);
    let set = SetAttributes {
        mode: Some(0o400),
        ..SetAttributes::default()
    };
    let session = mounted.session();
    let set = session.set_attributes("/a", set, Durability::Sync);
    mounted.block_on(set).unwrap();
    eventually("the mode", || {
        fs::metadata(&path).unwrap().mode() & 0o777 == 0o400
    });
}

/// Allows everything, and keeps a listing waiting once it has all of its entries.
#[derive(Default)]
struct SlowListings {
    has_entries: Notify,
}

#[async_trait]
impl Authorizer for SlowListings {
    async fn authorize(&self, _: &Context, _: Action, _: Target<'_>) -> Result<()> {
        Ok(())
    }

    async fn visible(&self, _: &Context, targets: &[Target<'_>]) -> Result<Vec<bool>> {
        if targets.is_empty() {
            self.has_entries.notify_one();
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
        Ok(vec![true; targets.len()])
    }

    async fn sees_all_below(&self, _: &Context, _: Target<'_>) -> bool {
        true
    }
}

/// A listing that is overtaken by a write leaves no old size behind.
#[test]
fn a_file_that_is_written_while_it_is_listed_is_read() {
    let stores = memory_stores();
    write(&Mounted::new(&stores), "/a", "");
    let slow = Arc::new(SlowListings::default());
    let mounted = Mounted::guarded(&stores, for_an_hour(), slow.clone());
    std::thread::scope(|scope| {
        scope.spawn(|| names(mounted.root()));
        mounted.block_on(slow.has_entries.notified());
        write(&mounted, "/a", "meanwhile");
    });
    eventually("the content", || reads(&mounted.path("a"), "meanwhile"));
}

/// Allows everything, and shows the entries of directories only once it is told to.
#[derive(Default)]
struct LateRole(AtomicBool);

#[async_trait]
impl Authorizer for LateRole {
    async fn authorize(&self, _: &Context, _: Action, _: Target<'_>) -> Result<()> {
        Ok(())
    }

    async fn visible(&self, _: &Context, targets: &[Target<'_>]) -> Result<Vec<bool>> {
        Ok(vec![self.0.load(Ordering::Relaxed); targets.len()])
    }

    async fn sees_all_below(&self, _: &Context, _: Target<'_>) -> bool {
        false
    }
}

#[test]
fn a_listing_shows_a_change_of_roles_although_the_directory_is_unchanged() {
    let stores = memory_stores();
    write(&Mounted::new(&stores), "/shared", "");
    let (role, mut options) = (Arc::new(LateRole::default()), for_an_hour());
    options.cache_for = Duration::from_millis(100);
    let mounted = Mounted::guarded(&stores, options, role.clone());
    assert!(names(mounted.root()).is_empty());
    role.0.store(true, Ordering::Relaxed);
    eventually("the entry", || names(mounted.root()).len() == 1);
}
