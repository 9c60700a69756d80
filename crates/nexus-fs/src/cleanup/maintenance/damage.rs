//! Finds the files that damaged blobs belong to.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use nexus_archive::DamagedFile;
use nexus_kernel::{Entry, KeyRange, Result, Revision};

use crate::cleanup::deltas::Dependencies;
use crate::cleanup::manifests::page;
use crate::cleanup::retention::PathResolver;
use crate::etag::Etag;
use crate::history::fork::WHITEOUT;
use crate::keys;
use crate::records::{self, Ended, InodeRecord};
use crate::shared::Shared;
use crate::types::{At, FileKind};
use crate::view::View;

/// The maximum number of damaged blobs in one search, and of file versions that it remembers.
pub(crate) const DAMAGED_MAX: usize = 100_000;

/// One pass over all current and past inodes that finds the file versions using certain blobs.
pub(crate) struct DamageSearch<'a> {
    zone: &'a Shared,
    /// The blobs, and whether a file was found for each.
    blobs: HashMap<Etag, bool>,
    /// The key ranges still to scan, in reverse order, each with whether it holds history.
    ranges: Vec<(KeyRange, bool)>,
    /// The inode and version numbers already reported. A version has one row for each change of its
    /// attributes, so it can be found more than once.
    found: HashSet<(u64, u64)>,
    places: PathResolver,
}

impl<'a> DamageSearch<'a> {
    pub(crate) fn new(zone: &'a Shared, blobs: impl IntoIterator<Item = Etag>) -> Self {
        let blobs: HashMap<_, _> = blobs.into_iter().map(|etag| (etag, false)).collect();
        let ranges = match blobs.is_empty() {
            true => Vec::new(),
            false => vec![
                (keys::all_inode_history(), true),
                (keys::all_inodes(), false),
            ],
        };
        Self {
            zone,
            blobs,
            ranges,
            found: HashSet::new(),
            places: PathResolver::default(),
        }
    }

    /// Returns the affected versions in the next page of inodes, each with one of its damaged
    /// blobs, or `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<(DamagedFile, Etag)>>> {
        let Some((mut range, past)) = self.ranges.pop() else {
            return Ok(None);
        };
        let (zone, mut files) = (self.zone, Vec::new());
        let view = zone.view(At::Latest).await?;
        if let Some((entries, next)) = page(&view, &range).await? {
            range.start = next;
            self.ranges.push((range, past));
            for entry in entries {
                files.extend(self.check(&view, entry, past).await?);
            }
        }
        Ok(Some(files))
    }

    /// Returns whether a file that uses this blob was found.
    pub(crate) fn has_named(&self, blob: &Etag) -> bool {
        self.blobs.get(blob) == Some(&true)
    }

    async fn check(
        &mut self,
        view: &View<'_>,
        entry: Entry,
        past: bool,
    ) -> Result<Option<(DamagedFile, Etag)>> {
        // Verification reports an unreadable record separately.
        let Ok(Some(record)) = record_of(&entry.key, entry.value.bytes, past) else {
            return Ok(None);
        };
        let mut damaged = None;
        for blob in blobs_of(view, &record).await? {
            if let Some(is_named) = self.blobs.get_mut(&blob) {
                *is_named = true;
                damaged.get_or_insert(blob);
            }
        }
        let (ino, version) = (ino_of(&entry.key), record.version);
        let Some(blob) = damaged.filter(|_| !self.found.contains(&(ino, version))) else {
            return Ok(None);
        };
        if self.found.len() < DAMAGED_MAX {
            self.found.insert((ino, version));
        }
        let file = DamagedFile {
            path: name_of(self.zone, &mut self.places, ino).await,
            version,
            is_current: !past && view.path_of(ino).await?.is_some(),
        };
        Ok(Some((file, blob)))
    }
}

/// Returns an inode's current or last path, or its number if damage or retention left no path.
pub(super) async fn name_of(zone: &Shared, places: &mut PathResolver, ino: u64) -> String {
    match places.path_of(zone, ino).await {
        Ok(Some(path)) => path,
        Ok(None) | Err(_) => format!("inode {ino}"),
    }
}

/// Extracts the inode number from the key of an inode, history or directory entry row.
pub(super) fn ino_of(key: &[u8]) -> u64 {
    let number = key.get(1..).and_then(<[u8]>::first_chunk);
    number.map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

/// Decodes an inode row, or a history row if `past` is set. Returns `None` if the row only marks a
/// deleted inode or collected history.
pub(crate) fn record_of(key: &[u8], value: Bytes, past: bool) -> Result<Option<InodeRecord>> {
    if value == WHITEOUT {
        return Ok(None);
    }
    if !past {
        return records::decode(value).map(Some);
    }
    let ended: Ended = records::decode(value)?;
    if ended.collected().is_some() {
        return Ok(None);
    }
    records::decode(ended.into_state(Revision(keys::last_number(key)))?).map(Some)
}

pub(crate) async fn blobs_of(view: &View<'_>, record: &InodeRecord) -> Result<Vec<Etag>> {
    if record.file_kind() != FileKind::File {
        return Ok(Vec::new());
    }
    Dependencies::of(view, record).await?.blobs(view).await
}
