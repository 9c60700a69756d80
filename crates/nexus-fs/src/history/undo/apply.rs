//! Applies the plan of an undo by writing its names, inodes and metadata to a transaction.

use std::collections::BTreeSet;

use bytes::Bytes;
use nexus_kernel::{Durability, Guard, Op, Result};

use super::UndoKind;
use super::plan::{InodePlan, Moves, NewContents, Plan};
use super::report::Step;
use super::rows::{InodeRows, Rows};
use super::values::{Contents, Merged};
use super::version_chain::follow;
use crate::caller::{ContentRead, ReadKind};
use crate::cleanup::purge::BEGUN;
use crate::history::fork::is_forked;
use crate::history::lineage::{Origin, Source, SourceKind};
use crate::history::log::ChangeKind;
use crate::keys;
use crate::records::{InodeRecord, place, unreadable};
use crate::steps::{clear_metadata, drop_name, replace_content, set_author, stays_empty};
use crate::tx::Tx;
use crate::types::FileKind;

pub(super) async fn apply(
    tx: &mut Tx<'_>,
    rows: &Rows,
    plan: &Plan,
    steps: &[Step],
    (kind, durability): (SourceKind, Durability),
) -> Result<()> {
    admit_moves(tx, steps).await?;
    let removals = steps.iter().filter(|step| step.kind == UndoKind::Remove);
    removals.for_each(|step| note(tx, step));
    for ((parent, name), dentry) in &plan.names {
        tx.set_name(*parent, name, *dentry).await?;
    }
    cancel_purge(tx, plan).await?;
    for (ino, moves) in &plan.moves {
        move_inode(tx, *ino, moves, rows).await?;
    }
    for (ino, changed) in &plan.inodes {
        let moves = plan.moves.get(ino);
        let Some(rows) = rows.inodes.get(ino) else {
            continue;
        };
        if moves.is_none_or(|moves| !moves.is_removal()) || tx.loaded_inode(*ino).is_some() {
            change_inode(tx, *ino, changed, rows, durability).await?;
        }
    }
    follow(tx, rows, plan).await?;
    let others = steps.iter().filter(|step| step.kind != UndoKind::Remove);
    for step in others {
        note(tx, step);
        derive(tx, step, (plan, rows), kind);
    }
    Ok(())
}

/// Records the entries that move back out of an audited directory.
async fn admit_moves(tx: &Tx<'_>, steps: &[Step]) -> Result<()> {
    let log = &tx.tree().reads;
    for step in steps {
        if let Some((_, (path, chain))) = &step.from
            && log.rule_on(chain) != log.rule_on(&step.at.1)
        {
            let read = ContentRead {
                file: tx.loaded_inode(step.ino).filter(|it| !it.is_dir()),
                to: Some(&step.at.0),
                ..ContentRead::of_tree(ReadKind::Move, path, chain)
            };
            tx.caller.admit_read(read).await?;
        }
    }
    Ok(())
}

/// Records the lineage of a content that a file gets back.
fn derive(tx: &mut Tx<'_>, step: &Step, (plan, rows): (&Plan, &Rows), kind: SourceKind) {
    let (record, rows) = (tx.loaded_inode(step.ino), rows.inodes.get(&step.ino));
    let (Some(record), Some(rows)) = (record, rows) else {
        return;
    };
    let changed = plan.inodes.get(&step.ino);
    let contents = match changed.and_then(|changed| changed.contents.as_ref()) {
        Some(NewContents::Merged(merged)) => merged.before.clone(),
        _ => Contents::of(record),
    };
    let mut states = rows.known().rev();
    let state = states.find(|(state, _)| Contents::of(state) == contents);
    let Some((state, span)) = state.filter(|(state, _)| state.version < record.version) else {
        return;
    };
    let origin = Origin::Inode {
        ino: step.ino,
        version: state.version,
        since: Some(span.since),
        path: step.at.0.clone(),
    };
    tx.derived(step.ino, &step.at.0, Source { kind, origin });
}

/// Gives an inode its planned names, which may revive or remove the inode.
async fn move_inode(tx: &mut Tx<'_>, ino: u64, moves: &Moves, rows: &Rows) -> Result<()> {
    let Some((record, _)) = tx.stored_inode(ino).cloned() else {
        return revive(tx, ino, moves, rows.inodes.get(&ino));
    };
    if record.is_dir() {
        return move_directory(tx, ino, moves).await;
    }
    let links = record.links as usize + moves.gained.len();
    let links = links.saturating_sub(moves.lost.len());
    let now = tx.now.0;
    let changed = tx.inode_mut(ino).await?;
    changed.links = u32::try_from(links).unwrap_or(u32::MAX);
    changed.changed = now;
    changed.moved_to = None;
    if links == 0 {
        let first = (record.parent, record.name);
        for (parent, name) in moves.lost.iter().filter(|name| **name != first) {
            tx.set_other_name(ino, *parent, name, false);
        }
        return remove_file(tx, ino).await;
    }
    if record.links == 0 {
        tx.also(Op::Delete(keys::orphan(ino)));
    }
    rename_file(tx, ino, &record, moves).await
}

async fn remove_file(tx: &mut Tx<'_>, ino: u64) -> Result<()> {
    if !tx.begin_removal(ino) {
        tx.leave_orphan(ino).await?;
        return Ok(());
    }
    clear_metadata(tx, ino).await?;
    tx.remove_inode(ino).await
}

/// Updates the inode's primary name and its index of additional names.
async fn rename_file(tx: &mut Tx<'_>, ino: u64, record: &InodeRecord, moves: &Moves) -> Result<()> {
    let first = (record.parent, record.name.clone());
    let keeps_first = record.links > 0 && !moves.lost.contains(&first);
    for (parent, name) in moves.lost.iter().filter(|name| **name != first) {
        tx.set_other_name(ino, *parent, name, false);
    }
    let mut gained = moves.gained.iter();
    if !keeps_first {
        let Some(name) = gained.next() else {
            return drop_name(tx, ino, first.0, &first.1).await;
        };
        let record = tx.inode_mut(ino).await?;
        (record.parent, record.name) = name.clone();
    }
    for (parent, name) in gained {
        tx.set_other_name(ino, *parent, name, true);
    }
    Ok(())
}

async fn move_directory(tx: &mut Tx<'_>, ino: u64, moves: &Moves) -> Result<()> {
    tx.moves_directory();
    if let Some((parent, name)) = moves.gained.first() {
        let now = tx.now.0;
        let record = tx.inode_mut(ino).await?;
        (record.parent, record.name) = (*parent, name.clone());
        record.changed = now;
        return Ok(());
    }
    if !stays_empty(tx, ino).await? {
        tx.detach(ino);
        return Ok(());
    }
    clear_metadata(tx, ino).await?;
    tx.remove_inode(ino).await
}

/// Returns whether a preloaded inode is a directory, or `None` if it does not exist.
pub(super) async fn is_dir_there(tx: &Tx<'_>, ino: u64) -> Result<Option<bool>> {
    if let Some((record, _)) = tx.stored_inode(ino) {
        return Ok(Some(record.is_dir()));
    }
    if !is_forked(ino) {
        return Ok(None);
    }
    // An inode that a fork inherits exists without having a row.
    let shown = tx.view().inode(ino).await?;
    Ok(shown.map(|inode| inode.record.is_dir()))
}

/// Removes restored trees from the purge queue. If only part of a tree is restored, the tree is
/// queued again so that the purge re-reads what remains.
async fn cancel_purge(tx: &mut Tx<'_>, plan: &Plan) -> Result<()> {
    let mut tops = BTreeSet::new();
    for (ino, moves) in &plan.moves {
        if moves.is_removal() {
            continue;
        }
        match is_dir_there(tx, *ino).await? {
            Some(true) => tops.extend(tx.view().detached_top(*ino).await?),
            Some(false) => {}
            // An empty fork is removed immediately, but is queued so that its pins are released.
            None if is_forked(*ino) => {
                tops.insert(*ino);
            }
            None => {}
        }
    }
    for top in tops {
        let comes_back = plan.moves.get(&top);
        let comes_back = comes_back.is_some_and(|moves| !moves.is_removal());
        let page = tx.view().scan(keys::purges_of(top), 2).await?;
        for entry in page.entries {
            tx.add_guard(match entry.value.bytes == BEGUN {
                false => Guard::RevisionIs(entry.key.clone(), entry.value.revision),
                // Purging has resumed since the tree was rebuilt. This guard fails, which forces a
                // retry.
                true => Guard::Absent(entry.key.clone()),
            });
            tx.also(Op::Delete(entry.key));
            if !comes_back {
                tx.also(Op::PutStamped(keys::purge_entry(top), Bytes::new()));
            }
        }
    }
    Ok(())
}

/// Recreates a deleted inode under its old number, with its planned names.
fn revive(tx: &mut Tx<'_>, ino: u64, moves: &Moves, rows: Option<&InodeRows>) -> Result<()> {
    let Some((first, others)) = moves.gained.split_first() else {
        return Ok(());
    };
    let rows = rows.ok_or_else(|| unreadable("history of an inode"))?;
    let record = rows.to_revive().cloned();
    let mut record = record.ok_or_else(|| unreadable("history of an inode"))?;
    record.links = u32::try_from(moves.gained.len()).unwrap_or(u32::MAX);
    (record.parent, record.name) = first.clone();
    record.changed = tx.now.0;
    record.moved_to = None;
    if record.is_dir() {
        tx.moves_directory();
    } else {
        if let Some(contents) = Contents::of(&record) {
            guard_history(tx, ino, &contents, rows);
        }
        record.begin_version(rows.newest_version + 1);
    }
    tx.create_inode(ino, record);
    for (parent, name) in others {
        tx.set_other_name(ino, *parent, name, true);
    }
    Ok(())
}

/// Guards the history row that references the content, so that the content is not collected before
/// the commit.
fn guard_history(tx: &mut Tx<'_>, ino: u64, contents: &Contents, rows: &InodeRows) {
    if let Some((ino, end)) = rows.ended(ino, contents) {
        tx.add_guard(Guard::Present(keys::ended_inode(ino, end)));
    }
}

async fn change_inode(
    tx: &mut Tx<'_>,
    ino: u64,
    changed: &InodePlan,
    rows: &InodeRows,
    durability: Durability,
) -> Result<()> {
    let now = tx.now.0;
    let mut record = tx.inode_mut(ino).await?.clone();
    record.changed = now;
    match &changed.contents {
        Some(NewContents::Back(contents)) if contents.is_in(&record) => {
            // The same bytes may have been stored differently then. Keep the current storage, which
            // holds the reference.
            record.modified = contents.modified;
            record.author = contents.author.clone();
        }
        Some(NewContents::Back(contents)) => {
            record.begin_version(rows.newest_version + 1);
            guard_history(tx, ino, contents, rows);
            set_contents(&mut record, contents);
            set_author(&mut record, tx.caller.actor());
        }
        Some(NewContents::Merged(merged)) => {
            write_merged(tx, &mut record, merged, durability).await?;
            record.begin_version(rows.newest_version + 1);
        }
        None => {}
    }
    record.modified = changed.modified.unwrap_or(record.modified);
    if let Some(attributes) = changed.attributes.clone() {
        (record.mode, record.uid) = (attributes.mode, attributes.uid);
        (record.gid, record.owner) = (attributes.gid, attributes.owner);
        record.accessed = attributes.accessed;
    }
    *tx.inode_mut(ino).await? = record;
    for (key, value) in &changed.metadata {
        tx.set_metadata(ino, key, value.clone()).await?;
    }
    Ok(())
}

/// Stores a merged text as new content, with the caller of the undo as its author.
async fn write_merged(
    tx: &mut Tx<'_>,
    record: &mut InodeRecord,
    merged: &Merged,
    durability: Durability,
) -> Result<()> {
    let store = &tx.tree().content;
    let stored = store.store(merged.text.clone(), durability).await?;
    replace_content(tx, record, &stored).await
}

fn set_contents(record: &mut InodeRecord, contents: &Contents) {
    record.etag = contents.etag.clone();
    record.place = contents.place;
    record.size = contents.size;
    if contents.size > 0 {
        // A pipe or socket would hide the content.
        record.special = 0;
    }
    record.inline = match contents.place {
        place::INLINE | place::DELTA => contents.inline.clone(),
        _ => Bytes::new(),
    };
    record.modified = contents.modified;
    if contents.external.is_some() {
        record.external = contents.external.clone();
    }
}

/// Records a step in the operation log as the equivalent ordinary change.
fn note(tx: &mut Tx<'_>, step: &Step) {
    let kind = tx
        .loaded_inode(step.ino)
        .map_or(FileKind::File, InodeRecord::file_kind);
    let is_dir = kind == FileKind::Directory;
    let links = tx.loaded_inode(step.ino).map_or(0, |record| record.links);
    let change = match step.kind {
        UndoKind::Remove if is_dir => ChangeKind::DirDelete,
        UndoKind::Remove => ChangeKind::FileDelete,
        UndoKind::RenameBack if is_dir => ChangeKind::DirRename,
        UndoKind::RenameBack => ChangeKind::FileRename,
        UndoKind::BringBack if is_dir => ChangeKind::DirRestore,
        UndoKind::BringBack if links > 1 => ChangeKind::LinkCreate,
        UndoKind::BringBack if kind == FileKind::Symlink => ChangeKind::SymlinkCreate,
        UndoKind::BringBack | UndoKind::RestoreContent => ChangeKind::FileWrite,
        UndoKind::Attributes => ChangeKind::AttributeChange,
        UndoKind::Metadata => ChangeKind::MetadataChange,
    };
    let noted = tx.note(change, &step.at.0, step.ino, step.parent());
    if let Some(((parent, _), (path, _))) = &step.from {
        noted.old_path = Some(path.clone());
        noted.old_parent = *parent;
    }
}
