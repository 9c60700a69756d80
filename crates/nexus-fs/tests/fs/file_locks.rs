//! Tests the file locks that a mount takes on behalf of programs.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_fs::{At, FileLock, FileLockKind, Handle, OpenMode, Session, Zone, ZoneConfig};
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_service_api::{Action, Authorizer, Context, Principal, PrincipalKind, Target};

use crate::support::{fresh, memory_stores, put};

fn lock(exclusive: bool) -> FileLock {
    FileLock {
        kind: FileLockKind::Fcntl,
        owner: 1,
        range: 0..10,
        exclusive,
        process: 42,
    }
}

async fn open(files: &Session) -> Handle {
    let ino = files.stat("/f", At::Latest).await.unwrap().ino;
    files.open_handle(ino, OpenMode::Read).await.unwrap()
}

/// Taking a lock that another mount held returns a revision that covers the changes made under that
/// lock.
#[tokio::test]
async fn who_takes_a_lock_learns_how_far_others_have_come() {
    let (_zone, files) = fresh().await;
    put(&files, "/f", "1").await;
    let file = open(&files).await;
    let (one, other) = (files.locker(), files.locker());
    file.lock(&one, &lock(true)).await.unwrap();
    let refused = file.lock(&other, &lock(false)).await.unwrap_err();
    assert_eq!(refused.kind(), Kind::Conflict);
    assert_eq!(refused.fact("locked"), Some("true"));
    let wanted = lock(false);
    let found = file.lock_in_the_way(&other, &wanted, Duration::ZERO);
    let theirs = FileLock {
        process: 0,
        ..lock(true)
    };
    assert_eq!(found.await.unwrap(), Some(theirs));
    put(&files, "/f", "2").await;
    let written = files.revision().await.unwrap();
    assert!(!file.unlock(&one, &lock(true)).unwrap());
    let news = file.lock(&other, &lock(true)).await.unwrap();
    assert!(news >= written, "{news}");
    // It has heard of others since.
    let no_news = file.lock(&other, &lock(false)).await.unwrap();
    assert_eq!(no_news, Revision::ZERO);
}

/// May read everything, and write nothing.
struct OnlyReads;

#[async_trait]
impl Authorizer for OnlyReads {
    async fn authorize(&self, who: &Context, action: Action, target: Target<'_>) -> Result<()> {
        let reads = matches!(action, Action::Read | Action::Stat);
        if reads || who.principal.kind == PrincipalKind::System {
            return Ok(());
        }
        Err(Error::denied("you may read").with("path", target.path))
    }

    async fn visible(&self, _: &Context, targets: &[Target<'_>]) -> Result<Vec<bool>> {
        Ok(vec![true; targets.len()])
    }

    async fn sees_all_below(&self, _: &Context, _: Target<'_>) -> bool {
        true
    }
}

/// Who may only read a file may share a lock on it, and keep nobody from it.
#[tokio::test]
async fn an_exclusive_lock_takes_the_right_to_write() {
    let stores = memory_stores();
    let zone = Zone::open(stores, Arc::new(OnlyReads), ZoneConfig::default());
    let zone = zone.await.unwrap();
    put(&zone.session(Context::system()), "/f", "1").await;
    let ada = Principal {
        kind: PrincipalKind::User,
        id: "ada".into(),
        ..Principal::system()
    };
    let reader = zone.session(Context::new(Arc::new(ada)));
    let (file, locker) = (open(&reader).await, reader.locker());
    file.lock(&locker, &lock(false)).await.unwrap();
    let refused = file.lock(&locker, &lock(true)).await.unwrap_err();
    assert_eq!(refused.kind(), Kind::PermissionDenied);
}

#[tokio::test]
async fn a_lock_on_nothing_is_refused() {
    let (_zone, files) = fresh().await;
    put(&files, "/f", "1").await;
    let (file, locker) = (open(&files).await, files.locker());
    let empty = FileLock {
        range: 3..3,
        ..lock(true)
    };
    let refused = file.lock(&locker, &empty).await.unwrap_err();
    assert_eq!(refused.kind(), Kind::InvalidArgument);
}
