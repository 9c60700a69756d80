//! Conversions between the filesystem's types and the messages of the gRPC service `Inodes`.

use nexus_api::{self as api, convert};
use nexus_fs::{At, NewInode, NewKind, SetAttributes};
use nexus_kernel::{Error, Result, Timestamp};
use nexus_proto::v1::{
    DeferredAttributes, DirectoryEntry, FileKind, FileLock, Finish, KeyPresence, LeasedDirectory,
    MakeRequest, SetInodeAttributesRequest, Stat,
};
use nexus_proto::{Field, Wire};

use crate::encoded::unknown;

pub(super) fn at(text: &str) -> Result<At> {
    At::try_from(&api::At::from(text))
}

/// Parses a point in history. Returns `None` for the latest state.
pub(super) fn past(text: &str) -> Result<Option<At>> {
    Ok(Some(at(text)?).filter(|at| *at != At::Latest))
}

/// Decodes an enum value. `name` is the field's name, for the error.
pub(super) fn value<T: Field<i32>>(name: &'static str, value: i32) -> Result<T> {
    T::take(value).map_err(|error| error.with("field", name))
}

pub(super) fn stat(stat: nexus_fs::Stat) -> Stat {
    api::Stat::from(stat).give()
}

pub(super) fn attributes(request: &SetInodeAttributesRequest) -> SetAttributes {
    convert!(SetAttributes {
        accessed: request.accessed_ns.map(Timestamp),
        modified: request.modified_ns.map(Timestamp),
        ..request.{mode, uid, gid, size}
    })
}

pub(super) fn deferred_attributes(set: DeferredAttributes) -> SetAttributes {
    SetAttributes {
        mode: set.mode,
        uid: set.uid,
        gid: set.gid,
        accessed: set.accessed_ns.map(Timestamp),
        modified: set.modified_ns.map(Timestamp),
        size: None,
    }
}

/// Returns the name and the description of the inode to create.
pub(super) fn new_inode(request: MakeRequest) -> Result<(String, NewInode)> {
    let kind = match (request.kind(), api::SpecialFile::of_mode(request.mode)) {
        (FileKind::Unspecified, Some(_)) => NewKind::File,
        (kind, _) => new_kind(kind, request.target)?,
    };
    let new = convert!(NewInode {
        kind,
        ..request.{mode, uid, gid}
    });
    Ok((request.name, new))
}

pub(super) fn new_kind(kind: FileKind, target: String) -> Result<NewKind> {
    match kind {
        FileKind::File => Ok(NewKind::File),
        FileKind::Directory => Ok(NewKind::Directory),
        FileKind::Symlink => Ok(NewKind::Symlink(target)),
        FileKind::Unspecified => Err(Error::invalid(
            "`kind` is required: a file, a directory or a symbolic link",
        )),
    }
}

pub(super) fn entry(entry: nexus_fs::DirEntry) -> DirectoryEntry {
    DirectoryEntry {
        name: entry.name().to_owned(),
        ino: entry.ino.0,
        kind: entry.kind.give(),
        stat: entry.stat.map(stat),
    }
}

pub(super) fn leased(directory: nexus_fs::LeasedDirectory) -> LeasedDirectory {
    LeasedDirectory {
        stat: Some(stat(directory.stat)),
        parent: directory.parent.0,
        entries: directory.entries.into_iter().map(entry).collect(),
    }
}

pub(super) fn lock(wire: Option<FileLock>) -> Result<nexus_fs::FileLock> {
    Wire::from_message(wire.unwrap_or_default())
}

pub(super) fn presence(value: i32) -> Result<nexus_fs::KeyPresence> {
    match KeyPresence::try_from(value) {
        Ok(KeyPresence::Unspecified) => Ok(nexus_fs::KeyPresence::Any),
        Ok(KeyPresence::Absent) => Ok(nexus_fs::KeyPresence::Absent),
        Ok(KeyPresence::Present) => Ok(nexus_fs::KeyPresence::Present),
        Err(_) => Err(unknown("must", value)),
    }
}

pub(super) fn finish(value: i32) -> Result<Finish> {
    Finish::try_from(value).map_err(|_| unknown("finish", value))
}
