//! Gives the files that an undo changes the current modification time, so that build tools notice them.

use nexus_kernel::Result;

use super::UndoKind;
use super::report::Step;
use crate::history::log::ChangeKind;
use crate::path;
use crate::tx::Tx;

/// The number of names read at a time.
const PAGE: usize = 1_000;

pub(super) async fn renew_times(tx: &mut Tx<'_>, steps: &[Step]) -> Result<()> {
    for step in steps {
        let (UndoKind::BringBack | UndoKind::RenameBack | UndoKind::RestoreContent) = step.kind
        else {
            continue;
        };
        let Some(record) = tx.loaded_inode(step.ino) else {
            continue;
        };
        if !record.is_dir() {
            tx.inode_mut(step.ino).await?.modified = tx.now.0;
        } else if let Some((replaced, _)) = tx
            .stored_name(&(record.parent, record.name.clone()))
            .copied()
            && replaced.ino != step.ino
        {
            renew_below(tx, step, replaced.ino).await?;
        }
    }
    Ok(())
}

/// Renews the files of a directory that differ from those of the directory that it replaces.
async fn renew_below(tx: &mut Tx<'_>, step: &Step, replaced: u64) -> Result<()> {
    let (view, mut stack) = (tx.view(), vec![(step.ino, replaced, step.at.0.clone())]);
    while let Some((directory, replaced, above)) = stack.pop() {
        let mut pages = view.child_pages(directory, PAGE);
        while let Some(children) = pages.next_page().await? {
            tx.caller.check_may_continue()?;
            for child in children {
                let (ino, path) = (child.dentry.ino, path::join(&above, &child.name));
                let Some((other, _)) = view.dentry(replaced, &child.name).await? else {
                    continue;
                };
                if tx.name(directory, &child.name).await? != Some(child.dentry) {
                    continue;
                }
                if child.dentry.is_dir() {
                    stack.push((ino, other.ino, path));
                } else if let [Some(own), Some(other)] = &view.inodes(&[ino, other.ino]).await?[..]
                    && own.record.etag != other.record.etag
                {
                    tx.inode_mut(ino).await?.modified = tx.now.0;
                    tx.note(ChangeKind::AttributeChange, &path, ino, directory);
                }
            }
        }
    }
    Ok(())
}
