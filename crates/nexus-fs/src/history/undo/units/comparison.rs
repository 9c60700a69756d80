//! Compares a unit as a plan would leave it with its earlier state.

use std::collections::{BTreeMap, BTreeSet};

use nexus_kernel::Result;
use nexus_text::sqlite::LOGS;

use super::super::places::DirectoryPaths;
use super::super::plan::NewContents;
use super::super::structure::TreeCheck;
use crate::history::identity::{Directories, GIT_INDEX, GIT_OBJECTS, Name, has_same_entries};
use crate::records::{DentryRecord, InodeRecord};
use crate::view::View;

/// The number of names read at a time.
const PAGE: usize = 1_000;

pub(super) async fn file_at(view: View<'_>, name: &Name) -> Result<Option<InodeRecord>> {
    let entry = view.dentry(name.0, &name.1).await?;
    file(view, entry.map(|(entry, _)| entry)).await
}

async fn file(view: View<'_>, entry: Option<DentryRecord>) -> Result<Option<InodeRecord>> {
    match entry.filter(|it| !it.is_dir()) {
        Some(entry) => Ok(view.inode(entry.ino).await?.map(|it| it.record.clone())),
        None => Ok(None),
    }
}

async fn entries(
    view: View<'_>,
    directory: Option<u64>,
) -> Result<BTreeMap<String, Option<DentryRecord>>> {
    let mut all = BTreeMap::new();
    if let Some(mut pages) = directory.map(|it| view.child_pages(it, PAGE)) {
        while let Some(children) = pages.next_page().await? {
            all.extend(children.into_iter().map(|it| (it.name, Some(it.dentry))));
        }
    }
    Ok(all)
}

impl TreeCheck<'_, '_> {
    /// Empty directories, git's cache in the index, and the repositories of submodules do not count.
    pub(super) async fn restores_repository(&self, then: View<'_>, top: u64) -> Result<bool> {
        let now = self.tx.view();
        if DirectoryPaths::after(now, self.plan)
            .directory(top)
            .await?
            .found()
            .is_none()
        {
            return Ok(true);
        }
        let (mut directories, mut stack) = (
            Directories::new(now, then.at.unwrap_or_default().next()),
            vec![[Some(top); 2]],
        );
        while let Some([old, new]) = stack.pop() {
            self.tx.caller.check_may_continue()?;
            let (was, mut is) = (entries(then, old).await?, entries(now, new).await?);
            if let Some(new) = new {
                let planned = self
                    .plan
                    .names
                    .range((new, String::new())..(new + 1, String::new()));
                is.extend(planned.map(|((_, name), entry)| (name.clone(), *entry)));
            }
            for name in BTreeSet::from_iter(was.keys().chain(is.keys())) {
                let pair = [&was, &is].map(|side| side.get(name).copied().flatten());
                let is_same = match (file(then, pair[0]).await?, self.planned(pair[1]).await?) {
                    (Some(was), Some(is)) if name == GIT_INDEX => {
                        has_same_entries(now.tree, [&was, &is]).await?
                    }
                    // We had locked what we were about to change.
                    (Some(was), None) => {
                        let named = then.dentry(was.parent, &was.name).await?;
                        named.is_some_and(|(_, since)| (self.ours)(since))
                    }
                    (was, is) => was.map(|it| it.etag) == is.map(|it| it.etag),
                };
                if !is_same {
                    return Ok(false);
                }
                let below = pair.map(|entry| entry.filter(DentryRecord::is_dir).map(|it| it.ino));
                if let Some(directory) = below[0].or(below[1])
                    && (old, &**name) != (Some(top), GIT_OBJECTS)
                    && directories.around(directory).await?.repository != Some(directory)
                {
                    stack.push(below);
                }
            }
        }
        Ok(true)
    }

    /// `directories` are those in which the database may have been. An empty journal counts as none.
    pub(super) async fn restores_database(
        &self,
        then: View<'_>,
        database: &Name,
        directories: &[u64],
    ) -> Result<bool> {
        let content = |file: Option<InodeRecord>| file.filter(|it| it.size > 0).map(|it| it.etag);
        let mut is_same = vec![true; directories.len()];
        for ending in LOGS.into_iter().chain([""]) {
            let name = (database.0, format!("{}{ending}", database.1));
            let entry = match self.plan.names.get(&name) {
                Some(planned) => *planned,
                None => self
                    .tx
                    .view()
                    .dentry(name.0, &name.1)
                    .await?
                    .map(|(entry, _)| entry),
            };
            let is = content(self.planned(entry).await?);
            for (directory, is_same) in directories.iter().zip(&mut is_same) {
                *is_same &= content(file_at(then, &(*directory, name.1.clone())).await?) == is;
            }
        }
        Ok(is_same.contains(&true))
    }

    /// Returns a record with the content that a file has after the plan. A merged text equals no other.
    async fn planned(&self, entry: Option<DentryRecord>) -> Result<Option<InodeRecord>> {
        let Some(ino) = entry.filter(|it| !it.is_dir()).map(|it| it.ino) else {
            return Ok(None);
        };
        Ok(
            match self
                .plan
                .inodes
                .get(&ino)
                .and_then(|it| it.contents.as_ref())
            {
                Some(NewContents::Back(contents)) => Some(contents.as_record()),
                Some(NewContents::Merged(_)) => Some(InodeRecord::default()),
                None => {
                    let revived = || self.rows.inodes.get(&ino)?.to_revive().cloned();
                    file(self.tx.view(), entry).await?.or_else(revived)
                }
            },
        )
    }
}
