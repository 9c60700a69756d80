//! Creates, in the target of a merge, the files, links and directories that exist only in the fork.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::Result;

use crate::content::Stored;
use crate::history::authorship::author;
use crate::history::lineage::SourceKind;
use crate::path;
use crate::records::{InodeRecord, unreadable};
use crate::steps::{Step, put_metadata, set_author};
use crate::tx::Tx;
use crate::types::{FileKind, MkdirOptions, WriteOptions};
use crate::view::View;

/// A file, link or directory of the fork, with all its attributes and metadata except its times.
pub(super) struct NewEntry {
    /// The inode of the fork that the entry stands for.
    pub origin: u64,
    /// Whether the entry gets the [low bits](super::numbers) of that inode.
    pub keeps_number: bool,
    pub what: NewEntryKind,
    pub mode: u32,
    pub special: u32,
    pub uid: u32,
    pub gid: u32,
    pub metadata: BTreeMap<String, Bytes>,
}

pub(super) enum NewEntryKind {
    Directory,
    Link(String),
    File {
        content: Arc<Stored>,
        source: Source,
    },
}

/// The origin of a new entry, and its inode in the target.
pub(super) type Created = (u64, u64);

/// The file in the fork that a content comes from.
#[derive(Clone)]
pub(super) struct Source {
    pub ino: u64,
    pub path: String,
    /// Who wrote the content, unless the merger did.
    pub author: Option<String>,
}

impl NewEntry {
    /// Reads the entry at a path.
    pub(super) async fn of(
        view: View<'_>,
        path: &str,
        ino: u64,
        record: &InodeRecord,
    ) -> Result<Self> {
        let what = match record.file_kind() {
            FileKind::Directory => NewEntryKind::Directory,
            FileKind::Symlink => NewEntryKind::Link(target_of(record)),
            FileKind::File => NewEntryKind::File {
                content: Stored::shared(record)?.into(),
                source: Source {
                    ino,
                    path: path.to_owned(),
                    author: Some(author(record).to_owned()),
                },
            },
        };
        Ok(Self {
            origin: ino,
            keeps_number: false,
            what,
            mode: record.mode,
            special: record.special,
            uid: record.uid,
            gid: record.gid,
            metadata: view.metadata_of(ino).await?,
        })
    }

    /// Creates the entry at a path that is free.
    pub(super) async fn make(self, tx: &mut Tx<'_>, path: String) -> Result<Created> {
        self.make_as(tx, path, false).await
    }

    /// Creates the entry and its missing parent directories. A directory may already exist, because
    /// it was created as the parent of another entry.
    pub(super) async fn make_with_parents(self, tx: &mut Tx<'_>, path: String) -> Result<Created> {
        if let Some((directory, _)) = path::split(&path) {
            make_directory(tx, directory.to_owned(), true).await?;
        }
        self.make_as(tx, path, true).await
    }

    async fn make_as(self, tx: &mut Tx<'_>, path: String, exist_ok: bool) -> Result<Created> {
        tx.reserved_ino = self.keeps_number.then_some(self.origin);
        let ino = match self.what {
            NewEntryKind::Directory => make_directory(tx, path, exist_ok).await?,
            NewEntryKind::Link(target) => applied(tx, &Step::Symlink { target, path }).await?,
            NewEntryKind::File { content, source } => {
                let options = WriteOptions::default();
                write(tx, path, content, options, &source).await?
            }
        };
        tx.reserved_ino = None;
        let record = tx.inode_mut(ino).await?;
        (record.mode, record.uid, record.gid) = (self.mode, self.uid, self.gid);
        tx.set_special(ino, self.special).await?;
        for (key, value) in self.metadata {
            put_metadata(tx, ino, &key, Some(value)).await?;
        }
        Ok((self.origin, ino))
    }
}

async fn make_directory(tx: &mut Tx<'_>, path: String, exist_ok: bool) -> Result<u64> {
    let options = MkdirOptions {
        parents: exist_ok,
        exist_ok,
        ..MkdirOptions::default()
    };
    applied(tx, &Step::Mkdir { path, options }).await
}

/// Writes the content of a file of the fork, and records that file as its source.
pub(super) async fn write(
    tx: &mut Tx<'_>,
    path: String,
    content: Arc<Stored>,
    options: WriteOptions,
    source: &Source,
) -> Result<u64> {
    // Guard the source inode, so that its content is not collected before the commit.
    tx.inode(source.ino).await?;
    let step = Step::Write {
        path: path.clone(),
        content,
        options,
        source: None,
    };
    let ino = applied(tx, &step).await?;
    if let Some(author) = &source.author {
        set_author(tx.inode_mut(ino).await?, author.clone());
    }
    let source = tx.as_source(SourceKind::Merge, source.ino, &source.path);
    tx.derived(ino, &path, source);
    Ok(ino)
}

async fn applied(tx: &mut Tx<'_>, step: &Step) -> Result<u64> {
    let ino = step.apply(tx).await?;
    ino.ok_or_else(|| unreadable("inode of a name"))
}

/// Returns the target of a symbolic link.
pub(super) fn target_of(record: &InodeRecord) -> String {
    String::from_utf8_lossy(&record.inline).into_owned()
}
