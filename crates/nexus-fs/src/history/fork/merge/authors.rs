//! Finds whose work a merge contains.

use std::collections::BTreeSet;

use nexus_kernel::{Kind, Result};
use nexus_service_api::helpers::none_if;

use super::plan::Causes;
use super::sides::Sides;
use crate::history::authorship::author;
use crate::history::diff_tree::{TreeChange, TreeChangeKind};

/// The maximum number of authors in a log record. Each file still has its own.
const AUTHORS_MAX: usize = 100;

/// Returns who wrote each content that the merge takes, and who last moved, removed or otherwise changed each
/// entry, as far as the log still tells. The merger is left out.
pub(super) async fn of(
    sides: &Sides<'_>,
    changes: &[TreeChange],
    causes: &Causes,
    merger: &str,
) -> Result<Vec<String>> {
    let (mut authors, mut commits) = (BTreeSet::new(), BTreeSet::new());
    for change in changes {
        let (ino, revision) = (change.stat().ino.0, change.stat().revision);
        if !causes.effective.contains(&ino) {
            continue;
        }
        sides.session.caller.check_may_continue()?;
        if change.kind == TreeChangeKind::Removed {
            commits.extend(none_if(Kind::NotFound, sides.view.removal_of(ino).await)?.flatten());
        } else if change.kind == TreeChangeKind::Added || change.content {
            let inode = sides.theirs().inode(ino).await?;
            authors.extend(inode.map(|it| author(&it.record).to_owned()));
        }
        if change.kind == TreeChangeKind::Renamed || change.attributes || change.metadata {
            commits.insert(revision);
        }
    }
    for commit in commits {
        authors.extend(sides.session.zone.committer(commit).await?);
    }
    authors.remove(merger);
    Ok(authors.into_iter().take(AUTHORS_MAX).collect())
}
