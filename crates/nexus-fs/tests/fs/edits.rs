use nexus_fs::edit::Edit;
use nexus_fs::{At, EditOptions, Session, WriteOptions};
use nexus_kernel::Kind;

use crate::support::fresh;

fn edits(old: &str, new: &str) -> Vec<Edit> {
    vec![Edit {
        old: old.into(),
        new: new.into(),
        ..Edit::default()
    }]
}

async fn write(files: &Session, bytes: &'static [u8]) {
    let written = files
        .write("/f", bytes.into(), WriteOptions::default())
        .await;
    written.unwrap();
}

/// An edit that quotes outdated text never overwrites another agent's change to that text.
#[tokio::test]
async fn a_stale_edit_is_refused() {
    let (_zone, files) = fresh().await;
    write(&files, b"host = a\nport = 8080\n").await;
    let options = EditOptions::default();
    let first = files
        .edit("/f", &edits("port = 8080", "port = 8081"), options)
        .await
        .unwrap();
    assert!(first.applied);
    let second = files
        .edit("/f", &edits("port = 8080", "port = 9090"), options)
        .await
        .unwrap();
    assert!(!second.applied && second.revision.is_none());
    let problem = second.problem.unwrap();
    assert!(
        problem.contains("line 2 has `8081` where the edit has `8080`"),
        "{problem}"
    );
    let left = files.read("/f", At::Latest).await.unwrap().bytes;
    assert_eq!(left, "host = a\nport = 8081\n");
}

/// A file in UTF-16 with a byte order mark is edited as text and stays in UTF-16.
#[tokio::test]
async fn utf_16_stays_utf_16() {
    let (_zone, files) = fresh().await;
    write(&files, b"\xff\xfea\0\r\0\n\0b\0\r\0\n\0").await;
    let options = EditOptions::default();
    let edited = files
        .edit("/f", &edits("b", "c\nd"), options)
        .await
        .unwrap();
    assert!(edited.applied && edited.diff.contains("-b\r\n+c\r\n+d\r\n"));
    let left = files.read("/f", At::Latest).await.unwrap().bytes;
    assert_eq!(
        left,
        b"\xff\xfea\0\r\0\n\0c\0\r\0\n\0d\0\r\0\n\0".as_slice()
    );
}

/// A file that mixes encodings is refused, and the error says where it is no UTF-8.
#[tokio::test]
async fn mixed_encodings_are_refused_with_their_place() {
    let (_zone, files) = fresh().await;
    write(&files, b"one caf\xc3\xa9\ncaf\xe9\n").await;
    let refused = files
        .edit("/f", &edits("one", "1"), EditOptions::default())
        .await
        .unwrap_err();
    assert_eq!(refused.kind(), Kind::InvalidArgument);
    assert_eq!(
        (refused.fact("path"), refused.fact("line")),
        (Some("/f"), Some("2"))
    );
}
