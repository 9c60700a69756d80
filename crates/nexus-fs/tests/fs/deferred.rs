//! Applies deferred changes as a mount does that repeats its calls, stalls, or cheats.

use nexus_fs::{At, DeferredAction, DeferredChange, Ino, NewInode, NewKind, ZoneConfig};
use nexus_kernel::{Kind, Timestamp};

use crate::deltas::Bench;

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
