//! Checks that an entry which an undo brings back gives the caller no access to another place.
//!
//! An entry returns with all its versions, and shares its content with its other hard links. The
//! caller must therefore be allowed to change it where it is now, or else where it was last.

use std::collections::HashMap;

use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_service_api::Action;
use nexus_service_api::helpers::{is_permitted, none_if};

use super::UndoKind;
use super::apply::is_dir_there;
use super::places::{DirectoryPaths, Found};
use super::plan::Plan;
use super::report::Step;
use super::rows::{Rows, read_inode};
use crate::history::identity::before;
use crate::path::DEPTH_MAX;
use crate::tx::Tx;
use crate::types::Ino;
use crate::view::View;

/// The number of names read at a time.
const PAGE: usize = 1_000;

pub(super) async fn permit_returning(
    tx: &Tx<'_>,
    rows: &Rows,
    plan: &Plan,
    steps: &[Step],
) -> Result<()> {
    let returning: Vec<&Step> = steps
        .iter()
        .filter(|step| step.kind == UndoKind::BringBack)
        .collect();
    if returning.is_empty() || may_change_everything(tx).await? {
        return Ok(());
    }
    let mut now = DirectoryPaths::now(tx.view());
    let departures = last_departures(rows);
    for step in returning {
        match &now.all_paths(step.ino).await?[..] {
            [] => permit_last_place(tx, rows, step, &mut now).await?,
            places => permit_any(tx, places, step).await?,
        }
        if is_dir_there(tx, step.ino).await? == Some(true) {
            let left = departures.get(&step.ino).copied().unwrap_or_default();
            for (ino, is_edited) in linked_files_below(tx, plan, step.ino, left).await? {
                let places = now.all_paths(ino).await?;
                // History does not record the name through which a file was edited.
                if is_edited || !places.is_empty() {
                    permit_any(tx, &places, step).await?;
                }
            }
        }
    }
    Ok(())
}

async fn may_change_everything(tx: &Tx<'_>) -> Result<bool> {
    let root = [Ino::ROOT.0];
    Ok(
        is_permitted(tx.caller.permit(Action::Write, "/", &root).await)?
            && is_permitted(tx.caller.permit_below(Action::Write, "/", &root).await)?,
    )
}

/// Checks the last path of a deleted entry, unless it returns to the same directory. Fails if
/// retention has removed the directories above it.
async fn permit_last_place(
    tx: &Tx<'_>,
    rows: &Rows,
    step: &Step,
    now: &mut DirectoryPaths<'_>,
) -> Result<()> {
    let history = rows.inodes.get(&step.ino);
    let last = history.and_then(|history| history.known().rev().find(|(state, _)| state.links > 0));
    let Some((state, span)) = last.filter(|(state, _)| state.parent != step.parent()) else {
        return Ok(());
    };
    let name = (state.parent, state.name.clone());
    let mut place = now.name(&name, step.ino).await?;
    // If the directories above it were deleted too, a purge may have removed one before the entry.
    for at in [span.end.map(before), Some(span.since)] {
        if place.is_none() {
            let recorded = recorded_path(View { at, ..tx.view() }, step.ino).await;
            place = none_if(Kind::NotFound, recorded)?.flatten();
        }
    }
    permit_any(tx, place.as_slice(), step).await
}

/// Returns the path that an inode and its ancestors record, even if they are in a deleted tree.
async fn recorded_path(view: View<'_>, mut ino: u64) -> Result<Option<Found>> {
    let (mut path, mut chain) = (String::new(), vec![ino]);
    while ino != Ino::ROOT.0 {
        let Some(inode) = view.inode(ino).await?.filter(|_| chain.len() <= DEPTH_MAX) else {
            return Ok(None);
        };
        path = format!("/{}{path}", inode.record.name);
        ino = inode.record.parent;
        chain.push(ino);
    }
    chain.reverse();
    Ok(Some((path, chain)))
}

/// Returns the last revision at which each inode lost a name.
fn last_departures(rows: &Rows) -> HashMap<u64, Revision> {
    let mut departures = HashMap::new();
    for timeline in rows.names.values() {
        let mut entry = timeline.before;
        for &(revision, next) in &timeline.writes {
            if let Some(entry) = entry {
                let last = departures.entry(entry.ino).or_insert(revision);
                *last = revision.max(*last);
            }
            entry = next;
        }
    }
    departures
}

/// Returns the hard-linked files that come back with a directory, without a step of their own, and
/// whether each was edited after the directory `left`.
async fn linked_files_below(
    tx: &Tx<'_>,
    plan: &Plan,
    top: u64,
    left: Revision,
) -> Result<Vec<(u64, bool)>> {
    let (mut directories, mut linked) = (vec![top], Vec::new());
    while let Some(directory) = directories.pop() {
        let mut pages = tx.view().child_pages(directory, PAGE);
        while let Some(children) = pages.next_page().await? {
            tx.caller.check_may_continue()?;
            let mut files = Vec::new();
            for child in children {
                if plan.names.contains_key(&(directory, child.name)) {
                    continue;
                }
                match child.dentry.is_dir() {
                    true => directories.push(child.dentry.ino),
                    false => files.push(child.dentry.ino),
                }
            }
            let inodes = tx.view().inodes(&files).await?;
            for (ino, inode) in files.into_iter().zip(inodes) {
                let Some(inode) = inode else {
                    continue;
                };
                // A dry run shows purged files with the revisions that they had before the purge.
                let is_unchanged = inode.revision < left && tx.view().overlay.is_none();
                let is_edited = !is_unchanged && is_edited_link(tx, ino, left).await?;
                if is_edited || inode.record.links > 1 {
                    linked.push((ino, is_edited));
                }
            }
        }
    }
    Ok(linked)
}

/// Returns whether a file has had several names and several contents since a revision. A gap in
/// its history counts as another content.
async fn is_edited_link(tx: &Tx<'_>, ino: u64, since: Revision) -> Result<bool> {
    let history = read_inode(tx, ino, since, None).await?;
    let states = Vec::from_iter(history.known().map(|(state, _)| state));
    let is_incomplete = states.len() < history.states.len();
    Ok(states.iter().any(|state| state.links > 1)
        && (is_incomplete || states.windows(2).any(|pair| pair[0].etag != pair[1].etag)))
}

/// Fails unless the caller may change one of the places. The error names none of them.
async fn permit_any(tx: &Tx<'_>, places: &[Found], step: &Step) -> Result<()> {
    for (path, chain) in places {
        if is_permitted(tx.caller.permit(Action::Write, path, chain).await)? {
            return Ok(());
        }
    }
    Err(Error::denied(
        "this would bring back a file that was moved or linked to a place that you may not \
         change or that is no longer known; copy the old content to a local folder with \
         `nexus cp -r --at`, or ask an administrator",
    )
    .with("path", &step.at.0))
}
