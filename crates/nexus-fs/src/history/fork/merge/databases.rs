//! Keeps a merge from combining an SQLite database with a journal from the other side, or from
//! accepting a journal that is in use.

use std::collections::BTreeMap;

use nexus_kernel::{Error, Result};
use nexus_text::sqlite::{LOGS, database_of};

use super::change::Planner;
use super::rehearsal::readable_paths;
use super::sides::Sides;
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
    let (fork, locked) = (sides.theirs(), merger.zone.file_locks.locked());
    for change in changes {
        let database = database_of(&change.path);
        if change.new.is_none() || database == change.path {
            continue;
        }
        let Ok(path) = path::normalize(database) else {
            continue;
        };
        let found = Box::pin(resolve(&fork, path, false)).await?.found().ok();
        if let Some(entry) = found
            && locked.contains(&entry.ino)
            && let Some(inode) = fork.inode(entry.ino).await?
            && is_database(fork.tree, &inode.record).await?
        {
            let error = Error::conflict(
                "nothing was accepted, because the author still has an SQLite database open; review \
                 again when it is closed, or accept only the other paths",
            );
            let rest = database.strip_prefix(&sides.fork_path).unwrap_or(database);
            let shared = format!("{}{rest}", sides.target.path.trim_end_matches('/'));
            return Err(match readable_paths(merger, vec![shared]).await?.pop() {
                Some(path) => error.with("path", path),
                None => error,
            });
        }
    }
    Ok(())
}

/// Returns a database and then its journals, as far as they have content.
async fn files(view: View<'_>, database: &str) -> Result<Vec<Option<InodeRecord>>> {
    let mut files = Vec::new();
    for ending in [""].into_iter().chain(LOGS) {
        let path = format!("{database}{ending}");
        let found = match path::normalize(&path) {
            Ok(path) => Box::pin(resolve(&view, path, false)).await?.found().ok(),
            Err(_) => None,
        };
        let inode = match found {
            Some(entry) => view.inode(entry.ino).await?,
            None => None,
        };
        files.push(inode.map(|it| it.record.clone()).filter(|it| it.size > 0));
    }
    Ok(files)
}
