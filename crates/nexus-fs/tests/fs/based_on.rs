//! Tests whole-file writes that are based on an outdated version of the file.

use nexus_fs::{At, Etag, MoveOptions, Session, WriteOptions};
use nexus_kernel::Kind;

use crate::support::fresh;

async fn put(files: &Session, path: &str, text: &str) -> Etag {
    let text = text.as_bytes().to_vec();
    let written = files.write(path, text.into(), WriteOptions::default());
    written.await.unwrap().into_stat().etag.unwrap()
}

async fn text(files: &Session) -> String {
    let file = files.read("/f", At::Latest).await.unwrap();
    String::from_utf8(file.bytes.into()).unwrap()
}

async fn write(files: &Session, text: &str, base: Etag) -> nexus_kernel::Result<bool> {
    let text = text.as_bytes().to_vec();
    let written = files.write_based_on("/f", text.into(), base, WriteOptions::default());
    written.await.map(|written| written.merged)
}

/// A write that is based on earlier content keeps the lines that others have written since.
#[tokio::test]
async fn a_stale_copy_is_merged_with_what_others_wrote() {
    let (_zone, files) = fresh().await;
    let read = put(&files, "/f", "a\nb\nc\nd\ne\n").await;
    assert!(!write(&files, "A\nb\nc\nd\ne\n", read).await.unwrap());
    assert!(write(&files, "a\nb\nc\nd\nE\n", read).await.unwrap());
    assert_eq!(text(&files).await, "A\nb\nc\nd\nE\n");
}

/// A file that an editor saved by renaming a new file over it is merged like any other change.
#[tokio::test]
async fn a_file_that_was_replaced_is_merged_too() {
    let (_zone, files) = fresh().await;
    let read = put(&files, "/f", "a\nb\nc\n").await;
    put(&files, "/f.new", "a\nb\nC\n").await;
    let replaced = files.rename("/f.new", "/f", MoveOptions::default());
    replaced.await.unwrap();
    assert!(write(&files, "A\nb\nc\n", read).await.unwrap());
    assert_eq!(text(&files).await, "A\nb\nC\n");
}

/// Where both changed the same lines, or a file is no text, the write is refused and tells what is there.
#[tokio::test]
async fn what_does_not_fit_together_is_refused() {
    let (_zone, files) = fresh().await;
    for (before, theirs, ours) in [("a\n", "b\n", "c\n"), ("\0a", "\0b", "\0c")] {
        let read = put(&files, "/f", before).await;
        let current = put(&files, "/f", theirs).await;
        let error = write(&files, ours, read).await.unwrap_err();
        assert_eq!(error.kind(), Kind::Conflict);
        assert_eq!(error.fact("current_etag"), Some(&*current.to_string()));
        assert_eq!(text(&files).await, theirs);
    }
    let unknown = Etag::of(nexus_fs::HashAlgorithm::Blake3, b"never there");
    assert_eq!(
        write(&files, "d\n", unknown).await.unwrap_err().kind(),
        Kind::Conflict
    );
}
