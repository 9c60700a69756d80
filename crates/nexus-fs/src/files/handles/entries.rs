//! Converts the stored entries of a directory for a listing by inode number.

use nexus_kernel::Result;

use crate::files::read::stat_of;
use crate::forks::is_forked;
use crate::path;
use crate::places::gone;
use crate::records::kind_of;
use crate::types::{DirEntry, Ino};
use crate::view::{Child, View};

/// Converts a page of a directory. A pipe or socket gets its attributes, which hold its type.
pub(super) async fn listed(
    view: &View<'_>,
    directory: &str,
    children: Vec<Child>,
) -> Result<Vec<DirEntry>> {
    let mut entries = Vec::with_capacity(children.len());
    for Child { name, dentry } in children {
        let mut stat = None;
        if dentry.is_special
            && let Some(inode) = view.inode(dentry.ino).await?
        {
            stat = Some(stat_of(view, dentry.ino, &inode).await?);
        }
        entries.push(DirEntry {
            path: path::join(directory, &name),
            ino: Ino(dentry.ino),
            kind: kind_of(dentry.kind)?,
            stat,
        });
    }
    Ok(entries)
}

/// Fails if a directory in which nothing was found is gone, because an update of its fork has renumbered it.
/// The mount then looks its path up again.
pub(super) async fn check_not_renumbered(view: &View<'_>, dir: Ino) -> Result<()> {
    if is_forked(dir.0) && view.inode(dir.0).await?.is_none() {
        return Err(gone(dir.0));
    }
    Ok(())
}
