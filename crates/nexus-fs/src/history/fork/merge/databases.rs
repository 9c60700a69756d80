//! Keeps a merge from combining an SQLite database with a journal from the other side, and merges and
//! updates from changing a database that is in use.

use std::collections::BTreeMap;

use bytes::Bytes;
use nexus_api::UpdateFork;
use nexus_kernel::{Error, Result};
use nexus_text::sqlite::{COMPANIONS, LOGS, database_of};

use super::MergeChangeKind::{Attributes, Metadata};
use super::change::Planner;
use super::rehearsal::readable_paths;
use super::sides::Sides;
use super::{MergeChange, MergeReport, MergeStrategy};
use crate::history::diff_tree::TreeChange;
use crate::history::identity::{PAGE_BYTES_MIN, is_database};
use crate::path;
use crate::records::InodeRecord;
use crate::resolve::resolve;
use crate::session::Session;
use crate::view::View;

impl Planner<'_, '_> {
    /// Takes out the changes to each database that has a journal and that both sides have changed.
    /// Returns their paths in the target, each with the inode of one of its changes.
    pub(super) async fn take_contested_databases(
        &self,
        changes: &mut Vec<TreeChange>,
    ) -> Result<Vec<(String, u64)>> {
        let may_belong = |it: &&TreeChange| {
            database_of(&it.path) != it.path
                || it
                    .new
                    .iter()
                    .any(|new| new.size > 0 && new.size % PAGE_BYTES_MIN == 0)
        };
        let mut databases = BTreeMap::new();
        for change in changes.iter().filter(may_belong) {
            let state = change.old.as_ref().unwrap_or_else(|| change.stat());
            let own = (self.sides.history.base_of(state.ino.0), change.stat().ino.0);
            let latest = databases
                .entry(database_of(&change.path).to_owned())
                .or_insert(own);
            *latest = own.max(*latest);
        }
        let mut contested = Vec::new();
        for (path, (base, cause)) in databases {
            let target = self.path_by_name(&path);
            let base = files(self.sides.at(base), &path).await?;
            let (theirs, ours) = (
                files(self.sides.theirs(), &path).await?,
                files(self.tx.view(), &target).await?,
            );
            let [base, in_fork, in_target] = [&base, &theirs, &ours]
                .map(|side| Vec::from_iter(side.iter().map(|it| Some(&it.as_ref()?.etag))));
            if let Some(database) = &ours[0]
                && in_fork[1..]
                    .iter()
                    .chain(&in_target[1..])
                    .any(Option::is_some)
                && in_fork != base
                && in_target != base
                && in_target != in_fork
                && is_database(self.tx.tree(), database).await?
            {
                changes.retain(|it| database_of(&it.path) != path);
                contested.push((target, cause));
            }
        }
        Ok(contested)
    }
}

/// Refuses to accept the journal or shared memory of a database that a program has locked in a proposal. The
/// next reader in the origin would remove those files, and the proposal would follow that under the program.
pub(super) async fn check_closed(
    merger: &Session,
    sides: &Sides<'_>,
    changes: &[TreeChange],
) -> Result<()> {
    if !sides.part.record.is_proposal() {
        return Ok(());
    }
    for (_, database) in locked_databases(merger, sides.theirs(), sides.root()).await? {
        let is_companion = |it: &TreeChange| {
            it.new.is_some() && it.path != database && database_of(&it.path) == database
        };
        if changes.iter().any(is_companion) {
            let message = "nothing was accepted, because the author still has an SQLite database open; \
                           review again when it is closed, or accept only the other paths";
            let rest = database.strip_prefix(&sides.fork_path).unwrap_or(&database);
            let shared = format!("{}{rest}", sides.target.path.trim_end_matches('/'));
            return refuse(merger, message, shared).await;
        }
    }
    Ok(())
}

/// Refuses to change a database of the target under a program, which would go on from the pages that it has
/// cached, and write them over the merged ones.
pub(super) async fn check_closed_in_target(
    merger: &Session,
    sides: &Sides<'_>,
    report: &MergeReport,
) -> Result<()> {
    let (target, top) = (View::latest(&merger.zone), sides.target.ino);
    let mut in_use = locked_databases(merger, target, top).await?;
    if !report.conflicts.is_empty() {
        // An idle connection detects changes by a counter, which both sides may have brought to the same value.
        let written = merger.zone.handles.written_by_others(None);
        let open = databases_among(written, target, top).await?.into_iter();
        in_use.extend(open.filter(|(_, path)| report.conflicts.iter().any(|it| it.path == *path)));
    }
    for (_, database) in in_use {
        let is_changed = |it: &MergeChange| {
            let mut paths = it.old_path.iter().chain([&it.path]);
            !matches!(it.kind, Attributes | Metadata) && paths.any(|it| database_of(it) == database)
        };
        if report.changes.iter().any(is_changed) {
            let message = "nothing was merged, because a program has an SQLite database open that the \
                           merge would change; close it, and repeat the command";
            return refuse(merger, message, database).await;
        }
    }
    Ok(())
}

/// Refuses, for the same reason, an update that may change a database that is in use in the fork.
pub(super) async fn check_closed_in_fork(
    updater: &Session,
    sides: &Sides<'_>,
    request: &UpdateFork,
) -> Result<()> {
    for (ino, database) in locked_databases(updater, sides.theirs(), sides.root()).await? {
        let base = sides.before_of(ino);
        let former = base.path_within(ino, sides.root()).await?;
        let former = former.as_ref().map_or(&database, |(path, _)| path);
        let in_origin = etags(sides.inherited_next(), former).await?;
        let origin_wins = request.discard || request.strategy == MergeStrategy::Ours;
        let may_replace =
            origin_wins && in_origin[0].is_some() || in_origin != etags(base, former).await?;
        if may_replace && in_origin != etags(sides.theirs(), &database).await? {
            let message = "nothing was updated, because a program has an SQLite database open that \
                           the update would change; close it";
            return refuse(updater, message, database).await;
        }
    }
    Ok(())
}

/// Returns the databases on which a program has a lock. In WAL mode, a connection holds one until it closes, and
/// otherwise during each transaction.
async fn locked_databases(
    session: &Session,
    view: View<'_>,
    directory: u64,
) -> Result<Vec<(u64, String)>> {
    let locked = Vec::from_iter(session.zone.file_locks.locked());
    databases_among(locked, view, directory).await
}

/// Returns the inodes that are databases below a directory, with their paths.
async fn databases_among(
    inos: Vec<u64>,
    view: View<'_>,
    directory: u64,
) -> Result<Vec<(u64, String)>> {
    let mut databases = Vec::new();
    for ino in inos {
        if let Some((path, _)) = view.path_within(ino, directory).await?
            && let Some(inode) = view.inode(ino).await?
            && is_database(view.tree, &inode.record).await?
        {
            databases.push((ino, path));
        }
    }
    Ok(databases)
}

/// Fails with a conflict, which names the database if the caller may read it.
async fn refuse(session: &Session, message: &'static str, database: String) -> Result<()> {
    let error = Error::conflict(message);
    Err(match readable_paths(session, vec![database]).await?.pop() {
        Some(path) => error.with("path", path),
        None => error,
    })
}

/// Returns the etags of a database and then of its companions, as far as they exist.
async fn etags(view: View<'_>, database: &str) -> Result<Vec<Option<Bytes>>> {
    let mut etags = Vec::new();
    for ending in [""].into_iter().chain(COMPANIONS) {
        let file = file(view, &format!("{database}{ending}")).await?;
        etags.push(file.map(|it| it.etag));
    }
    Ok(etags)
}

/// Returns a database and then its journals, as far as they have content.
async fn files(view: View<'_>, database: &str) -> Result<Vec<Option<InodeRecord>>> {
    let mut files = Vec::new();
    for ending in [""].into_iter().chain(LOGS) {
        let file = file(view, &format!("{database}{ending}")).await?;
        files.push(file.filter(|it| it.size > 0));
    }
    Ok(files)
}

async fn file(view: View<'_>, path: &str) -> Result<Option<InodeRecord>> {
    let Ok(path) = path::normalize(path) else {
        return Ok(None);
    };
    let Ok(entry) = Box::pin(resolve(&view, path, false)).await?.found() else {
        return Ok(None);
    };
    Ok(view.inode(entry.ino).await?.map(|it| it.record.clone()))
}
