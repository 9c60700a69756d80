//! Repositories and databases on real zones. The end-to-end tests use git and SQLite themselves.

use std::sync::atomic::Ordering::Relaxed;

use nexus_api::{ResolveConflict, ask};
use nexus_fs::{At, MkdirOptions, OpenMode};

use super::renames::{rename, sees, set_roles};
use super::sites::{HOUR, Running, settle, sites};

async fn start<const N: usize>(sites: [&Running; N]) {
    for site in sites {
        site.site.engine.lock().await.start_units().await.unwrap();
    }
}

/// Exchanges everything. The sites may differ in what is not sent.
async fn exchange(a: &Running, b: &Running) {
    while a.pull(b).await.unwrap() | b.pull(a).await.unwrap() {}
}

async fn init(site: &Running) {
    site.write("/.git/HEAD", "ref: refs/heads/main").await;
    site.write("/.git/refs/heads/main", "first").await;
    site.write("/.git/objects/first", "").await;
}

async fn commit(site: &Running, branch: &str, name: &str) {
    site.write(&format!("/.git/objects/{name}"), name).await;
    site.write(&format!("/.git/refs/heads/{branch}"), name)
        .await;
}

async fn restore(site: &Running, path: &str, to: &str) {
    let (path, restore_to) = (path.to_owned(), Some(to.to_owned()));
    let request = ask!(ResolveConflict { path, restore_to });
    site.site.resolve(&site.files, request).await.unwrap();
}

fn database(text: &str) -> String {
    format!("SQLite format 3\0{text:496}")
}

#[tokio::test]
async fn a_site_that_has_not_started_units_keeps_its_commit() {
    for commits in [false, true] {
        let [a, b] = sites().await;
        init(&a).await;
        settle(&[&a, &b]).await;
        b.write("/.git/FETCH_HEAD", "fetched").await;
        if commits {
            commit(&b, "topic", "laptop").await;
        }
        b.status().await;
        start([&a]).await;
        commit(&a, "main", "office").await;
        a.status().await;
        exchange(&a, &b).await;
        for site in [&a, &b] {
            assert_eq!(site.read("/.git/refs/heads/main").await.unwrap(), "office");
            assert_eq!(site.read("/.git/refs/heads/topic").await, None);
            assert_eq!(
                site.conflicts(&site.files).await.len(),
                usize::from(commits)
            );
            site.verify().await;
        }
        if commits {
            restore(&a, "/.git/HEAD", "/lost.git").await;
            exchange(&a, &b).await;
            assert_eq!(
                b.read("/lost.git/refs/heads/topic").await.unwrap(),
                "laptop"
            );
            assert_eq!(b.read("/lost.git/objects/laptop").await.unwrap(), "laptop");
        }
    }
}

#[tokio::test]
async fn a_commit_beats_later_staging_and_a_removal_and_keeps_their_restrictions() {
    let [a, b] = sites().await;
    start([&a, &b]).await;
    init(&a).await;
    a.files
        .mkdir("/.git/hooks", MkdirOptions::default())
        .await
        .unwrap();
    settle(&[&a, &b]).await;
    commit(&a, "main", "second").await;
    b.write("/.git/index", "staged").await;
    b.write("/.git/refs/heads/new", "first").await;
    set_roles(&b, "/.git/hooks", &["stop"]).await;
    settle(&[&a, &b]).await;
    assert_eq!(b.read("/.git/refs/heads/main").await.unwrap(), "second");
    assert!(b.read("/.git/index").await.is_none() && !sees(&a, "eve", "/.git/hooks").await);

    commit(&a, "main", "third").await;
    b.remove("/.git").await.unwrap();
    settle(&[&a, &b]).await;
    assert_eq!(b.read("/.git/refs/heads/main").await.unwrap(), "third");
    assert!(b.read("/.git/objects/first").await.is_some());
    b.remove("/.git").await.unwrap();
    settle(&[&a, &b]).await;
    assert!(a.describe().await.is_empty());
}

#[tokio::test]
async fn a_database_travels_with_its_log_and_not_while_it_is_in_use() {
    let [a, b] = sites().await;
    start([&a, &b]).await;
    a.write("/db", &database("base")).await;
    settle(&[&a, &b]).await;
    a.write("/db-wal", "frames of a").await;
    a.write("/db-shm", "index").await;
    b.write("/db-journal", "old pages").await;
    b.write("/db", &database("half")).await;
    a.pull(&b).await.unwrap();
    assert!(a.conflicts(&a.files).await.is_empty());
    b.write("/db", &database("of b")).await;
    b.remove("/db-journal").await.unwrap();

    let ino = a.files.stat("/db", At::Latest).await.unwrap().ino;
    let lock = a.files.lock_out(ino);
    assert!(a.pull(&b).await.is_err() && a.status().await.contains("is using /db"));
    drop(lock);
    settle(&[&a, &b]).await;
    assert_eq!(a.read("/db").await.unwrap(), database("of b"));
    assert_eq!(a.describe().await.len(), 2);
    restore(&b, "/db", "/db").await;
    settle(&[&a, &b]).await;
    assert_eq!(a.read("/db-wal").await.unwrap(), "frames of a");

    // A reader's checkpoint is no change.
    b.write("/db-wal", "frames of b").await;
    settle(&[&a, &b]).await;
    b.write("/db-wal", "more frames of b").await;
    a.write("/db", &database("checkpoint")).await;
    a.remove("/db-wal").await.unwrap();
    settle(&[&a, &b]).await;
    assert_eq!(a.read("/db-wal").await.unwrap(), "more frames of b");
    assert!(a.conflicts(&a.files).await.is_empty());
}

#[tokio::test]
async fn a_file_that_is_open_for_writing_outlasts_its_removal_elsewhere() {
    let [a, b] = sites().await;
    a.write("/d/log", "one\n").await;
    settle(&[&a, &b]).await;
    let ino = b.files.stat("/d/log", At::Latest).await.unwrap().ino;
    let handle = b.files.open_handle(ino, OpenMode::ReadWrite).await.unwrap();
    a.remove("/d").await.unwrap();
    settle(&[&a, &b]).await;
    handle.append("two\n".into()).await.unwrap();
    handle.close().await.unwrap();
    settle(&[&a, &b]).await;
    assert_eq!(a.read("/d/log").await.unwrap(), "one\ntwo\n");
}

#[tokio::test]
async fn renames_that_cannot_both_hold_are_listed_until_one_result_is_removed() {
    for ([one, other], left) in [
        ([["/x", "/p"], ["/x", "/q"]], "/p"),
        ([["/x", "/y/x"], ["/y", "/x/y"]], "/y/x"),
    ] {
        let [a, b] = sites().await;
        a.write("/x/f", "f").await;
        a.write("/y/g", "g").await;
        settle(&[&a, &b]).await;
        rename(&a, one[0], one[1]).await;
        rename(&b, other[0], other[1]).await;
        settle(&[&a, &b]).await;
        for site in [&a, &b] {
            let status = site.status().await;
            assert!(
                status.contains(one[1]) && status.contains(other[1]),
                "{status}"
            );
        }
        a.remove(left).await.unwrap();
        settle(&[&a, &b]).await;
        assert!(!b.status().await.contains("renamed"));
    }
}

#[tokio::test]
async fn a_repository_is_restored_without_a_file_that_was_erased() {
    let [a, b] = sites().await;
    start([&a, &b]).await;
    init(&a).await;
    a.write("/.git/config", "secret").await;
    settle(&[&a, &b]).await;
    commit(&b, "main", "loser").await;
    commit(&a, "main", "winner").await;
    settle(&[&a, &b]).await;
    a.files.erase_tree("/.git/config", false).await.unwrap();
    restore(&a, "/.git/HEAD", "/lost.git").await;
    assert_eq!(a.read("/lost.git/refs/heads/main").await.unwrap(), "loser");
    assert_eq!(a.read("/lost.git/config").await, None);
}

#[tokio::test]
async fn a_commit_waits_for_a_running_git_command_and_takes_an_old_lock_away() {
    let [a, b] = sites().await;
    start([&a, &b]).await;
    init(&a).await;
    settle(&[&a, &b]).await;
    commit(&a, "main", "second").await;
    b.write("/.git/index.lock", "").await;
    assert!(b.pull(&a).await.is_err());
    b.machine.skew.store(HOUR, Relaxed);
    let ino = b
        .files
        .stat("/.git/index.lock", At::Latest)
        .await
        .unwrap()
        .ino;
    let handle = b.files.open_handle(ino, OpenMode::ReadWrite).await.unwrap();
    assert!(b.pull(&a).await.is_err());
    handle.close().await.unwrap();
    settle(&[&a, &b]).await;
    assert_eq!(b.read("/.git/index.lock").await, None);
}
