//! Views of the search catalog, each of which contains only the files that one caller may read.

use std::sync::Arc;

use nexus_api::path::below;
use nexus_fs::{At, FileKind, ListOptions, NamedFile, Session, Stat};
use nexus_kernel::{Result, Revision};
use nexus_ranking::Candidate;
use nexus_service_api::Target;
use tokio::sync::{OwnedRwLockReadGuard, RwLock};

use super::catalog::{Catalog, Directory, Edit, File, Files};
use super::{Content, Index, Read};
use crate::files::if_accessible;

/// The files that one caller may read. A view holds the catalog's read lock, so the catalog cannot
/// change while the view exists.
pub(crate) struct View {
    /// Declared before `catalog`, so that it is dropped before the lock is released.
    pub directory_views: Vec<DirectoryView>,
    /// The reasons why any result from this view is incomplete.
    pub missing: Vec<String>,
    catalog: OwnedRwLockReadGuard<Catalog>,
}

/// The visible files of one directory.
pub(crate) struct DirectoryView {
    files: Arc<Files>,
    /// Whether each file is visible, or `None` if all are.
    seen: Option<Vec<bool>>,
}

/// A file in a view.
#[derive(Clone, Copy)]
pub(crate) struct VisibleFile<'s> {
    pub directory_view: &'s DirectoryView,
    pub name: &'s str,
    pub file: &'s File,
}

impl View {
    pub(crate) fn revision(&self) -> Revision {
        self.catalog.revision
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = VisibleFile<'_>> {
        self.directory_views.iter().flat_map(DirectoryView::files)
    }

    pub(super) fn unfinished(&self, with_vectors: bool) -> Vec<Arc<Content>> {
        let contents = self.files().map(|seen| &seen.file.content);
        contents
            .filter(|content| !content.is_finished(with_vectors))
            .cloned()
            .collect()
    }
}

impl DirectoryView {
    /// Returns the directory's path, which is empty for the root.
    pub(crate) fn directory(&self) -> &str {
        &self.files.directory
    }

    /// Returns an upper bound on the number of visible files.
    pub(crate) fn len(&self) -> usize {
        self.files.by_name.len()
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = VisibleFile<'_>> {
        let all = self.files.by_name.iter().enumerate();
        let seen = all.filter(|(number, _)| self.seen.as_ref().is_none_or(|seen| seen[*number]));
        seen.map(|(_, (name, file))| VisibleFile {
            directory_view: self,
            name,
            file,
        })
    }
}

impl<'s> VisibleFile<'s> {
    pub(crate) fn path(&self) -> String {
        format!("{}/{}", self.directory_view.directory(), self.name)
    }

    pub(crate) fn candidate(&self, read: &'s Read, weight: f32) -> Candidate<'s> {
        Candidate::new(
            &read.digest,
            self.file.content.vectors(),
            &self.file.name,
            weight,
        )
    }
}

impl Index {
    /// Returns the caller's view of the current catalog. The catalog may lag slightly, but current
    /// permissions apply. Paths that do not exist are skipped.
    pub(super) async fn view(&self, files: &Session, paths: &[String]) -> Result<View> {
        let mut places = Vec::new();
        for path in paths {
            places.extend(if_accessible(files.locate(path, At::Latest).await)?);
        }
        let catalog = Arc::clone(&self.catalog).read_owned().await;
        let mut missing = Vec::from_iter(catalog.lack.clone());
        missing.extend(
            self.progress
                .borrow()
                .problem
                .as_ref()
                .map(|why| format!("the index is behind: {why}")),
        );
        missing.extend((catalog.root.ino == 0).then(|| {
            "the index is still being built; try again, or wait for the index".to_owned()
        }));
        missing.extend(
            places
                .iter()
                .filter(|(path, _)| self.skips(path))
                .map(|(path, _)| {
                    format!("{path} is excluded by the setting `search.skip`; use grep")
                }),
        );
        let mut view = View {
            directory_views: Vec::new(),
            missing,
            catalog,
        };
        let tops: Vec<String> = places.iter().map(|(path, _)| path.clone()).collect();
        for (number, (path, inodes)) in places.into_iter().enumerate() {
            // Symbolic links can make two paths resolve to the same place, which must be added only
            // once.
            let covers = |(other, top): (usize, &String)| {
                below(&path, top).is_some_and(|rest| other < number || !rest.is_empty())
            };
            if !tops.iter().enumerate().any(covers) {
                add_visible(
                    files,
                    &view.catalog,
                    &path,
                    inodes,
                    &mut view.directory_views,
                )
                .await?;
            }
        }
        Ok(view)
    }

    /// Returns a view of a past revision. It builds a temporary catalog from what the caller can
    /// list at that revision.
    pub(super) async fn view_at_revision(
        &self,
        files: &Session,
        paths: &[String],
        revision: Revision,
    ) -> Result<View> {
        let (at, mut catalog) = (At::Revision(revision), Catalog::as_of(revision));
        let mut add = |path: String, stat: &Stat| -> Result<()> {
            if let Some(etag) = stat
                .etag
                .filter(|_| stat.kind == FileKind::File && !self.skips(&path))
            {
                let file = self.file(
                    &self.dependencies.history_budget,
                    &path,
                    revision,
                    NamedFile {
                        ino: stat.ino,
                        etag,
                        size: stat.size,
                        modified: stat.modified,
                    },
                )?;
                catalog.apply(Edit::File(path, file));
            }
            Ok(())
        };
        for path in paths {
            let ((path, _), stat) = (
                files.locate(path, at.clone()).await?,
                files.stat(path, at.clone()).await?,
            );
            let mut options = stat.is_dir().then(|| ListOptions {
                at: at.clone(),
                recursive: true,
                details: true,
                ..ListOptions::default()
            });
            while let Some(asked) = options {
                let page = files.list(&path, asked.clone()).await?;
                for entry in page.entries {
                    entry.stat.map_or(Ok(()), |stat| add(entry.path, &stat))?;
                }
                options = page.next.map(|next| ListOptions {
                    cursor: Some(next),
                    ..asked
                });
            }
            add(path, &stat)?;
        }
        let mut directory_views = Vec::new();
        add_subtree(&catalog.root, &mut directory_views);
        Ok(View {
            directory_views,
            missing: Vec::new(),
            catalog: Arc::new(RwLock::new(catalog)).read_owned().await,
        })
    }
}

/// Adds the visible files at or below `path`, without descending into directories that are hidden
/// from the caller.
async fn add_visible(
    files: &Session,
    catalog: &Catalog,
    path: &str,
    inodes: Vec<u64>,
    directory_views: &mut Vec<DirectoryView>,
) -> Result<()> {
    let is_there = |ino: u64| inodes.last() == Some(&ino);
    let Some(top) = catalog.directory(path).filter(|top| is_there(top.ino)) else {
        let (above, name) = path.rsplit_once('/').unwrap_or_default();
        directory_views.extend(catalog.directory(above).map(|above| {
            DirectoryView {
                seen: Some(
                    above
                        .files
                        .by_name
                        .iter()
                        .map(|(other, file)| **other == *name && is_there(file.ino.0))
                        .collect(),
                ),
                files: Arc::clone(&above.files),
            }
        }));
        return Ok(());
    };
    let mut open = vec![(top, inodes)];
    while let Some((directory, inodes)) = open.pop() {
        let above = &*directory.files.directory;
        let target = Target {
            path: if above.is_empty() { "/" } else { above },
            inodes: &inodes,
        };
        if files.sees_all_below(target).await {
            add_subtree(directory, directory_views);
            continue;
        }
        let inner = directory
            .directories
            .iter()
            .map(|(name, inner)| (&**name, inner.ino));
        let entries: Vec<_> = directory
            .files
            .by_name
            .iter()
            .map(|(name, file)| (&**name, file.ino.0))
            .chain(inner)
            .collect();
        let mut seen = files.sees_entries(target, &entries).await?;
        let entered = seen
            .split_off(directory.files.by_name.len())
            .into_iter()
            .zip(directory.directories.values());
        open.extend(
            entered
                .filter(|(is_seen, _)| *is_seen)
                .rev()
                .map(|(_, inner)| (inner, [&inodes[..], &[inner.ino]].concat())),
        );
        directory_views.push(DirectoryView {
            files: Arc::clone(&directory.files),
            seen: Some(seen),
        });
    }
    Ok(())
}

fn add_subtree(top: &Directory, directory_views: &mut Vec<DirectoryView>) {
    let mut open = vec![top];
    while let Some(directory) = open.pop() {
        directory_views.push(DirectoryView {
            files: Arc::clone(&directory.files),
            seen: None,
        });
        open.extend(directory.directories.values().rev());
    }
}
