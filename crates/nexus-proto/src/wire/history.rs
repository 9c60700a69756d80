//! Protobuf conversions for versions, the operation log, diffs and lineage.

use nexus_api::{
    ChangeKind, DiffMode, LineageDirection, LineageEntry, LineageSource, TraceLineage,
    TreeChangeKind, VersionAt, ask, convert,
};
use nexus_kernel::{Error, Result};

use super::{Field, Wire, enumerations, messages, requests, unknown};
use crate::v1;
use crate::v1::lineage_entry::Source;
use crate::v1::version_at::Point;

enumerations! {
    DiffMode = DiffMode { Words, Summary } else Unified;
    TreeChangeKind = TreeChangeKind { Removed, Added, Modified, Renamed };
    LineageDirection = LineageDirection { Ancestors, Descendants };
}

messages! {
    Version = Version {
        version, etag, size, revision, created = created_ns, author, current,
    }
    EndedLease = EndedLease { token, holder, }
    Change = Change {
        sequence, kind, path, old_path, ino, file_kind, version, etag, size, parent, old_parent,
        lease, subject,
    }
    Record = Record {
        revision, time = time_ns, actor, on_behalf_of, key_id, session, program, request_id,
        operation, about, changes, service_rows, authors,
    }
    ServiceRow = ServiceRow { name, removed, }
    LogPage = LogResponse { records, next, previous, }
    CurrentRevision = RevisionResponse { revision, }
    BinaryDiff = BinaryDiff { common_prefix, common_suffix, }
    ReadableDiff = ReadableDiff { text = diff, added, removed, notes, }
    FileDiff = DiffResponse { text = diff, differs, added, removed, old, new, binary, readable, }
    TreeChange = TreeChange {
        kind, path, old_path, old, new, content, attributes, metadata, below,
    }
    TreeDiffPage = DiffTreePage { from, to, changes, total, next, }
    LineageFile = LineageFile { ino, version, path, path_now, }
    LineagePage = LineagePage { file, entries, hidden, next, }
}

requests! {
    ListVersions = VersionsRequest { path, limit, before, }
    Rollback = RollbackRequest { path, version, durability, }
    ReadLog = LogRequest {
        path_prefix, actor, kinds, on_behalf_of, key_id, program, session, request_id, operation,
        since, until, newest_first, in_parts, limit, cursor,
    }
    GetRevision = RevisionRequest { }
    Sync = SyncRequest { }
    DiffFiles = DiffRequest { path, from, to, mode, to_path, }
    DiffTrees = DiffTreeRequest { path, from, to, to_path, expand, limit, cursor, }
}

enumerations! {
    ChangeKind = ChangeKind {
        FileWrite, FileDelete, FileRename, DirCreate, DirDelete, DirRename, LinkCreate,
        SymlinkCreate, MetadataChange, AttributeChange, FileCopy, DirCopy, LockForce, LockExpire,
        SnapshotCreate, SnapshotDelete, SnapshotUpdate, WorkspaceRegister, WorkspaceUnregister,
        RetentionSet, RetentionRemove, DirRestore
    } any Unknown;
}

/// One side of a diff. If neither field is set, it selects the latest content.
impl Field<Option<v1::VersionAt>> for VersionAt {
    fn give(self) -> Option<v1::VersionAt> {
        let point = match self {
            Self::Version(version) => Point::Version(version),
            Self::At(at) => Point::At(at.give()),
        };
        Some(v1::VersionAt { point: Some(point) })
    }

    fn take(side: Option<v1::VersionAt>) -> Result<Self> {
        Ok(match side.and_then(|side| side.point) {
            None => Self::default(),
            Some(Point::Version(version)) => Self::Version(version),
            Some(Point::At(text)) => Self::At(text.into()),
        })
    }
}

impl Wire for TraceLineage {
    type Message = v1::LineageRequest;

    fn into_message(self) -> Self::Message {
        let direction = match self.direction.as_deref() {
            Some("ancestors") => v1::LineageDirection::Ancestors,
            Some("descendants") => v1::LineageDirection::Descendants,
            _ => v1::LineageDirection::Unspecified,
        };
        v1::LineageRequest {
            path: self.path,
            at: self.at.give(),
            direction: direction.into(),
            depth: self.depth.give(),
            limit: self.limit.give(),
            cursor: self.cursor.give(),
        }
    }

    fn from_message(message: Self::Message) -> Result<Self> {
        let direction = match v1::LineageDirection::try_from(message.direction) {
            Ok(v1::LineageDirection::Unspecified) => None,
            Ok(v1::LineageDirection::Ancestors) => Some("ancestors".to_owned()),
            Ok(v1::LineageDirection::Descendants) => Some("descendants".to_owned()),
            Err(_) => return Err(unknown(message.direction).with("field", "direction")),
        };
        Ok(ask!(Self {
            path: message.path,
            at: Field::take(message.at)?,
            direction,
            depth: Field::take(message.depth)?,
            limit: Field::take(message.limit)?,
            cursor: Field::take(message.cursor)?,
        }))
    }
}

impl Field<v1::LineageEntry> for LineageEntry {
    fn give(self) -> v1::LineageEntry {
        let source = match self.source {
            LineageSource::File(file) => Source::File(file.give()),
            LineageSource::External(name) => Source::External(name),
        };
        convert!(v1::LineageEntry {
            direction: self.direction.give(),
            source: Some(source),
            made: self.file.give(),
            revision: self.revision.give(),
            time_ns: self.time.give(),
            ..self.{depth, kind, actor}
        })
    }

    fn take(message: v1::LineageEntry) -> Result<Self> {
        let source = match message.source {
            Some(Source::File(file)) => LineageSource::File(Field::take(file)?),
            Some(Source::External(name)) => LineageSource::External(name),
            None => return Err(Error::invalid("the lineage entry has no source")),
        };
        Ok(convert!(Self {
            direction: Field::take(message.direction)?,
            source,
            file: Field::take(message.made)?,
            revision: Field::take(message.revision)?,
            time: Field::take(message.time_ns)?,
            ..message.{depth, kind, actor}
        }))
    }
}
