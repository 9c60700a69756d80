//! The step that creates directories.

use nexus_kernel::Result;
use nexus_service_api::Action;

use super::helpers::Slot;
use crate::errors::exists;
use crate::log::ChangeKind;
use crate::resolve::End;
use crate::tx::Tx;
use crate::types::{FileKind, MkdirOptions};

pub(crate) const DIRECTORY_MODE: u32 = 0o755;

pub(super) async fn mkdir(tx: &mut Tx<'_>, path: &str, options: &MkdirOptions) -> Result<u64> {
    let place = tx.resolve(path, true).await?;
    match place.end {
        End::Found(dentry) => {
            if tx.caller.is_hidden(&place).await? {
                tx.permit(Action::Create, &place).await?;
            }
            let directory = place.kind() == Some(FileKind::Directory);
            if !(directory && options.exist_ok) {
                return Err(exists(&place.path));
            }
            tx.inode(dentry.ino).await?;
            Ok(dentry.ino)
        }
        End::Blocked | End::Circle | End::Mount => {
            tx.permit(Action::Create, &place).await?;
            Err(place.obstacle())
        }
        End::Missing(_) => {
            tx.permit(Action::Create, &place).await?;
            let Slot { parent, name } = tx.slot(&place, options.parents).await?;
            Box::pin(tx.warn_of_new_directory(&place, None)).await?;
            let mode = options.mode.unwrap_or(DIRECTORY_MODE);
            make_directory(tx, parent, &name, &place.path, mode).await
        }
    }
}

/// Creates one directory and logs the change. The name must be unused.
pub(crate) async fn make_directory(
    tx: &mut Tx<'_>,
    parent: u64,
    name: &str,
    path: &str,
    mode: u32,
) -> Result<u64> {
    let ino = create_directory(tx, parent, name, mode).await?;
    tx.note(ChangeKind::DirCreate, path, ino, parent);
    Ok(ino)
}

/// Works like [`make_directory`], but leaves logging the change to the caller.
pub(super) async fn create_directory(
    tx: &mut Tx<'_>,
    parent: u64,
    name: &str,
    mode: u32,
) -> Result<u64> {
    let ino = tx.new_ino(parent).await?;
    let record = tx.blank(FileKind::Directory, mode, parent, name);
    tx.create_named(ino, record).await
}
