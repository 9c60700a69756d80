//! The step that removes files, links and directories.

use nexus_kernel::{Error, Result};
use nexus_service_api::Action;

use super::write::check_present;
use crate::errors::not_a_directory;
use crate::forks::{is_forked, part_of};
use crate::log::ChangeKind;
use crate::records::{DentryRecord, kind_of};
use crate::resolve::ResolvedPath;
use crate::tx::Tx;
use crate::types::{FileKind, Precondition, RemoveOptions};
use crate::view::Child;

/// The number of names to read at a time when checking whether a fork's directory is empty.
const FORKED_PAGE: usize = 256;

pub(super) async fn remove(
    tx: &mut Tx<'_>,
    path: &str,
    options: &RemoveOptions,
    only_directory: bool,
) -> Result<()> {
    let place = tx.resolve(path, false).await?;
    remove_place(tx, &place, options, only_directory).await
}

pub(super) async fn remove_place(
    tx: &mut Tx<'_>,
    place: &ResolvedPath<'_>,
    options: &RemoveOptions,
    only_directory: bool,
) -> Result<()> {
    tx.permit(Action::Delete, place).await?;
    let dentry = place.found()?;
    let Some((parent, name)) = Tx::name_of(place) else {
        return Err(Error::invalid(
            "the root directory cannot be removed; remove its contents instead",
        ));
    };
    tx.name(parent, name).await?;
    check_etag(tx, dentry.ino, options, &place.path).await?;
    if place.kind() != Some(FileKind::Directory) {
        if only_directory {
            return Err(not_a_directory(&place.path));
        }
        tx.note(ChangeKind::FileDelete, &place.path, dentry.ino, parent);
        return unlink(tx, parent, name, dentry).await;
    }
    tx.note(ChangeKind::DirDelete, &place.path, dentry.ino, parent);
    if options.recursive && !is_empty(tx, dentry.ino).await? {
        tx.permit_below(Action::Delete, place).await?;
        return detach(tx, parent, name, dentry).await;
    }
    remove_empty(tx, parent, name, dentry.ino, &place.path).await
}

/// Loads the inode, and checks its etag if the caller supplied one.
async fn check_etag(tx: &mut Tx<'_>, ino: u64, options: &RemoveOptions, path: &str) -> Result<()> {
    match (options.if_match, tx.inode(ino).await?) {
        (Some(etag), Some(record)) => check_present(&Precondition::Etag(etag), record, path),
        // If the inode is already gone, the removal itself detects that.
        _ => Ok(()),
    }
}

/// Removes a whole tree from the namespace in one step. A background task purges its rows later
/// (see `purge`).
pub(super) async fn detach(
    tx: &mut Tx<'_>,
    parent: u64,
    name: &str,
    dir: DentryRecord,
) -> Result<()> {
    tx.set_name(parent, name, None).await?;
    tx.detach(dir.ino);
    Ok(())
}

/// Removes a directory, which must be empty.
pub(super) async fn remove_empty(
    tx: &mut Tx<'_>,
    parent: u64,
    name: &str,
    dir: u64,
    path: &str,
) -> Result<()> {
    if !stays_empty(tx, dir).await? {
        return Err(Error::not_empty(
            "the directory is not empty; empty it, or remove it recursively (-r)",
        )
        .with("path", path));
    }
    tx.set_name(parent, name, None).await?;
    if part_of(parent) != part_of(dir) {
        // This may have been the last name that pointed into a fork, whose origin can then be
        // unpinned.
        tx.detach(dir);
    }
    clear_metadata(tx, dir).await?;
    tx.remove_inode(dir).await
}

/// Works like [`is_empty`], and adds guards so that the commit fails if an entry is added first.
#[nexus_macros::declare_send]
pub async fn stays_empty(tx: &mut Tx<'_>, dir: u64) -> Result<bool> {
    if is_forked(dir) {
        tx.watch_names(dir).await?;
        return is_empty(tx, dir).await;
    }
    let empty = is_empty(tx, dir).await?;
    if empty {
        tx.must_be_empty(dir);
    }
    Ok(empty)
}

/// Returns whether a directory is empty, including the effects of this transaction.
#[nexus_macros::declare_send]
pub async fn is_empty(tx: &Tx<'_>, dir: u64) -> Result<bool> {
    let (gone, made): (Vec<_>, Vec<_>) = tx.pending_names(dir).partition(|(_, exists)| !exists);
    // The files below a mount point of a fork are deleted with it.
    if !made.is_empty() || is_forked(dir) && tx.tree().mounts.contains(dir) {
        return Ok(false);
    }
    if tx.tree().mounts.is_subzone(dir) {
        return tx.tree().mounts.files()?.is_empty(dir).await;
    }
    let view = tx.view();
    // A listing skips whiteouts, and a fork's directory can have many.
    let more = if is_forked(dir) { FORKED_PAGE } else { 1 };
    let mut after: Option<String> = None;
    loop {
        let page = view
            .children(dir, after.as_deref(), gone.len() + more)
            .await?;
        let (stored, last) = page;
        let is_gone = |child: &Child| gone.iter().any(|(name, _)| *name == child.name);
        if !stored.iter().all(is_gone) {
            return Ok(false);
        }
        if last.is_none() {
            return Ok(true);
        }
        after = last;
    }
}

/// Removes one name of a file or symbolic link. Removing the last name also removes the inode.
#[nexus_macros::declare_send]
pub async fn unlink(tx: &mut Tx<'_>, parent: u64, name: &str, dentry: DentryRecord) -> Result<()> {
    assert_ne!(kind_of(dentry.kind).ok(), Some(FileKind::Directory));
    tx.set_name(parent, name, None).await?;
    let now = tx.now.0;
    let record = tx.inode_mut(dentry.ino).await?;
    record.links = record.links.saturating_sub(1);
    record.changed = now;
    if record.links > 0 {
        return drop_name(tx, dentry.ino, parent, name).await;
    }
    if !tx.begin_removal(dentry.ino) {
        // The inode is open, so closing its last handle removes it; see `handles`.
        tx.leave_orphan(dentry.ino).await?;
        return Ok(());
    }
    clear_metadata(tx, dentry.ino).await?;
    tx.remove_inode(dentry.ino).await
}

/// Updates an inode's record of its names after one of several names is removed.
#[nexus_macros::declare_send]
pub async fn drop_name(tx: &mut Tx<'_>, ino: u64, parent: u64, name: &str) -> Result<()> {
    let record = tx.inode_mut(ino).await?;
    if record.parent != parent || record.name != name {
        tx.set_other_name(ino, parent, name, false);
        return Ok(());
    }
    // If there is no other name, the inode has changed since it was read, and the commit will fail.
    if let Some((parent, name)) = tx.other_name(ino).await? {
        tx.set_other_name(ino, parent, &name, false);
        let record = tx.inode_mut(ino).await?;
        (record.parent, record.name) = (parent, name);
    }
    Ok(())
}

/// Removes all custom metadata of an inode that is being removed.
#[nexus_macros::declare_send]
pub async fn clear_metadata(tx: &mut Tx<'_>, ino: u64) -> Result<()> {
    for key in tx.metadata_keys(ino).await?.clone() {
        tx.set_metadata(ino, &key, None).await?;
    }
    Ok(())
}
