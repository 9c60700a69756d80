//! Checks what an update cannot carry along: names that lead into or out of the fork, mount points, and
//! deleted trees that are still being purged.

use nexus_api::UpdateFork;
use nexus_kernel::{Error, Result};

use super::super::rehearsal::readable_paths;
use super::super::sides::Sides;
use crate::forks::rows::{OwnRows, state_in};
use crate::forks::{Part, part_of};
use crate::history::fork::mounts::mounts_of;
use crate::records::{self, DentryRecord, unreadable};
use crate::session::Session;
use crate::tx::Tx;
use crate::types::RemoveOptions;
use crate::view::View;
use crate::{keys, path};

/// The number of rows read at a time.
const PAGE: usize = 500;

/// Returns whether no deleted tree of the fork is queued, and otherwise waits for one. After an update, its
/// purge would remove entries that the fork inherits again.
pub(super) async fn await_purges(session: &Session, part: &Part) -> Result<bool> {
    let mut queue = View::latest(&session.zone).scanner(keys::purge_queue(), PAGE);
    let mut is_clear = true;
    while let Some(entry) = queue.next_row().await? {
        let top = keys::purged(&entry.key);
        if part.is_with(part_of(top)) {
            session.await_purge(top).await?;
            is_clear = false;
        }
    }
    Ok(is_clear)
}

/// Refuses a fork that cannot be updated. Returns `false` if it has first removed an entry that an update
/// discards, so that the update must start again.
pub(super) async fn check(
    session: &Session,
    tx: &mut Tx<'_>,
    sides: &Sides<'_>,
    rows: &OwnRows,
    request: &UpdateFork,
) -> Result<bool> {
    // The topology row covers the directories that cross.
    tx.read_guarded(keys::FILES_CROSSED.into()).await?;
    let mut has_removed = false;
    for ((parent, name), row) in &rows.names {
        let entry = state_in::<DentryRecord>(row)?;
        let Some(entry) = entry.filter(|it| !sides.part.is_with(part_of(it.ino))) else {
            continue;
        };
        let Some((directory, _)) = sides.view.path_of(*parent).await? else {
            return Ok(false);
        };
        let path = path::join(&directory, name);
        if !request.discard {
            return Err(Error::conflict(
                "nothing was updated, because the fork contains another fork, or an entry that was moved \
                 or linked in from outside; move that out, or replace it with a copy",
            )
            .with("path", path));
        }
        if !request.dry_run {
            let options = RemoveOptions {
                recursive: true,
                ..RemoveOptions::default()
            };
            Box::pin(session.remove(&path, options)).await?;
            session.await_purge(entry.ino).await?;
            has_removed = true;
        }
    }
    if has_removed {
        return Ok(false);
    }
    let root = sides.root();
    let leaves = sides
        .view
        .tree
        .leads_into(&sides.part, |_, it| it.ino != root);
    if leaves.await? {
        return Err(Error::conflict(
            "nothing was updated, because an entry was moved or linked out of the fork, and still depends \
             on it; replace that entry with a copy",
        ));
    }
    if !request.discard {
        check_mounts(sides).await?;
    }
    Ok(true)
}

/// Refuses an update that would lose a subfork, or bring a mount point that leads nowhere. A proposal reads
/// through those.
async fn check_mounts(sides: &Sides<'_>) -> Result<()> {
    let (view, part) = (sides.view, &sides.part);
    let mut is_same = true;
    for point in mounts_of(view, sides.root()).await? {
        let next = sides.inherited_next();
        is_same &= next.path_within(point.ino.0, sides.root()).await?.is_some();
    }
    if !part.record.is_proposal() {
        for point in mounts_of(view, sides.top_of_target()).await? {
            let own = part.shown(point.ino.0);
            is_same &= own.is_none_or(|ino| view.tree.mounts.contains(ino));
        }
    }
    match is_same {
        true => Ok(()),
        false => Err(Error::conflict(
            "nothing was updated, because the origin has gained or lost a zone or a mount since it was \
             forked; merge the fork, and fork the origin again",
        )),
    }
}

/// Returns where the fork lacks an entry of its origin, because that belongs to a later fork.
pub(super) async fn left_out(session: &Session, sides: &Sides<'_>) -> Result<Vec<String>> {
    let (view, part) = (sides.view, &sides.part);
    let (mut rows, mut paths) = (view.scanner(keys::all_borders(), PAGE), Vec::new());
    while let Some(row) = rows.next_row().await? {
        let (_, parent) = keys::parse_border(&row.key)
            .ok_or_else(|| unreadable("name that leads into another fork"))?;
        let ino = records::decode::<DentryRecord>(row.value.bytes)?.ino;
        if part.shown(ino).is_none()
            && part.shown(parent).is_some()
            && !part.is_with(part_of(ino))
            && view.tree.run_fork_at(ino).await?.is_none()
            && let Some((path, _)) = view.path_within(ino, sides.target.ino).await?
        {
            paths.push(path);
        }
    }
    let paths = readable_paths(session, paths).await?;
    let mut paths: Vec<String> = paths.iter().map(|it| sides.path_in_fork(it)).collect();
    paths.sort();
    paths.dedup();
    Ok(paths)
}
