//! The requests that look up, create, rename, link and remove directory entries.

use std::ffi::OsStr;
use std::path::Path;

use fuser::{Errno, INodeNo, RenameFlags};
use nexus_kernel::Kind;
use nexus_types::{FileKind, Ino, NewInode, NewKind, Replace, SpecialFile, Stat};
use rustix::fs::FileType;

use crate::bridge::FuseResult;
use crate::kernel_names::Key;
use crate::mounted::Core;

const SET_GROUP_ID: u32 = 0o2000;

/// The owner and mode of a new inode, with the umask already applied.
#[derive(Clone, Copy)]
pub(crate) struct Creator {
    pub uid: u32,
    pub gid: u32,
    pub mode: u32,
}

impl Core {
    /// Looks up a name. Returns `None` if it does not exist.
    pub(crate) async fn lookup(&self, parent: INodeNo, name: &OsStr) -> FuseResult<Option<Stat>> {
        match self.volume.lookup((Ino(parent.0), text(name)?)).await {
            Ok(stat) => Ok(Some(stat)),
            // A missing parent (the fact `ino`) stays an error, because another directory may have
            // replaced it.
            Err(error) if error.kind() == Kind::NotFound && error.fact("ino").is_none() => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Creates a directory. A desktop's trash is refused, because the files that are deleted from
    /// restricted directories would be moved there, and get the roles of the root.
    pub(crate) async fn mkdir(
        &self,
        parent: INodeNo,
        name: &OsStr,
        by: Creator,
    ) -> FuseResult<Stat> {
        if Ino(parent.0) == Ino::ROOT && is_desktop_trash(name) {
            tracing::warn!(
                ?name,
                "refused a trash, in which others could read restricted files; delete the files \
                 instead, which `nexus undo` can revert"
            );
            return Err(Errno::EPERM.into());
        }
        self.make(parent, name, NewKind::Directory, by).await
    }

    /// Creates a regular file, a named pipe or a socket. The kernel itself carries the data of the
    /// last two. Devices are refused, because their numbers have no meaning on another machine.
    pub(crate) async fn mknod(
        &self,
        parent: INodeNo,
        name: &OsStr,
        by: Creator,
    ) -> FuseResult<Stat> {
        match FileType::from_raw_mode(by.mode) {
            FileType::RegularFile | FileType::Fifo | FileType::Socket => {
                self.make(parent, name, NewKind::File, by).await
            }
            _ => Err(Errno::EPERM.into()),
        }
    }

    pub(crate) async fn symlink(
        &self,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        by: Creator,
    ) -> FuseResult<Stat> {
        let target = text(target.as_os_str())?.to_owned();
        self.make(parent, name, NewKind::Symlink(target), by).await
    }

    pub(crate) async fn make(
        &self,
        parent: INodeNo,
        name: &OsStr,
        kind: NewKind,
        by: Creator,
    ) -> FuseResult<Stat> {
        self.check_writable()?;
        let (name, parent) = (text(name)?, Ino(parent.0));
        let directory = self.volume.getattr(parent).await?;
        let inherits = directory.mode & SET_GROUP_ID != 0;
        let passes_on = inherits && kind == NewKind::Directory;
        let type_bits = SpecialFile::of_mode(by.mode).map_or(0, SpecialFile::type_bits);
        let new = NewInode {
            mode: type_bits | (by.mode & 0o7777) | if passes_on { SET_GROUP_ID } else { 0 },
            uid: by.uid,
            gid: if inherits { directory.gid } else { by.gid },
            kind,
        };
        Ok(self.volume.make((parent, name), new).await?)
    }

    pub(crate) async fn unlink(&self, parent: INodeNo, name: &OsStr) -> FuseResult<()> {
        self.check_writable()?;
        self.volume.unlink((Ino(parent.0), text(name)?)).await?;
        self.kernel_names.removed(&key(parent, name));
        Ok(())
    }

    pub(crate) async fn rmdir(&self, parent: INodeNo, name: &OsStr) -> FuseResult<()> {
        self.check_writable()?;
        self.volume.rmdir((Ino(parent.0), text(name)?)).await?;
        self.kernel_names.removed(&key(parent, name));
        Ok(())
    }

    pub(crate) async fn rename(
        &self,
        from: (INodeNo, &OsStr),
        to: (INodeNo, &OsStr),
        flags: RenameFlags,
    ) -> FuseResult<()> {
        self.check_writable()?;
        let replace = match flags {
            RenameFlags::RENAME_NOREPLACE => Replace::Refuse,
            RenameFlags::RENAME_EXCHANGE => Replace::Exchange,
            none if none.is_empty() => Replace::Allow,
            _ => return Err(Errno::EINVAL.into()),
        };
        let (old, new) = (key(from.0, from.1), key(to.0, to.1));
        let from = (Ino(from.0.0), text(from.1)?);
        let to = (Ino(to.0.0), text(to.1)?);
        let names = &self.kernel_names;
        names.set_moving([&old, &new], true);
        let renamed = self.volume.rename(from, to, replace).await;
        match &renamed {
            Ok(()) => names.renamed(old, new, replace == Replace::Exchange),
            Err(_) => names.set_moving([&old, &new], false),
        }
        Ok(renamed?)
    }

    pub(crate) async fn link(&self, ino: INodeNo, to: INodeNo, name: &OsStr) -> FuseResult<Stat> {
        self.check_writable()?;
        Ok(self
            .volume
            .link(Ino(ino.0), (Ino(to.0), text(name)?))
            .await?)
    }

    pub(crate) async fn readlink(&self, ino: INodeNo) -> FuseResult<String> {
        let stat = self.getattr(ino).await?;
        debug_assert_eq!(stat.kind, FileKind::Symlink);
        Ok(stat.target.ok_or(Errno::EINVAL)?)
    }
}

/// Returns whether a name is `.Trash-UID`, which programs that follow the freedesktop.org trash
/// specification create in the root of a filesystem.
fn is_desktop_trash(name: &OsStr) -> bool {
    let uid = name.to_str().and_then(|name| name.strip_prefix(".Trash-"));
    uid.is_some_and(|uid| uid.parse::<u32>().is_ok())
}

pub(crate) fn key(directory: INodeNo, name: &OsStr) -> Key {
    (Ino(directory.0), name.to_string_lossy().into())
}

/// Converts a name to UTF-8, which a zone requires.
pub(crate) fn text(name: &OsStr) -> FuseResult<&str> {
    Ok(name.to_str().ok_or_else(|| {
        tracing::warn!(
            ?name,
            "refused a file name that is not valid UTF-8; rename the source file"
        );
        Errno::EILSEQ
    })?)
}
