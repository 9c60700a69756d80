//! Rewrites the file as a copy that contains only the live rows, in order to erase deleted data or to
//! free its space.
//!
//! redb leaves deleted values in freed pages and in the unused ends of live ones. A copy has neither, needs only redb's
//! public interface, and replaces the file by one rename, so a crash leaves the old file or the new one.
//!
//! The rows are copied a slice at a time, each from the newest state of the file. The changes that reach the file meanwhile
//! are applied to the copy too, so commits need to wait only for the last step.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Error, Result};
use redb::{
    Key, ReadTransaction, ReadableDatabase, ReadableTable, TableDefinition, Value, WriteTransaction,
};

use crate::config::RedbConfig;
use crate::layers::FileRows;
use crate::layout::{FACTS, RECENT};
use crate::memtable::Memtable;
use crate::open::{self, Opened, file_and_copy, remove_unfinished_copy};
use crate::{batch, damage, error};

/// A state of the file that is being copied.
pub(crate) struct Source {
    pub(crate) rows: Arc<FileRows>,
    pub(crate) opened: Arc<Opened>,
    /// The changes between the previous state and this one, oldest first.
    pub(crate) changes: Vec<Memtable>,
}

/// An unfinished copy beside the file.
pub(crate) struct FileCopy {
    opened: Opened,
    slice_bytes: usize,
    /// The key at which the next slice starts, or `None` after the last one.
    next: Option<Bytes>,
    unfinished: RemoveOnDrop,
}

/// Removes the copy of this file, unless it has replaced the file.
struct RemoveOnDrop(PathBuf);

impl Drop for RemoveOnDrop {
    fn drop(&mut self) {
        if let Err(cause) = remove_unfinished_copy(&self.0) {
            tracing::warn!(%cause, "could not delete an unfinished copy of the metastore; it will be deleted at \
                 the next start");
        }
    }
}

impl FileCopy {
    pub(crate) fn begin(config: &RedbConfig) -> Result<Self> {
        let unfinished = RemoveOnDrop(config.path.clone());
        let create = || {
            let (file, copy) = file_and_copy(&config.path)?;
            let mut options = File::options();
            options.read(true).write(true).create_new(true).mode(0o600);
            let copy = options.open(copy)?;
            copy.set_permissions(fs::metadata(file)?.permissions())?;
            Ok(copy)
        };
        Ok(Self {
            opened: open::empty_file(config, create().map_err(failed)?)?,
            slice_bytes: config.memtable_bytes_max,
            next: Some(Bytes::new()),
            unfinished,
        })
    }

    pub(crate) fn has_all_slices(&self) -> bool {
        self.next.is_none()
    }

    /// Applies the changes of `source`, and copies the next slice of its rows.
    pub(crate) fn advance(&mut self, source: &Source) -> Result<()> {
        let copied = damage::caught(|| {
            let mut slice = Memtable::default();
            if let Some(start) = &self.next {
                (slice, self.next) = source.rows.slice(start, self.slice_bytes)?;
            }
            let to = self.opened.db().begin_write()?;
            batch::write_rows(&to, &Vec::from_iter(source.changes.iter().chain([&slice])))?;
            Ok::<_, redb::Error>(to.commit()?)
        });
        copied.map_err(error::storage)
    }

    /// Completes a copy that has all slices, and renames it over the file, which must not be written
    /// meanwhile. The write-ahead log then belongs to the copy. Also returns the folder, which must be
    /// synced to make the rename durable.
    pub(crate) fn finish(self, source: &Source) -> Result<(Opened, FileRows, File)> {
        let (old, new) = (&source.opened, self.opened);
        let copied = damage::caught(|| {
            let (from, mut to) = (old.db().begin_read()?, new.db().begin_write()?);
            to.set_quick_repair(true);
            batch::write_rows(&to, &Vec::from_iter(&source.changes))?;
            copy_table(&from, &to, FACTS)?;
            copy_table(&from, &to, RECENT)?;
            to.commit()?;
            FileRows::newest(new.db(), new.readers())
        });
        let rows = copied.map_err(error::storage)?;
        new.checks
            .set_wal_mark(&old.checks.wal_mark().map_err(failed)?);
        Ok((new, rows, replace(&self.unfinished.0)?))
    }
}

fn copy_table<K: Key + 'static, V: Value + 'static>(
    from: &ReadTransaction,
    to: &WriteTransaction,
    table: TableDefinition<'_, K, V>,
) -> Result<(), redb::Error> {
    let (from, mut to) = (from.open_table(table)?, to.open_table(table)?);
    for row in ReadableTable::iter(&from)? {
        let (key, value) = row?;
        to.insert(key.value(), value.value())?;
    }
    Ok(())
}

/// Renames the copy over the file. Returns their folder.
fn replace(path: &Path) -> Result<File> {
    let rename = || {
        let (file, copy) = file_and_copy(path)?;
        let folder = File::open(file.with_file_name("."))?;
        fs::rename(copy, file)?;
        Ok(folder)
    };
    rename().map_err(failed)
}

fn failed(cause: io::Error) -> Error {
    Error::unavailable(
        "the metastore file cannot be rewritten; check the free space and permissions of its folder",
    )
    .with("cause", cause)
}
