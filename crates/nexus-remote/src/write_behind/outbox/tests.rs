use nexus_types::{NewInode, NewKind};

use super::*;

const TOP: u64 = 2;

fn push(outbox: &mut Outbox, ino: u64, action: DeferredAction) {
    outbox.push(
        (&Caller::default(), 1),
        Ino(ino),
        action,
        None,
        Timestamp(0),
    );
}

fn make(parent: u64) -> DeferredAction {
    let new = NewInode {
        kind: NewKind::File,
        mode: 0,
        uid: 0,
        gid: 0,
    };
    let (at, content) = ((Ino(parent), "name".into()), Bytes::new());
    DeferredAction::Make {
        at,
        new,
        content,
        written: None,
    }
}

fn fill() -> DeferredAction {
    DeferredAction::Fill("content".into())
}

fn inos(changes: &[DeferredChange]) -> Vec<u64> {
    changes.iter().map(|change| change.ino.0).collect()
}

#[tokio::test]
async fn a_content_joins_the_creation_of_its_file_unless_that_is_being_sent() {
    let mut outbox = Outbox::default();
    push(&mut outbox, 10, make(TOP));
    outbox.begin_batch();
    push(&mut outbox, 11, make(TOP));
    push(&mut outbox, 10, fill());
    push(&mut outbox, 11, fill());
    outbox.applied(u64::MAX);
    let batch = outbox.begin_batch().unwrap();
    assert_eq!((inos(&batch.changes), batch.after), (vec![11, 10], 1));
    assert!(batch.changes.iter().all(|change| bytes_of(change) == 7));
    outbox.applied(u64::MAX);
    assert_eq!(
        (outbox.done(), outbox.pending(Ino(TOP)), outbox.bytes),
        (3, None, 0)
    );
}

#[tokio::test]
async fn a_file_whose_content_was_refused_replaces_no_other() {
    let mut outbox = Outbox::default();
    let replace = DeferredAction::Rename {
        from: (Ino(TOP), "new".into()),
        to: (Ino(TOP), "old".into()),
        replaced: Some(Ino(9)),
    };
    for (ino, action) in [(8, make(TOP)), (10, fill()), (11, make(TOP)), (10, replace)] {
        push(&mut outbox, ino, action);
    }
    outbox.begin_batch();
    outbox.applied(2);
    assert_eq!(inos(&outbox.discard_oldest()), [10, 10]);
    assert_eq!(inos(&outbox.begin_batch().unwrap().changes), [11]);
}

#[tokio::test]
async fn everything_below_a_refused_directory_is_discarded() {
    let mut outbox = Outbox::default();
    for (ino, parent) in [(10, TOP), (11, 10), (12, TOP), (13, 11)] {
        push(&mut outbox, ino, make(parent));
    }
    assert_eq!(inos(&outbox.discard_oldest()), [10, 11, 13]);
    assert_eq!((outbox.done(), outbox.pending(Ino(10))), (2, None));
}
