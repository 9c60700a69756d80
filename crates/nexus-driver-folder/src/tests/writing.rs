//! Tests which file attributes a put preserves, and how puts interact with other writers.

use std::io::{Seek, Write};
use std::os::unix::fs::PermissionsExt;

use futures::future::join_all;
use nexus_store_api::Changed;
use nexus_testkit::object_store::collect;
use rustix::io::Errno;

use super::*;

/// A file that is replaced keeps its mode, owner and extended attributes.
#[tokio::test]
async fn a_replaced_file_keeps_its_attributes() {
    let (store, folder) = fresh().await;
    let path = folder.path().join("script");
    std::fs::write(&path, "old").unwrap();
    std::fs::set_permissions(&path, PermissionsExt::from_mode(0o751)).unwrap();
    let flags = rustix::fs::XattrFlags::empty();
    let note = vec![7; 3000];
    // Not every filesystem has extended attributes.
    let is_noted = rustix::fs::setxattr(&path, "user.note", &note, flags) != Err(Errno::OPNOTSUPP);
    if rustix::process::geteuid().is_root() {
        std::os::unix::fs::chown(&path, Some(1234), Some(2345)).unwrap();
    }
    let before = std::fs::metadata(&path).unwrap();
    put(&store, "script", "new").await;
    let after = std::fs::metadata(&path).unwrap();
    let of = |facts: &std::fs::Metadata| (facts.mode(), facts.uid(), facts.gid());
    assert_eq!(of(&after), of(&before));
    assert_ne!(after.ino(), before.ino(), "it was replaced");
    let mut value = vec![0; 4000];
    let length = rustix::fs::getxattr(&path, "user.note", &mut value[..]);
    assert_eq!(length.is_ok(), is_noted);
    assert_eq!(value[..length.unwrap_or(0)], note[..length.unwrap_or(0)]);
}

/// Replacing the content of a setuid program clears its setuid bit.
#[tokio::test]
async fn a_new_content_does_not_run_as_the_owner() {
    let (store, folder) = fresh().await;
    let path = folder.path().join("k");
    std::fs::write(&path, "old").unwrap();
    std::fs::set_permissions(&path, PermissionsExt::from_mode(0o6755)).unwrap();
    put(&store, "k", "new").await;
    assert_eq!(std::fs::metadata(&path).unwrap().mode() & 0o7777, 0o755);
}

#[tokio::test]
async fn a_file_that_is_protected_from_writing_is_not_replaced() {
    let (store, folder) = fresh().await;
    let path = folder.path().join("k");
    std::fs::write(&path, "old").unwrap();
    std::fs::set_permissions(&path, PermissionsExt::from_mode(0o444)).unwrap();
    let stored = store.put("k", body("new"), &Condition::None).await;
    // Nothing is protected from root.
    match rustix::process::geteuid().is_root() {
        true => assert_eq!(made(stored).size, 3),
        false => assert_eq!(stored.unwrap_err().kind(), Kind::PermissionDenied),
    }
}

#[tokio::test]
async fn a_copy_of_a_program_can_be_run() {
    let (store, folder) = fresh().await;
    std::fs::write(folder.path().join("run"), "x").unwrap();
    std::fs::set_permissions(folder.path().join("run"), PermissionsExt::from_mode(0o700)).unwrap();
    made(store.copy("run", "bin/run", &Condition::None).await);
    let copied = std::fs::metadata(folder.path().join("bin/run")).unwrap();
    assert_eq!(copied.mode() & 0o777, 0o700);
}

/// Of many who create a file at once one does, also when they are different programs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_many_creators_wins() {
    let folder = TempDir::new().unwrap();
    let stores = [at(folder.path()).await, at(folder.path()).await];
    let (store, there) = (&stores[0], Condition::Absent);
    for round in 0..8 {
        let key = format!("{round}/k");
        let puts = (0..8).map(|at| stores[at % 2].put(&key, body(at.to_string()), &there));
        let winner = only_winner(join_all(puts).await);
        assert_eq!(read(store, &key).await.unwrap(), winner.to_string());
    }
}

/// Of many who change a file through Nexus at once, each based on the same content, one does.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_many_editors_wins() {
    let (store, _folder) = fresh().await;
    for _ in 0..8 {
        let based_on = Condition::Etag(put(&store, "k", "base").await.etag);
        let puts = (0..8).map(|at| store.put("k", body(at.to_string()), &based_on));
        let winner = only_winner(join_all(puts).await);
        assert_eq!(read(&store, "k").await.unwrap(), winner.to_string());
    }
}

fn only_winner<T: std::fmt::Debug>(ended: Vec<nexus_kernel::Result<Changed<T>>>) -> usize {
    let ended = ended.into_iter().map(Result::unwrap).enumerate();
    let won = ended.filter(|(_, ended)| matches!(ended, Changed::Made(_)));
    let winners: Vec<usize> = won.map(|(at, _)| at).collect();
    assert_eq!(winners.len(), 1, "{winners:?}");
    winners[0]
}

/// A change that another program makes in place gives a file another etag, however soon it comes and though
/// the length stays.
#[tokio::test]
async fn a_change_in_place_is_seen_at_once() {
    let (store, folder) = fresh().await;
    for round in 0..50 {
        let stored = put(&store, "k", "0").await;
        let write = |text: &str| {
            let mut file = std::fs::File::options()
                .write(true)
                .open(folder.path().join("k"))
                .unwrap();
            file.write_all(text.as_bytes()).unwrap();
        };
        write("1");
        let open = store.get("k", None, None).await.unwrap();
        assert_ne!(
            open.object.etag, stored.etag,
            "after the put of round {round}"
        );
        assert_eq!(collect(open.body).await.unwrap(), "1");
        write("2");
        let now = store.head("k").await.unwrap().unwrap();
        assert_ne!(
            now.etag, open.object.etag,
            "after the read of round {round}"
        );
        let stale = Condition::Etag(open.object.etag);
        assert_eq!(refused(store.put("k", body("3"), &stale).await), Some(now));
    }
}

/// Nobody reads a mixture of two contents as one.
#[tokio::test]
async fn a_file_that_is_changed_while_it_is_read_ends_the_read() {
    let (store, folder) = fresh().await;
    put(&store, "k", vec![1; 3 << 20]).await;
    let open = store.get("k", None, None).await.unwrap();
    let mut file = std::fs::File::options()
        .write(true)
        .open(folder.path().join("k"))
        .unwrap();
    file.seek(std::io::SeekFrom::End(-1)).unwrap();
    file.write_all(&[2]).unwrap();
    let error = collect(open.body).await.unwrap_err();
    assert_eq!(
        (error.kind(), error.fact("key")),
        (Kind::Conflict, Some("k"))
    );
}

#[tokio::test]
async fn a_file_that_is_replaced_or_removed_is_read_to_its_end() {
    let (store, _folder) = fresh().await;
    put(&store, "k", vec![1; 3 << 20]).await;
    let replaced = store.get("k", None, None).await.unwrap();
    put(&store, "k", vec![2; 3 << 20]).await;
    let removed = store.get("k", None, None).await.unwrap();
    assert!(made(store.delete("k", &Condition::None).await));
    assert!(collect(replaced.body).await.unwrap() == vec![1; 3 << 20]);
    assert!(collect(removed.body).await.unwrap() == vec![2; 3 << 20]);
}

#[tokio::test]
async fn a_file_that_is_being_written_is_hidden_and_a_failed_one_leaves_nothing() {
    let (store, folder) = fresh().await;
    let watched = store.clone();
    let looks = async move {
        assert_eq!(list(&watched, "", true).await, Default::default());
        Err(nexus_kernel::Error::unavailable("the sender went away"))
    };
    let unending = Box::pin(futures::stream::once(looks));
    assert!(
        store
            .put("new/k", unending, &Condition::None)
            .await
            .is_err()
    );
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
    let key = ".nexus-put-1";
    let kept = store.put(key, body("x"), &Condition::None).await;
    assert_eq!(kept.unwrap_err().kind(), Kind::InvalidArgument);
}

#[tokio::test]
async fn what_a_killed_process_left_is_removed_after_an_hour() {
    let (store, folder) = fresh().await;
    let path = |name: &str| folder.path().join(name);
    let create = |name: &str, hours: u64| {
        let file = std::fs::File::create(path(name)).unwrap();
        let modified = file.metadata().unwrap().modified().unwrap();
        let earlier = modified - std::time::Duration::from_secs(hours * 3600 + 1);
        file.set_modified(earlier).unwrap();
        file
    };
    drop(create(".nexus-put-left", 1));
    drop(create(".nexus-put-new", 0));
    let held = create(".nexus-put-held", 1);
    held.lock().unwrap();
    assert_eq!(list(&store, "", true).await, Default::default());
    let stay = ["left", "new", "held"].map(|name| path(&format!(".nexus-put-{name}")).exists());
    assert_eq!(stay, [false, true, true]);
}
