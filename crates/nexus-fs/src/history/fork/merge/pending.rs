//! Lists the changes of a fork that are still to be merged.
//!
//! After a merge of only some entries, their inodes have a later base than the rest. The fork is then compared
//! with each base, and an entry's old state is taken from the comparison with its own.

use std::collections::HashSet;

use nexus_kernel::{Error, Result, Revision};
use nexus_service_api::Context;

use super::MERGE_CHANGES_MAX;
use super::sides::{Sides, reaches_hidden};
use crate::history::diff_tree::{DiffTreeOptions, TreeChange, TreeChangeKind};
use crate::path;
use crate::records::{DentryRecord, kind_code};
use crate::session::Session;
use crate::types::{FileKind, Stat};

/// Returns whether a change only gives an entry a new inode, which leaves nothing to merge. A hard link that
/// was replaced must be separated from its file, even if they are identical.
pub(super) fn is_silent(change: &TreeChange) -> bool {
    let is_linked = |old: &Stat| !old.is_dir() && old.links > 1;
    change.kind == TreeChangeKind::Modified
        && !change.is_modified()
        && !change.old.as_ref().is_some_and(is_linked)
}

/// Returns the changes in the fork that `session` can see, including the [silent](is_silent) ones.
pub(super) async fn differences(session: &Session, sides: &Sides<'_>) -> Result<Vec<TreeChange>> {
    let bases = sides.history.bases();
    let (mut changes, mut claimed) = (Vec::new(), HashSet::new());
    for base in bases.iter().rev() {
        let all = changes_since(session, sides, *base).await?.into_iter();
        changes.extend(all.filter_map(|it| part_from(sides, *base, it, &mut claimed)));
    }
    let count = changes.iter().filter(|it| !is_silent(it)).count();
    if count > MERGE_CHANGES_MAX {
        return Err(
            Error::limit("the fork has too many changes to merge in one commit")
                .with("changes", count)
                .with("changes_max", MERGE_CHANGES_MAX),
        );
    }
    if bases.len() > 1 {
        changes.sort_by(|a, b| path_order(&a.path, &b.path).then(a.kind.cmp(&b.kind)));
    }
    let changes = without_run_forks(session, sides, changes).await?;
    sides.pair_saves(changes).await
}

/// Orders paths as a recursive listing does.
pub(super) fn path_order(one: &str, other: &str) -> std::cmp::Ordering {
    one.split('/').cmp(other.split('/'))
}

/// Compares the fork with its state at `base`.
pub(super) async fn changes_since(
    session: &Session,
    sides: &Sides<'_>,
    base: Revision,
) -> Result<Vec<TreeChange>> {
    let fork = DentryRecord::new(sides.root(), kind_code(FileKind::Directory));
    let place = (&sides.fork_path[..], &sides.fork_chain[..]);
    let options = DiffTreeOptions { expand: true };
    let baseline = sides.at(base).baseline;
    let base = baseline.map_or(base, |_| sides.part.since);
    let diff = session
        .diff_directory(place, fork, [base, sides.merged], baseline, options)
        .await?;
    Ok(diff.changes)
}

/// Returns the part of a change that counts from `base`. `claimed` has the paths in the fork that the
/// comparisons with later bases account for.
fn part_from(
    sides: &Sides<'_>,
    base: Revision,
    mut change: TreeChange,
    claimed: &mut HashSet<String>,
) -> Option<TreeChange> {
    let base_of = |stat: &Stat| sides.history.base_of(stat.ino.0);
    let has_old = change.old.as_ref().is_some_and(|old| base_of(old) == base);
    let has_new = change.new.as_ref().is_some_and(|new| {
        (base_of(new) == base || has_old && base_of(new) < base)
            && claimed.insert(change.path.clone())
    });
    match (has_old, has_new) {
        (false, false) => return None,
        (true, true) => return Some(change),
        (true, false) => {
            change.path = change.old_path.take().unwrap_or(change.path);
            (change.kind, change.new) = (TreeChangeKind::Removed, None);
        }
        (false, true) => {
            (change.kind, change.old, change.old_path) = (TreeChangeKind::Added, None, None);
        }
    }
    (change.content, change.attributes, change.metadata) = (false, false, false);
    Some(change)
}

/// Removes the changes inside nested run forks, which are private and are not merged with the fork.
async fn without_run_forks(
    session: &Session,
    sides: &Sides<'_>,
    mut changes: Vec<TreeChange>,
) -> Result<Vec<TreeChange>> {
    let mut runs = Vec::new();
    for change in &changes {
        if let Some(stat) = change.new.as_ref().or(change.old.as_ref())
            && stat.ino.0 != sides.root()
            && session.zone.run_fork_at(stat.ino.0).await?.is_some()
        {
            runs.push(change.path.clone());
        }
    }
    changes.retain(|change| !runs.iter().any(|run| path::is_within(&change.path, run)));
    Ok(changes)
}

impl Sides<'_> {
    /// Returns all the changes, or refuses if some are hidden from the caller or belong in another zone.
    pub(super) async fn changes(&self) -> Result<Vec<TreeChange>> {
        let changes = differences(self.session, self).await?;
        if self.is_partial {
            let system = Session::new(&self.session.zone, Context::system());
            let count = |all: &[TreeChange]| all.iter().filter(|it| !is_silent(it)).count();
            if count(&differences(&system, self).await?) != count(&changes) {
                return Err(reaches_hidden(self));
            }
        }
        self.check_not_split_off(&changes).await?;
        Ok(changes)
    }
}
