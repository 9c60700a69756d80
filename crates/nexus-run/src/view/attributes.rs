//! Computes the attributes that the view reports to the kernel, which uses them for its permission
//! checks.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::io;
use std::path::Path;

use fuser::{FileAttr, FileType, INodeNo};

use super::{View, VisibleEntry};
use crate::clock;
use crate::file_state::{Body, FileState};
use crate::rules::Access;

/// Staged entries have inode numbers above those of real files.
const STAGED_FILES: u64 = 1 << 62;
const OTHER_STAGED: u64 = 1 << 61;

/// Hashes a name to a number below 2^61 that is the same for every command of a run.
pub(super) fn number_of(name: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(name) >> 3
}

impl View {
    pub(super) fn attributes(&self, path: &Path, shown: &VisibleEntry) -> io::Result<FileAttr> {
        let mut attributes = match shown {
            VisibleEntry::Real(found) => FileAttr::try_from(found)?,
            VisibleEntry::Staged(thing) => self.staged_attributes(path, thing)?,
        };
        if attributes.kind == FileType::Directory {
            // A link count of 1 means that subdirectories are not counted.
            attributes.nlink = 1;
            if let Some(touched) = self.run.state.stage.touched(path).map(clock::time) {
                attributes.mtime = attributes.mtime.max(touched);
                attributes.ctime = attributes.ctime.max(touched);
            }
        }
        self.owners.present(&mut attributes, || {
            self.verdict(path).access == Access::Allow
        });
        Ok(attributes)
    }

    fn staged_attributes(&self, path: &Path, thing: &FileState) -> io::Result<FileAttr> {
        let time = clock::time(thing.modified);
        let plain = |kind, size| FileAttr {
            ino: INodeNo(OTHER_STAGED | number_of(path)),
            size,
            blocks: 0,
            atime: thing.accessed.map_or(time, clock::time),
            mtime: time,
            ctime: time,
            crtime: time,
            kind,
            perm: 0,
            nlink: 1,
            uid: 0,
            gid: 0,
            rdev: 0,
            blksize: 4096,
            flags: 0,
        };
        let attributes = match &thing.body {
            &Body::Staged(content) => FileAttr {
                ino: INodeNo(STAGED_FILES | content),
                nlink: self.run.state.stage.names(content).len() as u32,
                // Programs size their writes by this value, and each write costs a FUSE request.
                blksize: 128 << 10,
                ..FileAttr::try_from(&self.run.contents.metadata(content)?)?
            },
            Body::Real { stamp, .. } => plain(FileType::RegularFile, stamp.size),
            Body::Directory => plain(FileType::Directory, 4096),
            Body::Link(target) => plain(FileType::Symlink, target.as_os_str().len() as u64),
            Body::Pipe => plain(FileType::NamedPipe, 0),
            Body::Socket => plain(FileType::Socket, 0),
            Body::Device => plain(FileType::CharDevice, 0),
        };
        Ok(FileAttr {
            perm: thing.mode as u16,
            uid: thing.uid,
            gid: thing.gid,
            ..attributes
        })
    }
}

/// Adjusts the reported owners. A user other than root has only one user and one group mapped in
/// the sandbox, and the kernel forbids changing or removing a file with an unmapped owner
/// (`HAS_UNMAPPED_ID` in `inode_permission`). A file that the user may want to change is therefore
/// shown as theirs, with the permissions that they really have.
pub(super) struct Owners {
    uid: u32,
    gid: u32,
    groups: Vec<u32>,
}

impl Owners {
    pub(super) fn of_process() -> Self {
        let groups = rustix::process::getgroups().unwrap_or_default();
        Self {
            uid: rustix::process::geteuid().as_raw(),
            gid: rustix::process::getegid().as_raw(),
            groups: groups
                .into_iter()
                .map(rustix::process::Gid::as_raw)
                .collect(),
        }
    }

    /// Returns whether the user belongs to a group, and so cannot tell it from their other groups in the view.
    pub(super) fn shows_as_own(&self, gid: u32) -> bool {
        self.uid != 0 && (gid == self.gid || self.groups.contains(&gid))
    }

    /// Returns whether a group is shown as the user's own although it is another.
    pub(super) fn hides(&self, gid: u32) -> bool {
        gid != self.gid && self.shows_as_own(gid)
    }

    /// Returns whether the user may change the group of a file with this real owner, which the kernel is not shown.
    pub(super) fn may_change_group(&self, owner: u32) -> bool {
        self.uid == 0 || self.uid == owner
    }

    fn present(&self, attributes: &mut FileAttr, is_allowed: impl Fn() -> bool) {
        if self.uid == 0 {
            return;
        }
        let is_member = self.shows_as_own(attributes.gid);
        let may = (attributes.perm >> if is_member { 3 } else { 0 }) & 0o7;
        if attributes.uid != self.uid && (may & 0o2 != 0 || is_allowed()) {
            (attributes.uid, attributes.perm) = (self.uid, attributes.perm & !0o700 | may << 6);
        }
        if attributes.uid == self.uid || is_member {
            attributes.gid = self.gid;
        }
    }
}
