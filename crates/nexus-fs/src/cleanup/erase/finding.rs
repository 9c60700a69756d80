//! Finds every inode that is, or has ever been, at or below a path that is being erased.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::Range;

use nexus_kernel::{Error, Kind, Result, Revision};

use super::{PAGE, all, is_mounted, parts};
use crate::forks::in_part;
use crate::records::{self, DentryRecord, Ended, InodeRecord, kind_of, unreadable};
use crate::resolve::ROOT_DENTRY;
use crate::types::FileKind;
use crate::view::View;
use crate::{keys, path};

/// The maximum number of names that one erasure examines.
const NAMES_MAX: usize = 1_000_000;

/// An inode at a path.
#[derive(Clone)]
pub(super) struct Named {
    pub path: String,
    pub parent: u64,
    pub dentry: DentryRecord,
    /// The revisions in which the whole path led to this inode.
    pub during: Range<u64>,
}

#[derive(Default)]
pub(super) struct Found {
    /// The inode that most recently had the path itself.
    pub top: Option<Named>,
    /// The files to erase, each with a path that it had.
    pub files: BTreeMap<u64, String>,
    /// Directories and symbolic links, for which only the metadata is erased.
    pub others: BTreeSet<u64>,
    /// The paths of files that are not erased: those that were moved away, and the origins of
    /// forks.
    pub elsewhere: BTreeSet<String>,
}

impl Found {
    /// Searches all revisions up to `until`. A file that had a name below the path at `until` is
    /// included even if it has other names too. The inodes in `kept` live on in other zones, and are left out.
    pub(super) async fn at(
        view: View<'_>,
        path: &str,
        until: Revision,
        kept: &BTreeSet<u64>,
    ) -> Result<Self> {
        let mut pending = vec![Named {
            path: "/".into(),
            parent: 0,
            dentry: ROOT_DENTRY,
            during: 0..until.0 + 1,
        }];
        for name in path::names(path) {
            for directory in std::mem::take(&mut pending) {
                pending.extend(entries(view, &directory, Some(name)).await?);
            }
        }
        let mut found = Self {
            top: pending.iter().max_by_key(|top| top.during.end).cloned(),
            ..Self::default()
        };
        let (mut candidates, mut names) = (Vec::new(), 0);
        while let Some(named) = pending.pop() {
            names += 1;
            if names > NAMES_MAX {
                return Err(Error::limit(
                    "this directory has had more than a million entries; erase its subdirectories one by one",
                ));
            }
            pending.extend(entries(view, &named, None).await?);
            candidates.push((named.dentry.ino, named.path, named.during.end > until.0));
        }
        candidates.retain(|(ino, _, is_current)| *is_current || !kept.contains(ino));
        found.choose(view, candidates, Some(path)).await?;
        Ok(found)
    }

    /// Selects those of some deleted files that have not come back.
    pub(super) async fn among(view: View<'_>, files: &[(u64, String)]) -> Result<Self> {
        let candidates =
            Vec::from_iter(files.iter().map(|(ino, path)| (*ino, path.clone(), false)));
        let mut found = Self::default();
        found.choose(view, candidates, None).await?;
        Ok(found)
    }

    /// Selects some files, whether or not they exist. Each may come with its present path.
    pub(super) async fn exactly(
        view: View<'_>,
        files: BTreeMap<u64, Option<String>>,
    ) -> Result<Self> {
        let (mut found, mut candidates) = (Self::default(), Vec::new());
        for (ino, path) in files {
            let path = path.unwrap_or_else(|| format!("inode {ino}"));
            candidates.push((ino, path, true));
        }
        found.choose(view, candidates, None).await?;
        Ok(found)
    }

    /// Selects the inodes to erase. Each candidate is an inode, a path that it had, and whether it
    /// still had that path at the last revision searched.
    async fn choose(
        &mut self,
        view: View<'_>,
        mut candidates: Vec<(u64, String, bool)>,
        top: Option<&str>,
    ) -> Result<()> {
        let (parts, mut seen) = (parts(view).await?, HashSet::new());
        // Process the candidates that still had their path first.
        candidates.sort_by_key(|(.., is_current)| *is_current);
        while let Some((ino, path, is_current)) = candidates.pop() {
            if !seen.insert(ino) {
                continue;
            }
            let states = states(view, ino).await?;
            let shown = unless_collected(view.shown_inode(ino).await)?;
            let any = states.first().or(shown.as_ref().map(|shown| &shown.record));
            let is_file = any.is_some_and(|state| state.file_kind() == FileKind::File);
            if !is_current
                && let Some(now) = path_now(view, ino).await?
                && !top.is_some_and(|top| path::is_within(&now, top))
            {
                self.elsewhere.extend(is_file.then_some(now));
                continue;
            }
            if states.iter().any(|state| state.external.is_some())
                && path_now(view, ino).await?.is_some()
            {
                return Err(is_mounted().with("path", path));
            }
            let replaced = states.iter().filter_map(|state| state.follows);
            let replaced: BTreeSet<u64> = replaced.map(|replaced| replaced.ino).collect();
            candidates.extend(replaced.into_iter().map(|ino| (ino, path.clone(), false)));
            for counterpart in with_counterparts(view, ino, &parts).await? {
                if !is_file {
                    self.others.insert(counterpart);
                } else if counterpart == ino {
                    self.files.insert(ino, path.clone());
                } else {
                    let place = path_now(view, counterpart).await?;
                    let entry = self.files.entry(counterpart);
                    entry.or_insert_with(|| place.unwrap_or_else(|| path.clone()));
                }
            }
        }
        self.note_origins(view).await
    }

    async fn note_origins(&mut self, view: View<'_>) -> Result<()> {
        for ino in self.files.keys() {
            if let Some(part) = view.part(*ino).await?
                && let origin = part.source_of(*ino)
                && !self.files.contains_key(&origin)
            {
                let then = path_now(view.as_of(part.base()), origin).await?;
                self.elsewhere
                    .extend(path_now(view, origin).await?.or(then));
            }
        }
        Ok(())
    }
}

/// Returns the inode that was at a path in the directory `former` when that was split off.
pub(super) async fn at_split(
    view: View<'_>,
    former: u64,
    revision: u64,
    path: &str,
) -> Result<Option<u64>> {
    let mut named = Named {
        path: "/".into(),
        parent: 0,
        dentry: DentryRecord {
            ino: former,
            ..ROOT_DENTRY
        },
        during: revision..revision + 1,
    };
    for name in path::names(path) {
        match entries(view, &named, Some(name)).await?.pop() {
            Some(entry) => named = entry,
            None => return Ok(None),
        }
    }
    Ok(Some(named.dentry.ino))
}

/// Returns the entries that a directory had while it was at its path, or only those named `only`.
async fn entries(view: View<'_>, directory: &Named, only: Option<&str>) -> Result<Vec<Named>> {
    let (parent, mut entries) = (directory.dentry.ino, Vec::new());
    if kind_of(directory.dentry.kind)? != FileKind::Directory {
        return Ok(entries);
    }
    let mut add = |name: &str, dentry: DentryRecord, since: u64, end: u64| {
        let during = since.max(directory.during.start)..end.min(directory.during.end);
        if dentry.ino != 0 && !during.is_empty() {
            entries.push(Named {
                path: path::join(&directory.path, name),
                parent,
                dentry,
                during,
            });
        }
    };
    // Read the current names first, so that a name that is removed in the meantime is found in
    // history.
    let (names, ended) = match only {
        Some(name) => (
            vec![name.to_owned()],
            keys::dentry_history_after(parent, name, Revision::ZERO),
        ),
        None => (
            names_in(view, parent).await?,
            keys::dentries_history(parent, None),
        ),
    };
    for name in names {
        if let Some((dentry, since)) = unless_collected(view.dentry(parent, &name).await)? {
            add(&name, dentry, since.0, u64::MAX);
        }
    }
    for row in all(view, ended).await? {
        let (name, end) =
            keys::parse_dentry_history(&row.key).ok_or_else(|| unreadable("former name"))?;
        let ended: Ended = records::decode(row.value.bytes)?;
        let since = ended.since;
        add(name, records::decode(ended.into_known())?, since, end.0);
    }
    Ok(entries)
}

pub(super) async fn names_in(view: View<'_>, directory: u64) -> Result<Vec<String>> {
    let (mut names, mut pages) = (Vec::new(), view.child_pages(directory, PAGE));
    while let Some(children) = unless_collected(pages.next_page().await)? {
        names.extend(children.into_iter().map(|child| child.name));
    }
    Ok(names)
}

/// Returns an inode and its counterparts in the forks of its tree, including forks of those forks.
async fn with_counterparts(view: View<'_>, ino: u64, parts: &BTreeSet<u64>) -> Result<Vec<u64>> {
    let mut inodes = vec![ino];
    // A fork's part has a higher number than the parts that it was created from.
    for counterpart in parts.iter().map(|part| in_part(*part, ino)) {
        if let Some(part) = view.part(counterpart).await?
            && inodes.contains(&part.source_of(counterpart))
            && (unless_collected(view.shown_inode(counterpart).await)?.is_some()
                || !states(view, counterpart).await?.is_empty())
        {
            inodes.push(counterpart);
        }
    }
    Ok(inodes)
}

/// Returns the stored states of an inode, oldest first, including the information that remains of
/// collected states.
pub(super) async fn states(view: View<'_>, ino: u64) -> Result<Vec<InodeRecord>> {
    let live = view.get(&keys::inode(ino)).await?;
    let mut states = Vec::new();
    for row in all(view, keys::inode_history_of(ino)).await? {
        let ended: Ended = records::decode(row.value.bytes)?;
        states.push(records::decode(ended.into_known())?);
    }
    if let Some(live) = live.filter(|live| !live.bytes.is_empty()) {
        states.push(records::decode(live.bytes)?);
    }
    Ok(states)
}

/// Returns a path of an inode in this view.
pub(super) async fn path_now(view: View<'_>, ino: u64) -> Result<Option<String>> {
    Ok(unless_collected(view.path_of(ino).await)?.map(|(path, _)| path))
}

/// Treats `NotFound` as an empty result, because retention may have collected what a deleted fork
/// inherited.
pub(super) fn unless_collected<T: Default>(read: Result<T>) -> Result<T> {
    match read {
        Err(error) if error.kind() == Kind::NotFound => Ok(T::default()),
        read => read,
    }
}
