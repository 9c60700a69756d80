//! Derives the lineage of a file that a fork inherited. No row records it, because the inode number
//! in the fork identifies the inode of the origin.

use nexus_kernel::{Result, Revision};

use super::{DerivedRecord, Origin, Source, SourceKind, SourceRecord};
use crate::session::Session;
use crate::view::View;

/// The derivation of an inode of a fork from an inode of the origin.
pub(super) struct Forked {
    /// The commit that created or last updated the fork.
    pub at: Revision,
    pub derived: DerivedRecord,
    pub source: SourceRecord,
}

impl Session {
    /// Returns how a fork inherited an inode, as of `until`. Returns `None` if the inode was
    /// created in the fork, is not in a fork, or is the fork's root, whose derivation has a row.
    pub(super) async fn forked(&self, ino: u64, until: Revision) -> Result<Option<Forked>> {
        let at = |revision| View {
            tree: &self.zone,
            at: Some(revision),
            fresh: false,
            overlay: None,
            baseline: None,
        };
        let Some(part) = at(until).part(ino).await? else {
            return Ok(None);
        };
        if ino == part.root() {
            return Ok(None);
        }
        let Some((origin, was)) = at(until).history_before_fork(ino).await? else {
            return Ok(None);
        };
        let epoch = self.zone.epoch(&part, Some(until)).await?;
        // Only the state in which the fork was created is pinned.
        let first = match epoch.since == part.since {
            true => part.since,
            false => until,
        };
        let paths = (
            at(epoch.base).path_of(origin).await?,
            at(first).path_of(ino).await?,
        );
        let (Some((from, _)), Some((path, _))) = paths else {
            return Ok(None);
        };
        let version = was.record.version;
        let source = Source {
            kind: SourceKind::Fork,
            origin: Origin::Inode {
                ino: origin,
                version,
                since: Some(was.revision),
                path: from,
            },
        };
        let derived = DerivedRecord {
            time: epoch.time,
            actor: part.record.owner.clone(),
            path,
            version,
            sources: Vec::new(),
        };
        Ok(Some(Forked {
            at: epoch.since,
            derived,
            source: source.into(),
        }))
    }
}
