//! Rewrites the file as a copy that contains only the live rows, in order to erase deleted data.
//!
//! redb leaves deleted values in freed pages and in the unused ends of live ones. A copy has neither, needs only redb's
//! public interface, and replaces the file by one rename, so a crash leaves the old file or the new one.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};
use redb::{
    Database, Key, ReadTransaction, ReadableDatabase, ReadableTable, TableDefinition, Value,
    WriteTransaction,
};

use crate::config::RedbConfig;
use crate::layout::{FACTS, RECENT, ROWS};
use crate::open::{self, Opened, remove_if_there, with_suffix};
use crate::{damage, error};

/// Returns the real path of the file, with symbolic links resolved, and the path of its copy.
fn paths(path: &Path) -> io::Result<(PathBuf, PathBuf)> {
    let file = path.canonicalize()?;
    let copy = with_suffix(&file, ".rewritten");
    Ok((file, copy))
}

/// Removes a copy that a crash or a failure left behind.
pub(crate) fn remove_unfinished(path: &Path) -> io::Result<()> {
    remove_if_there(&paths(path)?.1)
}

/// Writes a durable copy beside the file, and opens it. No commit may run meanwhile.
pub(crate) fn copy(from: &Database, config: &RedbConfig) -> Result<Opened> {
    let create = || {
        let (file, copy) = paths(&config.path)?;
        let mut options = File::options();
        options.read(true).write(true).create_new(true).mode(0o600);
        let copy = options.open(copy)?;
        copy.set_permissions(fs::metadata(file)?.permissions())?;
        Ok(copy)
    };
    let opened = open::empty_file(config, create().map_err(failed)?)?;
    let copied = damage::caught(|| {
        let (from, to) = (from.begin_read()?, opened.db().begin_write()?);
        copy_table(&from, &to, ROWS)?;
        copy_table(&from, &to, FACTS)?;
        copy_table(&from, &to, RECENT)?;
        Ok::<_, redb::Error>(to.commit()?)
    });
    copied.map_err(error::storage)?;
    Ok(opened)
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

/// Renames the copy over the file. Returns their folder, which must be synced to make the rename
/// durable.
pub(crate) fn replace(path: &Path) -> Result<File> {
    let rename = || {
        let (file, copy) = paths(path)?;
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
