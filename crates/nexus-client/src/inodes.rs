//! The inode-level client, which addresses files by inode number as a FUSE mount does.

use std::time::Duration;

use bytes::Bytes;
use nexus_api::{At, ListInodeQuotas, QuotaUse, Replace, Stat, Version};
use nexus_kernel::{Durability, Result, Revision, Timestamp};
use nexus_macros::compile_once;
use nexus_proto::v1::inodes_client::InodesClient;
use nexus_proto::v1::{self, write_piece::What};
use nexus_proto::{Field, Wire};

use crate::call::received;
use crate::connection::{Client, OneMessageEach};
use crate::error::{check_decoded, from_status, from_status_of_change, malformed_response};

mod types;

pub use nexus_api::{FileLock, FileLockKind, InodeAttributes, KeyPresence};
pub use relaxed::RelaxedChanges;
pub use types::{
    DirectoryEntry, Finish, LeasedDirectory, NewInode, Opened, Piece, Recall, WriteExtras, Written,
};

/// The maximum number of bytes that one [`Inodes::read`] returns.
pub const READ_AT_BYTES_MAX: usize = 2 << 20;
/// The maximum time that one [`Inodes::lock_in_the_way`] waits.
const LOCK_WAIT_MAX: Duration = Duration::from_secs(60);
/// The maximum number of entries that one [`Inodes::read_directory`] returns.
pub const DIRECTORY_PAGE_MAX: usize = 512;

/// A client that addresses the files of a zone by inode number. A name is one path component.
///
/// An open file is identified by a numeric handle that only the same API key may use. A handle
/// expires when the node stops, or after a minute without use. Calls with an expired handle fail
/// with `NotFound` and the fact `handle`.
#[derive(Clone, Debug)]
pub struct Inodes {
    client: Client,
    /// The durability of changes, in its protobuf encoding.
    durability: i32,
    listener: Option<std::sync::Arc<dyn RelaxedChanges>>,
}

/// Calls a read-only gRPC method and converts its error.
macro_rules! ask {
    ($self:ident.$method:ident, $request:expr) => {
        $self
            .wire()
            .$method($request)
            .await
            .map_err(from_status)
            .map(tonic::Response::into_inner)
    };
}

/// Calls a gRPC method that changes something, and converts its error.
macro_rules! change {
    ($self:ident.$method:ident, $request:expr) => {
        $self
            .wire()
            .$method($request)
            .await
            .map_err(from_status_of_change)
            .map(tonic::Response::into_inner)
    };
}

// Declared after the macros, which they use.
mod combined;
mod holes;
mod leases;
mod relaxed;
mod subtrees;

impl Client {
    /// Returns an inode-level client whose changes have the given durability.
    #[must_use]
    pub fn inodes(&self, durability: Durability) -> Inodes {
        Inodes {
            client: self.clone(),
            durability: durability.give(),
            listener: None,
        }
    }
}

#[compile_once]
impl Inodes {
    fn wire(&self) -> InodesClient<OneMessageEach> {
        self.client.wire_inodes()
    }

    fn make_request(&self, parent: u64, name: &str, new: &NewInode) -> v1::MakeRequest {
        v1::MakeRequest {
            parent,
            name: name.to_owned(),
            kind: new.wire_kind(),
            mode: new.mode,
            uid: new.uid,
            gid: new.gid,
            target: new.target.clone(),
            durability: self.durability,
            ..v1::MakeRequest::default()
        }
    }

    /// Looks up a name in a directory, and returns its attributes.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the entry does not exist, and `PermissionDenied` if the caller may not
    /// access it.
    pub async fn lookup(&self, parent: u64, name: &str, at: &At) -> Result<Stat> {
        let request = v1::LookupRequest {
            parent,
            name: name.to_owned(),
            at: at.as_str().to_owned(),
        };
        received(ask!(self.lookup, request)?)
    }

    /// Returns the attributes of an inode, including the effect of unflushed writes.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`lookup`](Self::lookup).
    pub async fn attributes(&self, ino: u64, at: &At) -> Result<Stat> {
        let at = at.as_str().to_owned();
        let request = v1::GetAttributesRequest { ino, at };
        received(ask!(self.get_attributes, request)?)
    }

    /// Changes the attributes of an inode.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`lookup`](Self::lookup).
    pub async fn set_attributes(&self, ino: u64, set: InodeAttributes) -> Result<Stat> {
        let request = v1::SetInodeAttributesRequest {
            ino,
            mode: set.mode,
            uid: set.uid,
            gid: set.gid,
            accessed_ns: set.accessed.map(|time| time.0),
            modified_ns: set.modified.map(|time| time.0),
            size: set.size,
            durability: self.durability,
        };
        Ok(self.noting_changed(received(change!(self.set_attributes, request)?)?))
    }

    /// Creates an inode under an unused name. With `open`, also opens a new file to read and write.
    ///
    /// # Errors
    ///
    /// Returns `AlreadyExists` if the name is taken, and the errors of [`lookup`](Self::lookup).
    pub async fn make(&self, parent: u64, name: &str, new: NewInode, open: bool) -> Result<Opened> {
        let request = v1::MakeRequest {
            open,
            ..self.make_request(parent, name, &new)
        };
        let made = change!(self.make, request);
        self.noting_made(made.map_err(|error| types::explain(error, name, new.mode))?)
    }

    /// Unlinks a file or symbolic link, or removes an empty directory if `directory` is set.
    ///
    /// # Errors
    ///
    /// Returns `NotEmpty` if the directory has entries, `WrongType` if the entry does not match
    /// `directory`, and the errors of [`lookup`](Self::lookup).
    pub async fn remove(&self, parent: u64, name: &str, directory: bool) -> Result<()> {
        self.remove_and_get_parent(parent, name, directory)
            .await
            .map(drop)
    }

    /// Renames a directory entry.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`Client::rename`] and of [`lookup`](Self::lookup).
    pub async fn rename(&self, from: (u64, &str), to: (u64, &str), replace: Replace) -> Result<()> {
        self.rename_and_get_attributes(from, to, replace)
            .await
            .map(drop)
    }

    /// Creates a hard link to a file or symbolic link.
    ///
    /// # Errors
    ///
    /// Returns `AlreadyExists` if the name is taken, and the errors of [`lookup`](Self::lookup).
    pub async fn link(&self, ino: u64, parent: u64, name: &str) -> Result<Stat> {
        let request = v1::LinkNameRequest {
            ino,
            parent,
            name: name.to_owned(),
            durability: self.durability,
        };
        Ok(self.noting_changed(received(change!(self.link, request)?)?))
    }

    /// Returns the entries of a directory that follow the name `after`, in byte order. Returns at
    /// most `limit` entries and at most [`DIRECTORY_PAGE_MAX`]. An empty result marks the end.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`lookup`](Self::lookup).
    pub async fn read_directory(
        &self,
        ino: u64,
        after: Option<&str>,
        limit: usize,
        details: bool,
        at: &At,
    ) -> Result<Vec<DirectoryEntry>> {
        let request = v1::ReadDirectoryRequest {
            ino,
            after: after.unwrap_or_default().to_owned(),
            limit: limit.min(DIRECTORY_PAGE_MAX) as u32,
            details,
            at: at.as_str().to_owned(),
        };
        let page = ask!(self.read_directory, request)?;
        page.entries.into_iter().map(entry).collect()
    }

    /// Returns the directory that holds an inode's first name. The parent of the root is the root
    /// itself.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`lookup`](Self::lookup).
    pub async fn parent_of(&self, ino: u64, at: &At) -> Result<u64> {
        let at = at.as_str().to_owned();
        let answer = ask!(self.parent_of, v1::ParentOfRequest { ino, at })?;
        Ok(answer.ino)
    }

    /// Returns the quotas that apply to an inode.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`lookup`](Self::lookup).
    pub async fn quotas(&self, ino: u64) -> Result<Vec<QuotaUse>> {
        let request = nexus_api::ask!(ListInodeQuotas { ino });
        self.client.call(request).await
    }

    /// Returns one custom metadata value.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the inode or the value is missing. If it is the value, the error has
    /// the fact `key`.
    pub async fn metadata_value(&self, ino: u64, key: &str, at: &At) -> Result<Bytes> {
        let request = v1::GetMetadataValueRequest {
            ino,
            key: key.to_owned(),
            at: at.as_str().to_owned(),
        };
        Ok(ask!(self.get_metadata_value, request)?.value)
    }

    /// Returns the custom metadata keys, including tags.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`lookup`](Self::lookup).
    pub async fn metadata_keys(&self, ino: u64, at: &At) -> Result<Vec<String>> {
        let at = at.as_str().to_owned();
        let request = v1::ListMetadataKeysRequest { ino, at };
        Ok(ask!(self.list_metadata_keys, request)?.keys)
    }

    /// Sets a custom metadata value, or removes it.
    ///
    /// # Errors
    ///
    /// Returns `AlreadyExists` or `NotFound` if the precondition `must` fails, and the errors of
    /// [`lookup`](Self::lookup).
    pub async fn set_metadata_value(
        &self,
        ino: u64,
        key: &str,
        value: Option<Bytes>,
        must: KeyPresence,
    ) -> Result<()> {
        let must = match must {
            KeyPresence::Any => v1::KeyPresence::Unspecified,
            KeyPresence::Absent => v1::KeyPresence::Absent,
            KeyPresence::Present => v1::KeyPresence::Present,
        };
        let request = v1::SetMetadataValueRequest {
            ino,
            key: key.to_owned(),
            value,
            must: must.into(),
            durability: self.durability,
        };
        let revision = Revision(change!(self.set_metadata_value, request)?.revision);
        self.note_change(ino, Some(revision));
        Ok(())
    }

    /// Lists the versions of a file up to the state `at`, newest first.
    ///
    /// # Errors
    ///
    /// Returns `WrongType` for a directory, and the errors of [`lookup`](Self::lookup).
    pub async fn versions(&self, ino: u64, limit: u32, at: &At) -> Result<Vec<Version>> {
        let at = at.as_str().to_owned();
        let request = v1::InodeVersionsRequest { ino, limit, at };
        let versions = ask!(self.versions, request)?.versions;
        versions.into_iter().map(received).collect()
    }

    /// Resolves a point in time to a revision.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` for a point before the first revision, and `InvalidArgument` for one in
    /// the future.
    pub async fn as_of(&self, at: &At) -> Result<Revision> {
        let at = at.as_str().to_owned();
        let request = v1::AsOfRequest { at };
        Ok(Revision(ask!(self.as_of, request)?.revision))
    }

    /// Reads like [`read`](Self::read), but from a past state of a file.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`lookup`](Self::lookup).
    pub async fn read_past(&self, ino: u64, offset: u64, length: usize, at: &At) -> Result<Bytes> {
        let request = v1::ReadPastRequest {
            ino,
            at: at.as_str().to_owned(),
            offset,
            length: length.min(READ_AT_BYTES_MAX) as u32,
        };
        Ok(ask!(self.read_past, request)?.data)
    }

    /// Opens a file for reading, or for reading and writing. Also returns its first `head` bytes,
    /// up to 64 KiB.
    ///
    /// # Errors
    ///
    /// Returns `WrongType` for a directory, and the errors of [`lookup`](Self::lookup).
    pub async fn open(&self, ino: u64, write: bool, head: u32) -> Result<Opened> {
        opened(ask!(self.open, v1::OpenRequest { ino, write, head })?)
    }

    /// Reads up to `length` bytes from an open file, and at most [`READ_AT_BYTES_MAX`]. The result
    /// is shorter at the end of the file, and empty beyond it.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` with the fact `handle` if the handle is unknown or has expired.
    pub async fn read(&self, handle: u64, offset: u64, length: usize) -> Result<Bytes> {
        let request = v1::ReadHandleRequest {
            handle,
            offset,
            length: length.min(READ_AT_BYTES_MAX) as u32,
        };
        match self.client.read_shared(request).await? {
            Some(bytes) => Ok(bytes),
            None => Ok(ask!(self.read, request)?.data),
        }
    }

    /// Applies up to 1,024 pieces to an open file in order. The encoded request, including the
    /// data of all pieces, must not exceed 4 MiB.
    /// `sequence` numbers the writes of a handle from 1. Repeating a number applies only what the
    /// earlier call left undone.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` with the fact `handle` if the handle is unknown, or the error that
    /// prevented the write.
    pub async fn write(
        &self,
        handle: u64,
        sequence: u64,
        pieces: Vec<Piece>,
        finish: Finish,
    ) -> Result<Written> {
        self.write_under(None, handle, sequence, pieces, finish)
            .await
    }

    /// Writes like [`write`](Self::write), but only if the locks of `locker` are still held.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` with the fact `locker` if the locker has expired. In that case nothing
    /// was written.
    pub async fn write_under(
        &self,
        locker: Option<u64>,
        handle: u64,
        sequence: u64,
        pieces: Vec<Piece>,
        finish: Finish,
    ) -> Result<Written> {
        let request = write_request(handle, sequence, pieces, finish);
        let shared = self.client.write_shared(locker, &request).await?;
        let written = match (shared, locker) {
            (Some(written), _) => written,
            (None, None) => change!(self.write, request)?,
            (None, Some(locker)) => {
                let write = Some(request);
                let request = v1::WriteUnderLocksRequest { locker, write };
                change!(self.write_under_locks, request)?
            }
        };
        Ok(self.noting_written(written, finish))
    }

    /// Writes like [`write_under`](Self::write_under), and also returns the file's attributes after
    /// the write. `written` sets the modification time, within the last ten minutes.
    ///
    /// # Errors
    ///
    /// Returns `Unsupported` if the node is too old, and the errors of
    /// [`write_under`](Self::write_under).
    pub async fn write_and_get_attributes(
        &self,
        locker: Option<u64>,
        handle: u64,
        sequence: u64,
        pieces: Vec<Piece>,
        finish: Finish,
        written: Option<Timestamp>,
    ) -> Result<(Written, Stat)> {
        let extras = WriteExtras {
            written,
            attributes: None,
        };
        self.write_and_set_attributes(locker, handle, sequence, pieces, finish, extras)
            .await
    }

    /// Closes open files. The caller must flush them first.
    ///
    /// # Errors
    ///
    /// Closing the last handle of a file flushes what others wrote to it. Returns the error if that
    /// fails.
    pub async fn close(&self, handles: Vec<u64>) -> Result<()> {
        change!(self.close, v1::CloseRequest { handles }).map(drop)
    }

    /// Keeps handles from expiring, and returns those that the node does not know.
    ///
    /// # Errors
    ///
    /// Returns `LimitExceeded` for more than 16,384 handles.
    pub async fn keep_alive(&self, handles: Vec<u64>) -> Result<Vec<u64>> {
        Ok(ask!(self.keep_alive, v1::KeepAliveRequest { handles })?.unknown)
    }

    /// Opens a locker, which holds file locks on behalf of a mount's programs. The locker and all
    /// its locks expire when the node stops, or after 30 seconds without use. Calls then fail with
    /// `NotFound` and the fact `locker`.
    ///
    /// # Errors
    ///
    /// Returns `LimitExceeded` if there are too many lockers.
    pub async fn open_locker(&self) -> Result<u64> {
        Ok(ask!(self.open_locker, v1::OpenLockerRequest {})?.locker)
    }

    /// Keeps a locker from expiring, and returns whether it still exists.
    ///
    /// # Errors
    ///
    /// Returns an error if the node cannot serve the call.
    pub async fn keep_locker_alive(&self, locker: u64) -> Result<bool> {
        let request = v1::KeepLockerAliveRequest { locker };
        Ok(!ask!(self.keep_locker_alive, request)?.ended)
    }

    /// Takes a lock on an open file without waiting, and replaces the same owner's locks in that
    /// range. Returns the revision up to which previous holders may have changed files, or 0 if
    /// there are no new changes.
    ///
    /// # Errors
    ///
    /// Returns `Conflict` with the fact `locked` if another lock conflicts, and `NotFound` with the
    /// fact `handle` or `locker` if either has expired. Can also return `PermissionDenied` or
    /// `LimitExceeded`.
    pub async fn lock_file(&self, handle: u64, locker: u64, lock: &FileLock) -> Result<Revision> {
        let set = self.set_lock(handle, locker, lock, false).await?;
        Ok(Revision(set.changed_until))
    }

    /// Releases the owner's locks in the range of `lock`. Returns whether the owner still holds
    /// other locks on the file.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` with the fact `handle` or `locker` if either has expired.
    pub async fn unlock_file(&self, handle: u64, locker: u64, lock: &FileLock) -> Result<bool> {
        Ok(self.set_lock(handle, locker, lock, true).await?.holds)
    }

    async fn set_lock(
        &self,
        handle: u64,
        locker: u64,
        lock: &FileLock,
        unlock: bool,
    ) -> Result<v1::SetFileLockResponse> {
        let request = v1::SetFileLockRequest {
            handle,
            locker,
            lock: Some(lock.clone().into_message()),
            unlock,
        };
        change!(self.set_file_lock, request)
    }

    /// Returns a lock that conflicts with `lock`, if there is one. First waits up to `wait`, and at
    /// most a minute, for the conflict to end.
    ///
    /// # Errors
    ///
    /// Returns `Conflict` with the fact `deadlock` if waiting would deadlock, and the errors of
    /// [`unlock_file`](Self::unlock_file).
    pub async fn lock_in_the_way(
        &self,
        handle: u64,
        locker: u64,
        lock: &FileLock,
        wait: Duration,
    ) -> Result<Option<FileLock>> {
        let request = v1::TestFileLockRequest {
            handle,
            locker,
            lock: Some(lock.clone().into_message()),
            wait_ms: wait.min(LOCK_WAIT_MAX).as_millis() as u32,
        };
        let found = ask!(self.test_file_lock, request)?.in_the_way;
        found.map(received).transpose()
    }
}

fn write_request(
    handle: u64,
    sequence: u64,
    pieces: Vec<Piece>,
    finish: Finish,
) -> v1::WriteHandleRequest {
    let finish = match finish {
        Finish::Nothing => v1::Finish::Unspecified,
        Finish::Flush => v1::Finish::Flush,
        Finish::Fsync => v1::Finish::Fsync,
    };
    v1::WriteHandleRequest {
        handle,
        sequence,
        pieces: pieces.into_iter().map(piece).collect(),
        finish: finish.into(),
    }
}

fn opened(wire: v1::Opened) -> Result<Opened> {
    let stat = wire
        .stat
        .ok_or_else(|| malformed_response("the opened file has no attributes"))?;
    Ok(Opened {
        stat: received(stat)?,
        handle: wire.handle,
        head: wire.head,
        size_max: wire.size_max,
    })
}

fn entry(wire: v1::DirectoryEntry) -> Result<DirectoryEntry> {
    Ok(DirectoryEntry {
        kind: check_decoded(Field::take(wire.kind))?,
        name: wire.name,
        ino: wire.ino,
        stat: wire.stat.map(received).transpose()?,
    })
}

fn piece(piece: Piece) -> v1::WritePiece {
    let what = match piece {
        Piece::Put(offset, data) => What::Put(v1::WriteAt { offset, data }),
        Piece::Append(data) => What::Append(data),
        Piece::Truncate(size) => What::Truncate(size),
    };
    v1::WritePiece { what: Some(what) }
}
