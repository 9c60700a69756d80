//! Selects the rows of the catalog that one caller may see.

use std::sync::Arc;

use nexus_fs::{Barriers, Session};
use nexus_index::{Entry, Rows};
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::Target;

use super::catalog::{INODE, NO_CONTENT, ORDER, path_of, subtree};
use super::{Index, Key};

/// The number of a directory's entries that are checked at a time.
const PAGE: usize = 16_384;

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
            let mut doubtful = None;
            while doubtful.as_ref().is_none_or(|it: &Rows| !it.is_empty()) {
                let (place, barriers) = (place.clone(), barriers.take());
                let next = self.blocking(move |_| {
                    let doubtful = doubtful
                        .map_or_else(|| to_check(&rows, &place.0, barriers.as_ref()), Ok)?;
                    Ok((next_page(&rows, &doubtful, &place)?, doubtful, rows))
                });
                let ((directory, entries), rest, below) = next.await?;
                let names = Vec::from_iter(entries.iter().map(|(path, it)| {
                    (
                        path.rsplit('/').next().unwrap_or_default(),
                        it.number(INODE),
                    )
                }));
                let verdicts = files.sees_entries(target(&directory), &names).await?;
                let inner;
                (rows, doubtful, inner) = self
                    .blocking(move |_| settle(&below, &rest, (directory, entries), &verdicts))
                    .await?;
                open.extend(inner);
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

/// Returns doubtful entries of one directory, which has no doubtful entry above it.
fn next_page(catalog: &Rows, doubtful: &Rows, (top, inodes): &Place) -> Result<Unchecked> {
    let shortest = doubtful
        .greatest(ORDER, 1)
        .first()
        .map(path_of)
        .transpose()?
        .unwrap_or_default();
    let (mut directory, mut inodes) = (&**top, inodes.clone());
    for (end, _) in shortest
        .match_indices('/')
        .filter(|(end, _)| *end > top.len())
    {
        directory = &shortest[..end];
        inodes.extend(
            catalog
                .with(&Key::Path(directory).bytes())?
                .entries()
                .map(|it| it.number(INODE)),
        );
    }
    let entries = doubtful.with(&Key::In(directory).bytes())?;
    let entries = entries
        .entries()
        .take(PAGE)
        .map(|entry| Ok((path_of(&entry)?, entry)));
    Ok((
        (directory.to_owned(), inodes),
        entries.collect::<Result<_>>()?,
    ))
}

type Settled = (Rows, Option<Rows>, Vec<(Place, Rows)>);

/// Removes the hidden files and all subdirectories of a page from `rows`, and the whole page from
/// `doubtful`. Also returns the visible subdirectories with their rows.
fn settle(
    rows: &Rows,
    doubtful: &Rows,
    ((_, inodes), entries): Unchecked,
    verdicts: &[bool],
) -> Result<Settled> {
    let (mut removed, mut kept, mut inner) = (Vec::new(), Vec::new(), Vec::new());
    for ((path, entry), is_visible) in entries.into_iter().zip(verdicts) {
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
