//! What the tree knows, as the doors tell it.

use nexus_api as api;
use nexus_kernel::{Error, Result};

use crate::log::{Change, ChangeKind, Record};
use crate::types::{At, Changed, DirEntry, ListPage, Stat, Version};

impl TryFrom<&api::At> for At {
    type Error = Error;

    fn try_from(at: &api::At) -> Result<Self> {
        match at.as_str() {
            "" => Ok(Self::Latest),
            text => text.parse(),
        }
    }
}

impl From<Stat> for api::Stat {
    fn from(stat: Stat) -> Self {
        Self {
            ino: stat.ino.0,
            kind: stat.kind,
            size: stat.size,
            etag: stat.etag.map(|etag| etag.to_string()),
            version: stat.version,
            revision: stat.revision,
            mode: stat.mode,
            uid: stat.uid,
            gid: stat.gid,
            owner: stat.owner,
            links: stat.links,
            created: stat.created,
            modified: stat.modified,
            changed: stat.changed,
            accessed: stat.accessed,
            target: stat.target,
            external: stat.external,
        }
    }
}

impl From<Changed> for api::Changed {
    fn from(changed: Changed) -> Self {
        Self {
            revision: changed.revision,
            stat: changed.stat.map(Into::into),
            warnings: changed.warnings,
        }
    }
}

impl From<DirEntry> for api::DirEntry {
    fn from(entry: DirEntry) -> Self {
        Self {
            path: entry.path,
            ino: entry.ino.0,
            kind: entry.kind,
            stat: entry.stat.map(Into::into),
        }
    }
}

impl From<ListPage> for api::EntryPage {
    fn from(page: ListPage) -> Self {
        Self {
            entries: page.entries.into_iter().map(Into::into).collect(),
            next: page.next,
        }
    }
}

impl From<Version> for api::Version {
    fn from(version: Version) -> Self {
        Self {
            version: version.version,
            etag: version.etag.to_string(),
            size: version.size,
            revision: version.revision,
            created: version.created,
            author: version.author,
            current: version.current,
        }
    }
}

impl From<ChangeKind> for api::ChangeKind {
    /// Both have the same names.
    fn from(kind: ChangeKind) -> Self {
        kind.as_str().parse().unwrap_or(Self::Unknown)
    }
}

impl From<Change> for api::Change {
    fn from(change: Change) -> Self {
        Self {
            sequence: change.sequence,
            kind: change.kind.into(),
            path: change.path,
            old_path: change.old_path,
            ino: change.ino.0,
            file_kind: change.file_kind,
            version: change.version,
            etag: change.etag.map(|etag| etag.to_string()),
            size: change.size,
            parent: change.parent.0,
            old_parent: change.old_parent.map(|parent| parent.0),
            lease: change.lease,
            subject: change.subject,
        }
    }
}

impl From<Record> for api::Record {
    fn from(record: Record) -> Self {
        Self {
            revision: record.revision,
            time: record.time,
            actor: record.actor,
            on_behalf_of: record.on_behalf_of,
            key_id: record.key_id,
            session: record.session,
            program: record.program,
            request_id: record.request_id,
            operation: record.operation,
            about: record.about,
            service_rows: record.service_rows,
            changes: record.changes.into_iter().map(Into::into).collect(),
        }
    }
}
