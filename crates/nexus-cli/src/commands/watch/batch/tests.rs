//! Tests how `nexus watch` groups changes into batches.

use nexus_client::{Change, ChangeKind, FileKind, Revision, Timestamp};

use super::*;

fn change(sequence: usize, path: &str, old_path: Option<&str>) -> Change {
    Change {
        sequence: u32::try_from(sequence).expect("there are few"),
        kind: ChangeKind::FileWrite,
        path: path.into(),
        old_path: old_path.map(Into::into),
        ino: 2,
        file_kind: FileKind::File,
        version: 1,
        etag: None,
        size: 1,
        parent: 1,
        old_parent: None,
        lease: None,
        subject: None,
    }
}

fn record(revision: u64, changes: Vec<Change>) -> Record {
    Record {
        revision: Revision(revision),
        time: Timestamp(0),
        actor: "user:a".into(),
        on_behalf_of: None,
        key_id: None,
        session: None,
        program: None,
        request_id: None,
        operation: None,
        about: Vec::new(),
        service_rows: Vec::new(),
        authors: Vec::new(),
        changes,
    }
}

#[test]
fn a_batch_has_each_path_once_and_every_change() {
    let mut gathered = ChangeQueue::default();
    gathered.add(
        &record(7, vec![change(0, "/a", None), change(1, "/b", Some("/a"))]),
        "root",
    );
    gathered.add(&record(8, vec![change(0, "/b", None)]), "root");
    let batch = gathered.take();
    assert_eq!(batch.paths, ["/a", "/b"]);
    assert_eq!(batch.events.lines().count(), 3);
    assert_eq!(batch.until, Revision(8).into());
    assert!(gathered.is_empty() && gathered.bytes == 0);
}

/// More paths than a command can take are handed over in several batches, without a gap.
#[test]
fn what_does_not_fit_is_the_next_batch() {
    let path = |i| format!("/{i:04}{}", "x".repeat(1_000));
    let changes = (0..100).map(|i| change(i, &path(i), None)).collect();
    let mut gathered = ChangeQueue::default();
    gathered.add(&record(7, changes), "root");
    let first = gathered.take();
    assert_eq!(first.paths.len(), 65);
    let in_the_middle = FeedPosition {
        revision: Revision(7),
        sequence: Some(64),
    };
    assert_eq!(first.until, in_the_middle);
    let rest = gathered.take();
    assert_eq!(
        [first.paths, rest.paths].concat(),
        (0..100).map(path).collect::<Vec<_>>()
    );
    assert_eq!(rest.until, Revision(7).into());
}
