//! Selects the rows of the catalog that one caller may see.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use nexus_fs::{Barriers, Session};
use nexus_index::{Entry, Rows};
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::Target;

use super::catalog::{INODE, NO_CONTENT, ORDER, path_of, subtree};
use super::{Index, Key};

/// The number of entries that are checked at a time grows from the first to the second.
const PAGE_MIN: usize = 256;
const PAGE_MAX: usize = 16_384;

/// A path, and the inodes from the root to it.
pub(super) type Place = (String, Vec<u64>);

/// Entries of one directory, with their paths, whose visibility must be checked.
type Unchecked = (Place, Vec<(String, Entry)>);

fn target((path, inodes): &Place) -> Target<'_> {
    Target { path, inodes }
}

impl Index {
    /// Takes visible places, each with rows at and below it, and returns the rows that the caller may
    /// see. Those rows must include the directories between them and their place.
    #[compile_once]
    pub(super) async fn visible(
        self: &Arc<Self>,
        files: &Session,
        places: Vec<(Place, Rows)>,
    ) -> Result<Rows> {
        let (mut open, mut seen) = (places, Vec::new());
        while let Some((place, mut rows)) = open.pop() {
            if rows.len() <= 1 || files.sees_all_below(target(&place)).await {
                seen.push(rows);
                continue;
            }
            let mut barriers = files.barriers_below(target(&place)).await;
            let (mut doubtful, mut limit) = (None, PAGE_MIN);
            while doubtful.as_ref().is_none_or(|it: &Rows| !it.is_empty()) {
                let (place, barriers) = (place.clone(), barriers.take());
                let next = self.blocking(move |_| {
                    let doubtful = doubtful
                        .map_or_else(|| to_check(&rows, &place.0, barriers.as_ref()), Ok)?;
                    Ok((next_page(&rows, &doubtful, &place, limit)?, doubtful, rows))
                });
                let ((page, rest, below), mut verdicts) = (next.await?, Vec::new());
                for (directory, entries) in &page {
                    let names = entries.iter().map(|(path, it)| {
                        (
                            path.rsplit('/').next().unwrap_or_default(),
                            it.number(INODE),
                        )
                    });
                    let names = Vec::from_iter(names);
                    verdicts.extend(files.sees_entries(target(directory), &names).await?);
                }
                let inner;
                (rows, doubtful, inner) = self
                    .blocking(move |_| settle(&below, &rest, &page, &verdicts))
                    .await?;
                open.extend(inner);
                limit = PAGE_MAX.min(4 * limit);
            }
            seen.push(rows);
        }
        Ok(Rows::union(seen))
    }
}

/// Selects the entries below a visible directory that may be hidden although their parent is not.
fn to_check(rows: &Rows, directory: &str, barriers: Option<&Barriers>) -> Result<Rows> {
    let Some(barriers) = barriers else {
        return rows.with(&Key::In(directory).bytes());
    };
    let found = rows.filter(&format!("{barriers:?}"), &|entry| {
        Ok(barriers.contains(entry.number(INODE)))
    })?;
    Ok(found.without(&found.with(&Key::Path(directory).bytes())?))
}

/// Returns doubtful entries that have no doubtful entry above them, by directory.
fn next_page(
    rows: &Rows,
    doubtful: &Rows,
    (top, inodes): &Place,
    limit: usize,
) -> Result<Vec<Unchecked>> {
    let (mut directories, mut page) = (
        HashSet::new(),
        BTreeMap::<String, (Vec<u64>, Vec<_>)>::new(),
    );
    // Shorter paths come first, and so a directory before what it contains.
    for entry in doubtful.greatest(ORDER, limit) {
        let path = path_of(&entry)?;
        let between = || {
            path.match_indices('/')
                .filter(|(end, _)| *end > top.len())
                .map(|(end, _)| &path[..end])
        };
        if between().any(|above| directories.contains(above)) {
            continue;
        }
        let (way, entries) = page
            .entry(between().next_back().unwrap_or(top).to_owned())
            .or_default();
        if way.is_empty() {
            way.extend(inodes);
            for above in between() {
                way.extend(
                    rows.with(&Key::Path(above).bytes())?
                        .entries()
                        .map(|it| it.number(INODE)),
                );
            }
        }
        directories.extend((entry.id() == NO_CONTENT).then(|| path.clone()));
        entries.push((path, entry));
    }
    Ok(page
        .into_iter()
        .map(|(path, (way, entries))| ((path, way), entries))
        .collect())
}

type Settled = (Rows, Option<Rows>, Vec<(Place, Rows)>);

/// Removes the hidden files and all subdirectories of a page from `rows`, and the whole page from
/// `doubtful`. Also returns the visible subdirectories with their rows.
fn settle(rows: &Rows, doubtful: &Rows, page: &[Unchecked], verdicts: &[bool]) -> Result<Settled> {
    let (mut removed, mut kept, mut inner) = (Vec::new(), Vec::new(), Vec::new());
    let entries = page
        .iter()
        .flat_map(|((_, inodes), entries)| entries.iter().cloned().map(move |it| (inodes, it)));
    for ((inodes, (path, entry)), is_visible) in entries.zip(verdicts) {
        if *is_visible && entry.id() != NO_CONTENT {
            kept.push(entry);
            continue;
        }
        let below = subtree(rows, &path)?;
        inner.extend(is_visible.then(|| {
            (
                (path, [&inodes[..], &[entry.number(INODE)]].concat()),
                below.clone(),
            )
        }));
        removed.push(below);
    }
    let removed = Rows::union(removed);
    Ok((
        rows.without(&removed),
        Some(
            doubtful
                .without(&removed)
                .without(&Rows::from_entries(&kept)),
        ),
        inner,
    ))
}
