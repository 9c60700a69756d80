//! Checks that an entry which an undo brings back gives the caller no access to another place.
//!
//! An entry returns with all its versions, and shares its content with its other hard links. The
//! caller must therefore be allowed to change it where it is now, or else where it was last.

use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_service_api::Action;
use nexus_service_api::helpers::{is_permitted, none_if};

use super::UndoKind;
use super::apply::is_dir_there;
use super::places::{DirectoryPaths, Found};
use super::plan::Plan;
use super::report::Step;
use super::rows::Rows;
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
    for step in returning {
        let mut places = now.all_paths(step.ino).await?;
        if places.is_empty() {
            places.extend(last_place(tx, rows, step, &mut now).await?);
        }
        permit_any(tx, &places, step).await?;
        if is_dir_there(tx, step.ino).await? == Some(true) {
            for ino in linked_files_below(tx, plan, step.ino).await? {
                permit_any(tx, &now.all_paths(ino).await?, step).await?;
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

/// Returns the last path of a deleted entry, unless it returns to the same directory.
async fn last_place(
    tx: &Tx<'_>,
    rows: &Rows,
    step: &Step,
    now: &mut DirectoryPaths<'_>,
) -> Result<Option<Found>> {
    let history = rows.inodes.get(&step.ino);
    let last = history.and_then(|history| history.known().rev().find(|(state, _)| state.links > 0));
    let Some((state, span)) = last.filter(|(state, _)| state.parent != step.parent()) else {
        return Ok(None);
    };
    let name = (state.parent, state.name.clone());
    if let Some(found) = now.name(&name, step.ino).await? {
        return Ok(Some(found));
    }
    // The directories above it were deleted too. A purge may have removed one before the entry.
    let last_moment = span.end.map(|end| Revision(end.0 - 1));
    for at in [last_moment, Some(span.since)] {
        let recorded = recorded_path(View { at, ..tx.view() }, step.ino).await;
        if let Some(found) = none_if(Kind::NotFound, recorded)?.flatten() {
            return Ok(Some(found));
        }
    }
    Ok(None)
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

/// Returns the files with several names that come back with a directory, without a step of their own.
async fn linked_files_below(tx: &Tx<'_>, plan: &Plan, top: u64) -> Result<Vec<u64>> {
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
            for (ino, inode) in files.iter().zip(tx.view().inodes(&files).await?) {
                if inode.is_some_and(|inode| inode.record.links > 1) {
                    linked.push(*ino);
                }
            }
        }
    }
    Ok(linked)
}

/// Fails if there are places, and the caller may change none of them. The error names none of them.
async fn permit_any(tx: &Tx<'_>, places: &[Found], step: &Step) -> Result<()> {
    if places.is_empty() {
        return Ok(());
    }
    for (path, chain) in places {
        if is_permitted(tx.caller.permit(Action::Write, path, chain).await)? {
            return Ok(());
        }
    }
    Err(Error::denied(
        "this would bring back a file that was moved or linked to a place that you may not \
         change; select other paths, read the old content with `nexus cat --at`, or ask an administrator",
    )
    .with("path", &step.at.0))
}
