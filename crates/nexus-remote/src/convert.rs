//! Converts between the gRPC client's types and the filesystem's types.

use nexus_client as client;
use nexus_kernel::Result;
use nexus_types::{DirEntry, Ino, NewInode, NewKind};

/// The maximum number of versions in one response.
const VERSIONS_MAX: usize = 10_000;

pub(crate) fn new_inode(new: &NewInode) -> client::NewInode {
    let (kind, target) = match &new.kind {
        NewKind::File => (client::FileKind::File, String::new()),
        NewKind::Directory => (client::FileKind::Directory, String::new()),
        NewKind::Symlink(target) => (client::FileKind::Symlink, target.clone()),
    };
    client::NewInode {
        kind,
        mode: new.mode,
        uid: new.uid,
        gid: new.gid,
        target,
    }
}

/// Converts a directory entry. Its path contains only the name, because the volume does not know
/// the parent's path.
pub(crate) fn entry(entry: client::DirectoryEntry) -> Result<DirEntry> {
    Ok(DirEntry {
        path: format!("/{}", entry.name),
        ino: Ino(entry.ino),
        kind: entry.kind,
        stat: entry.stat.map(TryInto::try_into).transpose()?,
    })
}

/// Clamps a limit to the page size that the node accepts.
pub(crate) fn page(limit: usize) -> u32 {
    limit.clamp(1, VERSIONS_MAX) as u32
}
