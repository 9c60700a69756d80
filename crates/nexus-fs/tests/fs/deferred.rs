//! Applies deferred changes as a mount does that repeats its calls, stalls, or cheats.

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_fs::{
    At, DeferredAction, DeferredChange, Ino, NewInode, NewKind, OpenMode, Replace, Session,
    WriteOptions, Zone, ZoneConfig,
};
use nexus_kernel::{Durability, Error, Kind, Result, Timestamp};
use nexus_service_api::{Action, Authorizer, Context, Target};

use crate::deltas::Bench;
use crate::support::{memory_stores, open_with, put, text};

fn change(sequence: u64, ino: u64, action: DeferredAction) -> DeferredChange {
    DeferredChange {
        sequence,
        time: Timestamp(0),
        ino: Ino(ino),
        action,
    }
}

fn make(name: &str, content: &'static str) -> DeferredAction {
    let new = NewInode {
        kind: NewKind::File,
        mode: 0o644,
        uid: 0,
        gid: 0,
    };
    let (at, content) = ((Ino::ROOT, name.into()), content.into());
    DeferredAction::Make {
        at,
        new,
        content,
        written: None,
    }
}

fn rename(from: &str, to: &str, replaced: Option<u64>) -> DeferredAction {
    DeferredAction::Rename {
        from: (Ino::ROOT, from.into()),
        to: (Ino::ROOT, to.into()),
        replaced: replaced.map(Ino),
    }
}

#[tokio::test]
async fn a_batch_that_is_cut_off_anywhere_and_repeated_is_applied_once() {
    for cut in 0..=4 {
        let mut bench = Bench::new(ZoneConfig::default()).await;
        let first = bench.files.reserve_inodes(Ino::ROOT).await.unwrap().start;
        let batch = vec![
            change(1, first, make("lock", "one")),
            change(2, first, rename("lock", "config", None)),
            change(3, first + 1, make("lock", "two")),
            change(4, first + 1, rename("lock", "config", Some(first))),
        ];
        let applied = bench.files.apply_deferred(first, 0, batch[..cut].to_vec());
        applied.await.unwrap();
        bench.restart().await;
        let apply = || bench.files.apply_deferred(first, 0, batch.clone());
        tokio::try_join!(apply(), apply()).unwrap();
        bench.assert_has("/config", b"two").await;
        let stat = bench.files.stat("/config", At::Latest).await.unwrap();
        assert_eq!((stat.ino, stat.version), (Ino(first + 1), 2));
        assert!(bench.files.stat("/lock", At::Latest).await.is_err());
    }
}

#[tokio::test]
async fn a_change_is_refused_if_it_would_harm_another_file() {
    let bench = Bench::new(ZoneConfig::default()).await;
    bench.write("/theirs", b"theirs").await;
    let theirs = bench.files.stat("/theirs", At::Latest).await.unwrap().ino.0;
    let numbers = bench.files.reserve_inodes(Ino::ROOT).await.unwrap();
    let (first, own) = (numbers.start, numbers.start + 1);
    let apply = |after, changes| bench.files.apply_deferred(first, after, changes);
    apply(0, vec![change(1, own, make("own", ""))])
        .await
        .unwrap();
    let at = (Ino::ROOT, "theirs".into());
    let directory = false;
    for (ino, action, kind) in [
        (theirs, make("a", ""), Kind::InvalidArgument),
        (own, make("a", ""), Kind::InvalidArgument),
        (first, make("a", ""), Kind::InvalidArgument),
        (numbers.end, make("a", ""), Kind::InvalidArgument),
        (own + 1, make("theirs", ""), Kind::AlreadyExists),
        (theirs, DeferredAction::Fill("x".into()), Kind::Conflict),
        (
            own,
            DeferredAction::Remove { at, directory },
            Kind::Conflict,
        ),
        (own, rename("own", "theirs", None), Kind::AlreadyExists),
        (own, rename("own", "theirs", Some(first)), Kind::Conflict),
    ] {
        let later = change(3, own + 2, make("later", ""));
        let refused = apply(1, vec![change(2, ino, action), later])
            .await
            .unwrap_err();
        assert_eq!(
            (refused.kind(), refused.fact("sequence")),
            (kind, Some("2"))
        );
    }
    bench.assert_has("/theirs", b"theirs").await;
    assert!(bench.files.stat("/later", At::Latest).await.is_err());

    let after_a_loss = apply(2, vec![change(3, own + 2, make("later", ""))]);
    let lost = after_a_loss.await.unwrap_err();
    assert_eq!((lost.kind(), lost.fact("sequence")), (Kind::Conflict, None));
}

/// Returns a zone with these files, and two clients of it.
async fn two_clients(paths: &[&str]) -> (Zone, [Session; 2]) {
    two_clients_of(
        open_with(&memory_stores(), ZoneConfig::default()).await,
        paths,
    )
    .await
}

async fn two_clients_of(zone: Zone, paths: &[&str]) -> (Zone, [Session; 2]) {
    let clients = ["holder", "other"].map(|id| {
        let mut context = Context::system();
        context.request_id = Some(id.into());
        zone.session(context)
    });
    for &path in paths {
        let options = WriteOptions {
            parents: true,
            ..WriteOptions::default()
        };
        let written = clients[1].write(path, b"text".to_vec().into(), options);
        written.await.unwrap();
    }
    (zone, clients)
}

async fn ino_of(files: &Session, path: &str) -> Ino {
    files.stat(path, At::Latest).await.unwrap().ino
}

async fn is_leased_to(files: &Session, path: &str) -> bool {
    let top = ino_of(files, path).await;
    files.lease_existing_subtree(top).await.unwrap().is_some()
}

#[tokio::test]
async fn a_lease_has_only_the_attributes_that_cannot_change_without_a_recall() {
    let paths = ["/d/below/file", "/d/linked", "/d/plain", "/d/written"];
    let (_zone, [holder, other]) = two_clients(&paths).await;
    let linked = ino_of(&other, "/d/linked").await;
    let link = other.link_at(linked, Ino::ROOT, "link", Durability::Relaxed);
    link.await.unwrap();
    let written = ino_of(&other, "/d/written").await;
    let handle = other
        .open_handle(written, OpenMode::ReadWrite)
        .await
        .unwrap();

    let top = ino_of(&holder, "/d").await;
    let (_, leased) = holder.lease_existing_subtree(top).await.unwrap().unwrap();
    let entries = leased.entries.iter();
    let known: Vec<_> = entries.map(|it| (it.name(), it.stat.is_some())).collect();
    let expected = [
        ("below", false),
        ("linked", false),
        ("plain", true),
        ("written", false),
    ];
    assert_eq!(known, expected);
    holder.release_subtrees();
    handle.close().await.unwrap();
}

#[tokio::test]
async fn an_existing_directory_is_not_leased_and_cached_by_two_clients_at_once() {
    let (_zone, [holder, other]) = two_clients(&["/a/b/file", "/c/file"]).await;
    let cached = ino_of(&other, "/a/b").await;
    assert!(other.lease_directory(cached).await.unwrap().is_some());
    assert!(!is_leased_to(&holder, "/a/b").await);
    assert!(!is_leased_to(&holder, "/a").await);
    assert!(!other.may_miss_deferred_changes());

    assert!(is_leased_to(&holder, "/c").await);
    let leased = ino_of(&other, "/c").await;
    assert!(other.lease_directory(leased).await.unwrap().is_none());
}

/// A `Session` recalls nothing before it begins, like a request that is older than the lease.
#[tokio::test]
async fn a_commit_in_or_above_a_leased_directory_comes_after_the_deferred_changes() {
    for (leased, from, to, refusal) in [
        ("/", "file", "lock", Some(Kind::AlreadyExists)),
        ("/a/b", "a", "moved", None),
    ] {
        let (_zone, [holder, other]) = two_clients(&["/a/b/file", "/file"]).await;
        let first = holder.reserve_inodes(Ino::ROOT).await.unwrap().start;
        assert!(is_leased_to(&holder, leased).await);
        let (from, to) = ((Ino::ROOT, from), (Ino::ROOT, to));
        let moving = other.rename_at(from, to, Replace::Refuse, Durability::Relaxed);
        let answering = async {
            assert!(holder.await_subtree_recall().await);
            let changes = vec![change(1, first, make("lock", ""))];
            holder.apply_deferred(first, 0, changes).await.unwrap();
            holder.release_subtrees();
        };
        let (moved, ()) = tokio::join!(moving, answering);
        assert_eq!(moved.err().map(|error| error.kind()), refusal);
    }
}

#[tokio::test]
async fn a_removal_that_outlives_its_lease_keeps_a_file_that_was_written_since() {
    let (_zone, [holder, other]) = two_clients(&["/file", "/new"]).await;
    let seen = holder.stat("/file", At::Latest).await.unwrap();
    let (file, new) = (seen.ino.0, ino_of(&holder, "/new").await.0);
    put(&other, "/file", "theirs").await;
    let first = holder.reserve_inodes(Ino::ROOT).await.unwrap().start;
    let apply = |late: DeferredChange, version: u64| {
        holder.apply_deferred_expecting(first, 0, vec![late], HashMap::from([(1, version)]))
    };
    let remove = DeferredAction::Remove {
        at: (Ino::ROOT, "file".into()),
        directory: false,
    };
    let removal = change(1, file, remove);
    for late in [
        removal.clone(),
        change(1, new, rename("new", "file", Some(file))),
    ] {
        let refused = apply(late, seen.version).await.unwrap_err();
        assert_eq!(refused.kind(), Kind::Conflict);
        assert_eq!(text(&holder, "/file").await, "theirs");
    }
    apply(removal, seen.version + 1).await.unwrap();
    assert!(holder.stat("/file", At::Latest).await.is_err());
}

/// Allows everything, except that the holder may not do one thing with `/d/kept`.
struct AllBut(Action);

#[async_trait]
impl Authorizer for AllBut {
    async fn authorize(&self, who: &Context, action: Action, target: Target<'_>) -> Result<()> {
        let is_holder = who.request_id.as_deref() == Some("holder");
        if is_holder && action == self.0 && target.path == "/d/kept" {
            return Err(Error::denied("this file is not yours"));
        }
        Ok(())
    }

    async fn visible(&self, _: &Context, targets: &[Target<'_>]) -> Result<Vec<bool>> {
        Ok(vec![true; targets.len()])
    }

    async fn sees_all_below(&self, _: &Context, _: Target<'_>) -> bool {
        true
    }
}

#[tokio::test]
async fn a_directory_is_not_leased_to_a_key_that_may_not_change_one_of_its_entries() {
    for action in [Action::Write, Action::Delete] {
        let zone = Zone::open(
            memory_stores(),
            Arc::new(AllBut(action)),
            ZoneConfig::default(),
        );
        let paths = ["/d/free", "/d/kept", "/e/free"];
        let (_zone, [holder, other]) = two_clients_of(zone.await.unwrap(), &paths).await;
        assert!(!is_leased_to(&holder, "/d").await);
        assert!(!other.may_miss_deferred_changes());
        assert!(is_leased_to(&holder, "/e").await);
    }
}
