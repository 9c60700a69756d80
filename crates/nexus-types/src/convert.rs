//! Conversions to and from the wire types of `nexus-api`.

use nexus_api::{self as api, conversions, convert};
use nexus_kernel::{Error, Result};

use crate::{
    At, Change, ChangeKind, Changed, DirEntry, Etag, Ino, ListPage, Record, Stat, Version,
};

conversions! {
    stat: Stat => api::Stat {
        ino: stat.ino.0,
        etag: stat.etag.map(|etag| etag.to_string()),
        ..stat.{
            kind, size, version, revision, mode, uid, gid, owner, links, created, modified, changed,
            accessed, target, external, mount, special,
        }
    }
    changed: Changed => api::Changed {
        replication: None,
        stat: changed.stat.map(Into::into),
        ..changed.{revision, warnings}
    }
    entry: DirEntry => api::DirEntry {
        ino: entry.ino.0,
        stat: entry.stat.map(Into::into),
        ..entry.{path, kind}
    }
    page: ListPage => api::EntryPage {
        entries: page.entries.into_iter().map(Into::into).collect(),
        unreachable: Vec::new(),
        ..page.{next}
    }
    version: Version => api::Version {
        etag: version.etag.to_string(),
        ..version.{version, size, revision, created, author, current}
    }
    change: Change => api::Change {
        kind: change.kind.into(),
        ino: change.ino.0,
        etag: change.etag.map(|etag| etag.to_string()),
        parent: change.parent.0,
        old_parent: change.old_parent.map(|parent| parent.0),
        ..change.{sequence, path, old_path, file_kind, version, size, lease, subject}
    }
    record: Record => api::Record {
        changes: record.changes.into_iter().map(Into::into).collect(),
        ..record.{
            revision, time, actor, on_behalf_of, key_id, session, program, request_id, operation,
            about, service_rows, authors,
        }
    }
}

impl From<ChangeKind> for api::ChangeKind {
    /// Converts by name, because both types use the same names.
    fn from(kind: ChangeKind) -> Self {
        kind.as_str().parse().unwrap_or(Self::Unknown)
    }
}

impl TryFrom<&api::At> for At {
    type Error = Error;

    fn try_from(at: &api::At) -> Result<Self> {
        match at.as_str() {
            "" => Ok(Self::Latest),
            text => text.parse(),
        }
    }
}

impl TryFrom<api::Stat> for Stat {
    type Error = Error;

    fn try_from(stat: api::Stat) -> Result<Self> {
        Ok(convert!(Self {
            ino: Ino(stat.ino),
            etag: stat.etag.as_deref().map(etag).transpose()?,
            ..stat.{
                kind, size, version, revision, mode, uid, gid, owner, links, created, modified,
                changed, accessed, target, external, mount, special,
            }
        }))
    }
}

impl TryFrom<api::Version> for Version {
    type Error = Error;

    fn try_from(version: api::Version) -> Result<Self> {
        Ok(convert!(Self {
            etag: etag(&version.etag)?,
            ..version.{version, size, revision, created, author, current}
        }))
    }
}

impl TryFrom<api::Record> for Record {
    type Error = Error;

    fn try_from(record: api::Record) -> Result<Self> {
        Ok(convert!(Self {
            changes: record.changes.into_iter().map(change).collect::<Result<_>>()?,
            // Only undo reads this, and undo runs on the node.
            partly: false,
            ..record.{
                revision, time, actor, on_behalf_of, key_id, session, program, request_id,
                operation, about, service_rows, authors,
            }
        }))
    }
}

fn change(change: api::Change) -> Result<Change> {
    Ok(convert!(Change {
        // Treat an unknown kind from a newer node as a copy, which may have changed everything.
        kind: change.kind.as_str().parse().unwrap_or(ChangeKind::FileCopy),
        ino: Ino(change.ino),
        etag: change.etag.as_deref().map(etag).transpose()?,
        parent: Ino(change.parent),
        old_parent: change.old_parent.map(Ino),
        ..change.{sequence, path, old_path, file_kind, version, size, lease, subject}
    }))
}

/// Parses an etag that a node has sent.
fn etag(text: &str) -> Result<Etag> {
    text.parse().map_err(|_| {
        Error::unsupported(
            "the node sent a value that this program does not recognise; upgrade this program",
        )
        .with("reason", "unknown etag format")
    })
}
