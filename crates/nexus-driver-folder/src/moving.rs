//! Moves of files and directories to unused names.

use std::os::fd::OwnedFd;

use nexus_kernel::{Error, Result};
use nexus_store_api::ExternalObject;
use rustix::fs::RenameFlags;
use rustix::io::Errno;

use crate::draft::make_directories;
use crate::error::failed;
use crate::file_stat::EntryKind;
use crate::folder::{Folder, SplitKey, flush};

/// Moves the file that has this etag. Returns `None` if `to` is on another filesystem.
pub(crate) fn move_file(
    folder: &Folder,
    from: &str,
    etag: &str,
    to: &str,
) -> Result<Option<ExternalObject>> {
    let is_expected = |kind: &EntryKind| matches!(kind, EntryKind::File(it) if it.etag() == etag);
    let Some(old) = rename(folder, from, to, is_expected)?.and_then(EntryKind::file) else {
        return Ok(None);
    };
    // The rename changed the file's etag. If another program has already written to the file,
    // return the old etag, which no longer matches.
    let new = folder.entry_kind(SplitKey::of(to)?).ok();
    let new = new.and_then(EntryKind::file);
    let ours = new.filter(|new| new.is_same_file(&old) && new.has_content_of(&old));
    Ok(Some(ours.unwrap_or(old).object(to)))
}

pub(crate) fn move_directory(folder: &Folder, from: &str, to: &str) -> Result<()> {
    let moved = rename(folder, from, to, |kind| matches!(kind, EntryKind::Folder))?;
    moved.map(drop).ok_or_else(|| {
        Error::unsupported("the directory would move to another filesystem; move its files instead")
    })
}

/// Returns the entry as it was before the move, or `None` if `to` is on another filesystem.
fn rename(
    folder: &Folder,
    from: &str,
    to: &str,
    is_expected: impl Fn(&EntryKind) -> bool,
) -> Result<Option<EntryKind>> {
    let changed = || {
        Error::conflict(
            "another program has changed the entry or has taken its new name; list the folder again",
        )
    };
    let (from, to) = (SplitKey::of(from)?, SplitKey::of(to)?);
    let changing = folder.changing.lock();
    let old = folder.entry_kind(from)?;
    if !is_expected(&old) || !matches!(folder.entry_kind(to)?, EntryKind::Nothing) {
        return Err(changed());
    }
    make_directories(folder, to.folder).map_err(failed)?;
    let source = folder.directory(from.folder).map_err(failed)?;
    let target = folder.directory(to.folder).map_err(failed)?;
    match rename_to_unused(&source, from.name, &target, to.name) {
        Err(Errno::XDEV) => return Ok(None),
        Err(Errno::EXIST | Errno::NOTEMPTY | Errno::NOENT) => return Err(changed()),
        renamed => renamed.map_err(failed)?,
    }
    drop(changing);
    let flushed = flush(&target).and_then(|()| flush(&source));
    flushed.map_err(|errno| failed(errno).outcome_unknown())?;
    Ok(Some(old))
}

fn rename_to_unused(
    source: &OwnedFd,
    from: &str,
    target: &OwnedFd,
    to: &str,
) -> rustix::io::Result<()> {
    match rustix::fs::renameat_with(source, from, target, to, RenameFlags::NOREPLACE) {
        // Some filesystems, such as NFS, lack this flag. The caller has just checked the name.
        Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => {
            rustix::fs::renameat(source, from, target, to)
        }
        renamed => renamed,
    }
}
