//! Finds the files that still hold erased content, because they are copies of an erased file,
//! were derived from one, or are stored as a change to one.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use nexus_kernel::{Entry, KeyRange, Result, Revision};

use super::finding::{path_now, states};
use super::{PAGE, all};
use crate::cleanup::deltas::Dependencies;
use crate::etag::Etag;
use crate::keys;
use crate::records::{self, Ended, InodeRecord};
use crate::view::View;

/// The length of the tag and inode number with which the row keys of current and past states start.
const INODE_KEY_BYTES: usize = 9;

/// Returns the paths of at most `most` such files. `contents` are the etags of the erased versions,
/// and `stored` is what they consist of. This reads every current and past inode of the zone.
pub(super) async fn of(
    view: View<'_>,
    files: &BTreeMap<u64, String>,
    contents: &HashSet<Etag>,
    stored: &Dependencies,
    most: usize,
) -> Result<BTreeSet<String>> {
    // Maps each copy to a revision in which it had a path.
    let mut copies = BTreeMap::new();
    for (range, is_past) in all_states() {
        let mut rows = view.scanner(range, PAGE);
        while copies.len() < most
            && let Some(row) = rows.next_row().await?
        {
            let Some((ino, since, state)) = state_in(row, is_past)? else {
                continue;
            };
            let is_same = state
                .content_etag()?
                .is_some_and(|etag| contents.contains(&etag));
            if !files.contains_key(&ino)
                && (is_same || Dependencies::of(&view, &state).await?.overlaps(stored))
            {
                copies.insert(ino, since);
            }
        }
    }
    for file in files.keys() {
        for row in all(view, keys::descendants(*file)).await? {
            if let Some((ino, since)) = keys::parse_descendant(&row.key)
                && !files.contains_key(&ino)
                && states(view, ino).await?.iter().any(|state| state.size > 0)
            {
                copies.entry(ino).or_insert(since);
            }
        }
    }
    let mut paths = BTreeSet::new();
    for (ino, since) in copies.into_iter().take(most) {
        paths.insert(path_of(view, ino, since).await?);
    }
    Ok(paths)
}

/// Returns the rows of all inodes, and for each range whether it has past states.
pub(super) fn all_states() -> [(KeyRange, bool); 2] {
    [
        (keys::all_inodes(), false),
        (keys::all_inode_history(), true),
    ]
}

/// Returns the inode, the first revision and the state in one of those rows, unless it was collected.
pub(super) fn state_in(row: Entry, is_past: bool) -> Result<Option<(u64, Revision, InodeRecord)>> {
    let (mut since, mut state) = (row.value.revision, row.value.bytes);
    if is_past {
        let ended: Ended = records::decode(state)?;
        if ended.collected().is_some() {
            return Ok(None);
        }
        (since, state) = (Revision(ended.since), ended.into_known());
    }
    let ino = keys::last_number(&row.key[..INODE_KEY_BYTES]);
    Ok(Some((ino, since, records::decode(state)?)))
}

/// Returns the path that an inode has, or else the one that it had at a revision.
pub(super) async fn path_of(view: View<'_>, ino: u64, at: Revision) -> Result<String> {
    let then = view.as_of(at.max(view.tree.oldest_readable()));
    let path = path_now(view, ino).await?.or(path_now(then, ino).await?);
    Ok(path.unwrap_or_else(|| format!("inode {ino}, in a snapshot or fork")))
}
