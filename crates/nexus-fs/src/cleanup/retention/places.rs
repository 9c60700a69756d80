//! Resolves the current or last known path of an inode, which determines the retention policy that
//! applies to it.

use std::collections::HashMap;
use std::sync::atomic::Ordering;

use nexus_kernel::{Kind, Result};

use super::rows::Row;
use crate::keys;
use crate::path;
use crate::records::InodeRecord;
use crate::shared::Shared;
use crate::types::{At, Ino};

/// The maximum number of directories whose path is cached.
const DIRECTORIES_MAX: usize = 10_000;

/// Resolves paths from the primary name in each inode's newest record. A directory that is deleted,
/// or detached and waiting to be purged, keeps its last path.
#[derive(Default)]
pub(crate) struct PathResolver {
    /// Cached directory paths. `None` marks a directory that has no path.
    directories: HashMap<u64, Option<String>>,
    /// The revision of the last directory move when the cache was filled.
    topology: u64,
}

impl PathResolver {
    /// Clears the cache if any directory has moved.
    pub(super) fn forget_moved(&mut self, zone: &Shared) {
        let topology = zone.topology.load(Ordering::Acquire);
        if topology != self.topology {
            self.directories.clear();
            self.topology = topology;
        }
    }

    /// Returns the path of the inode with this record, or `None` if it is no longer known.
    pub(crate) async fn path(
        &mut self,
        zone: &Shared,
        record: &InodeRecord,
    ) -> Result<Option<String>> {
        let directory = self.directory(zone, record.parent).await?;
        Ok(directory.map(|directory| path::join(&directory, &record.name)))
    }

    /// Returns the path of an inode, given only its number.
    pub(crate) async fn path_of(&mut self, zone: &Shared, ino: u64) -> Result<Option<String>> {
        match newest_record(zone, ino).await? {
            Some(_) if ino == Ino::ROOT.0 => Ok(Some("/".into())),
            Some(record) => self.path(zone, &record).await,
            None => Ok(None),
        }
    }

    async fn directory(&mut self, zone: &Shared, ino: u64) -> Result<Option<String>> {
        let mut below: Vec<(u64, String)> = Vec::new();
        let mut here = ino;
        let mut top = loop {
            if here == Ino::ROOT.0 {
                break Some("/".to_owned());
            }
            if let Some(known) = self.directories.get(&here) {
                break known.clone();
            }
            let record = newest_record(zone, here).await?;
            let Some(record) = record.filter(|_| below.len() <= path::DEPTH_MAX) else {
                break None;
            };
            below.push((here, record.name));
            here = record.parent;
        };
        if self.directories.len() + below.len() > DIRECTORIES_MAX {
            self.directories.clear();
        }
        for (ino, name) in below.into_iter().rev() {
            top = top.map(|above| path::join(&above, &name));
            self.directories.insert(ino, top.clone());
        }
        Ok(top)
    }
}

/// Returns the current record of an inode, or else its last record in history.
pub(super) async fn newest_record(zone: &Shared, ino: u64) -> Result<Option<InodeRecord>> {
    let view = zone.view(At::Latest).await?;
    match view.inode(ino).await {
        Ok(Some(inode)) => return Ok(Some(inode.record.clone())),
        Ok(None) => {}
        // The inode was inherited by a deleted fork whose base has been collected, so its state is
        // unknown.
        Err(error) if error.kind() == Kind::NotFound => {}
        Err(error) => return Err(error),
    }
    let last = last_row(zone, ino).await?;
    Ok(last.and_then(|row| row.record))
}

/// Returns the newest row in the history of an inode.
pub(super) async fn last_row(zone: &Shared, ino: u64) -> Result<Option<Row>> {
    let last = zone.last_row(keys::inode_history_of(ino)).await?;
    last.map(Row::of_inode).transpose()
}
