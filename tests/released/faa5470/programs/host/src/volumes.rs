//! The same work on a local and on a remote volume, with the types of `nexus-fs`.

use std::sync::Arc;

use bytes::Bytes;
use futures::TryStreamExt;
use nexus_fs::{
    At, DirEntry, FileKind, Ino, KeyPresence, NewInode, NewKind, OpenMode, Record, Replace, SetAttributes, Stat,
    Version,
};
use nexus_fuse::{Caller, Name, Volume, VolumeFile};
use nexus_kernel::{Kind, Result};

pub async fn exercise(volume: Arc<dyn Volume>, name: &str) -> Result<()> {
    let volume = volume.acting_for(&Caller { session: Some("run-1".into()), program: Some("editor".into()) });
    let before = volume.revision().await?;
    let new = |kind| NewInode { kind, mode: 0o755, uid: 0, gid: 0 };
    let directory: Stat = volume.make((Ino::ROOT, name), new(NewKind::Directory)).await?;
    let draft: Name<'_> = (directory.ino, "draft");
    let ino = volume.make(draft, new(NewKind::File)).await?.ino;

    let file: Arc<dyn VolumeFile> = volume.open(ino, OpenMode::ReadWrite, false).await?;
    file.write(Some(0), Bytes::from("hello")).await?;
    file.fsync().await?;
    assert_eq!((file.ino(), file.read(1, 3).await?), (ino, Bytes::from("ell")));
    file.close().await?;
    let written = volume.revision().await?;

    let set = SetAttributes { mode: Some(0o600), uid: None, gid: None, accessed: None, modified: None, size: None };
    assert_eq!(volume.setattr(ino, set).await?.mode, 0o600);
    volume.set_metadata_value(ino, "colour", Some("red".into()), KeyPresence::Absent).await?;
    assert_eq!(volume.metadata_value(ino, "colour").await?, "red");
    volume.rename(draft, (directory.ino, "final"), Replace::default()).await?;
    assert_eq!(volume.lookup(draft).await.unwrap_err().kind(), Kind::NotFound);

    let entries: Vec<DirEntry> = volume.readdir(directory.ino, None, 10, true).await?;
    assert_eq!((entries.len(), entries[0].name(), entries[0].kind), (1, "final", FileKind::File));
    let versions: Vec<Version> = volume.versions(ino, 10).await?;
    assert!(versions.iter().any(|version| version.current && version.size == 5));
    let past = volume.as_of(At::Revision(written)).await?;
    assert!(past.is_past());
    assert_eq!(past.lookup(draft).await?.size, 5);
    let first: Option<Record> = volume.changes(before).try_next().await?;
    assert!(first.expect("the feed has no end").revision > before);
    volume.sync().await
}
