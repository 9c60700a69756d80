//! Keeps a merge from combining an SQLite database with a journal from the other side.

use std::collections::BTreeSet;

use nexus_kernel::Result;
use nexus_text::sqlite::{LOGS, database_of};

use super::change::Planner;
use crate::history::diff_tree::TreeChange;
use crate::history::identity::{PAGE_BYTES_MIN, is_database};
use crate::path;
use crate::records::InodeRecord;
use crate::resolve::resolve;
use crate::view::View;

impl Planner<'_, '_> {
    /// Takes out the changes to each database that has a journal and that both sides have changed.
    /// Returns their paths in the target.
    pub(super) async fn take_contested_databases(
        &self,
        changes: &mut Vec<TreeChange>,
    ) -> Result<Vec<String>> {
        let may_belong = |it: &&TreeChange| {
            database_of(&it.path) != it.path
                || it
                    .new
                    .iter()
                    .any(|new| new.size > 0 && new.size % PAGE_BYTES_MIN == 0)
        };
        let paths = changes
            .iter()
            .filter(may_belong)
            .map(|it| database_of(&it.path).to_owned());
        let mut contested = Vec::new();
        for path in BTreeSet::from_iter(paths) {
            let target = self.path_by_name(&path);
            let base = files(self.sides.before(), &path).await?;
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
                contested.push(target);
            }
        }
        Ok(contested)
    }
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
