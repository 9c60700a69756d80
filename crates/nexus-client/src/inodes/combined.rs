//! Changes that also set or return attributes, so that a mount needs no second call.

use nexus_api::{Replace, Stat};
use nexus_kernel::{Durability, Error, Result, Revision};
use nexus_macros::compile_once;
use nexus_proto::{Field, v1};

use super::subtrees::deferred_attributes;
use super::{Finish, Inodes, Piece, WriteExtras, Written, write_request};
use crate::call::received;
use crate::error::{from_status_of_change, malformed_response};

#[compile_once]
impl Inodes {
    /// Works like [`remove`](Self::remove), and returns the attributes of `parent` afterwards, if
    /// the node sends them.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`remove`](Self::remove).
    pub async fn remove_and_get_parent(
        &self,
        parent: u64,
        name: &str,
        directory: bool,
    ) -> Result<Option<Stat>> {
        let request = v1::RemoveNameRequest {
            parent,
            name: name.to_owned(),
            directory,
            durability: self.durability,
        };
        let changed = change!(self.remove, request)?;
        self.note_change(parent, Some(Revision(changed.revision)));
        changed.stat.map(received).transpose()
    }

    /// Works like [`rename`](Self::rename), and returns the attributes that the commit left on the
    /// renamed inode, if the node sends them. The node's warnings of new readers are logged.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`rename`](Self::rename).
    pub async fn rename_and_get_attributes(
        &self,
        from: (u64, &str),
        to: (u64, &str),
        replace: Replace,
    ) -> Result<Option<Stat>> {
        let request = v1::RenameNameRequest {
            from_parent: from.0,
            from_name: from.1.to_owned(),
            to_parent: to.0,
            to_name: to.1.to_owned(),
            replace: replace.give(),
            durability: self.durability,
        };
        let changed = change!(self.rename, request)?;
        for warning in &changed.warnings {
            tracing::warn!(warning, "a move may have widened access");
        }
        let ino = changed.stat.as_ref().map_or(to.0, |moved| moved.ino);
        self.note_change(ino, Some(Revision(changed.revision)));
        changed.stat.map(received).transpose()
    }

    /// Works like [`write_and_get_attributes`](Self::write_and_get_attributes), and sets attributes
    /// after the pieces. With a node of an earlier release, that takes a second call.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the attributes have a size, and the errors of
    /// [`write_and_get_attributes`](Self::write_and_get_attributes) and
    /// [`set_attributes`](Self::set_attributes).
    pub async fn write_and_set_attributes(
        &self,
        locker: Option<u64>,
        handle: u64,
        sequence: u64,
        pieces: Vec<Piece>,
        finish: Finish,
        extras: WriteExtras,
    ) -> Result<(Written, Stat)> {
        let (set, changed) = extras.attributes.unzip();
        if set.is_some_and(|set| set.size.is_some()) {
            return Err(Error::invalid(
                "the attributes of a write cannot have a size; add a piece that truncates the file",
            ));
        }
        let request = v1::WriteAndGetAttributesRequest {
            locker,
            write: Some(write_request(handle, sequence, pieces, finish)),
            written_ns: extras.written.map(|time| time.0),
            attributes: set.map(deferred_attributes),
            changed_ns: changed.map_or(0, |time| time.0),
        };
        let answer = change!(self.write_and_get_attributes, request)?;
        let left = set.filter(|_| !answer.attributes_set);
        let both = answer.written.zip(answer.stat);
        let (v1::WriteHandleResponse { ends, version, .. }, stat) =
            both.ok_or_else(|| malformed_response("the written file has no attributes"))?;
        let stat = match left {
            Some(set) if finish == Finish::Fsync => {
                let durable = self.client.inodes(Durability::Sync);
                durable.set_attributes(stat.ino, set).await?
            }
            Some(set) => self.set_attributes(stat.ino, set).await?,
            None if finish == Finish::Flush => self.noting_changed(received(stat)?),
            None => received(stat)?,
        };
        Ok((Written { ends, version }, stat))
    }
}
