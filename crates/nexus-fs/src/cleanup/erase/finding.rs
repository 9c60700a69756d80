//! Finds every inode that is, or has ever been, at or below a path that is being erased.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ops::Range;

use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_service_api::helpers::none_if;

use super::{PAGE, all, is_mounted, parts};
use crate::forks::{Part, in_part};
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
                let mut path = path_now(view, origin).await?;
                // An update may have brought the file, and another may have taken it away.
                let first = view.tree.first_row(keys::inode_history_of(*ino)).await?;
                let first = first.map(|row| Revision(keys::last_number(&row.key) - 1));
                for at in [None, first, Some(part.since)] {
                    if path.is_none() {
                        let base = view.tree.epoch(&part, at).await?.base;
                        path = path_now(view.as_of(base), origin).await?;
                    }
                }
                self.elsewhere.extend(path);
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
    let names = match only {
        Some(name) => vec![name.to_owned()],
        None => names_in(view, parent).await?,
    };
    let mut current = Vec::new();
    for name in names {
        if let Some((dentry, since)) = unless_collected(view.dentry(parent, &name).await)? {
            let since = named_since(view, parent, dentry, since).await?;
            current.push((name, dentry, since..u64::MAX));
        }
    }
    let mut inherited = Box::pin(once_inherited(view, parent, only)).await?;
    let former = former_names(view, parent, only).await?;
    let known = [&current[..], &inherited[..], &former[..]];
    let pinned = Box::pin(only_pinned(view, directory, only, known)).await?;
    inherited.extend(pinned);
    for (name, dentry, during) in inherited {
        // A file that the fork has never changed has no content of its own.
        if dentry.is_dir() || !states(view, dentry.ino).await?.is_empty() {
            add(&name, dentry, during.start, during.end);
        }
    }
    for (name, dentry, during) in current.into_iter().chain(former) {
        add(&name, dentry, during.start, during.end);
    }
    Ok(entries)
}

/// A name, its entry, and the revisions in which a directory had it.
type Held = (String, DentryRecord, Range<u64>);

/// Returns the names in the history of a directory.
async fn former_names(view: View<'_>, parent: u64, only: Option<&str>) -> Result<Vec<Held>> {
    let ended = match only {
        Some(name) => keys::dentry_history_after(parent, name, Revision::ZERO),
        None => keys::dentries_history(parent, None),
    };
    let mut names = Vec::new();
    for row in all(view, ended).await? {
        let (name, end) =
            keys::parse_dentry_history(&row.key).ok_or_else(|| unreadable("former name"))?;
        let ended: Ended = records::decode(row.value.bytes)?;
        let since = Revision(ended.since);
        let dentry = records::decode(ended.into_known())?;
        let since = named_since(view, parent, dentry, since).await?;
        names.push((name.to_owned(), dentry, since..end.0));
    }
    Ok(names)
}

/// Returns the inherited names that updates have taken from a directory of a fork. Only the origin's
/// history has them.
async fn once_inherited(view: View<'_>, parent: u64, only: Option<&str>) -> Result<Vec<Held>> {
    let (mut forks, mut dir) = (Vec::new(), parent);
    while let Some(part) = view.part(dir).await?
        && view.tree.epoch(&part, None).await?.since != part.since
    {
        let source = part.source_of(dir);
        forks.push((part, dir));
        dir = source;
    }
    let mut names = Vec::new();
    while let Some((part, dir)) = forks.pop() {
        names.extend(former_names(view, part.source_of(dir), only).await?);
        for held in std::mem::take(&mut names) {
            names.extend(as_inherited(view, &part, dir, held).await?);
        }
    }
    Ok(names)
}

/// Returns the names that a directory of an updated fork has in snapshots and other pinned states, unless
/// they are `known`. Retention collects the epochs after such a state, and with them the history of its names.
async fn only_pinned(
    view: View<'_>,
    directory: &Named,
    only: Option<&str>,
    known: [&[Held]; 3],
) -> Result<Vec<Held>> {
    let (parent, mut found) = (directory.dentry.ino, Vec::<Held>::new());
    let Some(part) = view.part(parent).await? else {
        return Ok(found);
    };
    let updated = view.tree.epoch(&part, None).await?.since;
    let since = part.since.max(Revision(directory.during.start));
    let end = updated.min(view.tree.oldest_readable());
    let end = end.min(Revision(directory.during.end));
    if since >= end {
        return Ok(found);
    }
    let mut times = HashMap::<(String, u64), Vec<Range<u64>>>::new();
    for (name, dentry, during) in known.concat() {
        times.entry((name, dentry.ino)).or_default().push(during);
    }
    let mut pins = BTreeSet::new();
    for row in all(view, keys::pins_between(since, end)).await? {
        pins.insert(keys::pinned_revision(&row.key).0);
    }
    // The position in `found` of each entry of the previous pin.
    let mut last = HashMap::<(String, u64), usize>::new();
    for at in pins {
        let (then, previous) = (view.as_of(Revision(at)), std::mem::take(&mut last));
        let names = match only {
            Some(name) => vec![name.to_owned()],
            None => names_in(then, parent).await?,
        };
        for name in names {
            let Some((dentry, _)) = unless_collected(then.dentry(parent, &name).await)? else {
                continue;
            };
            let key = (name, dentry.ino);
            let ranges = times.get(&key).map_or(&[][..], Vec::as_slice);
            if ranges.iter().any(|during| during.contains(&at)) {
                continue;
            }
            let position = previous.get(&key).copied().unwrap_or(found.len());
            match found.get_mut(position) {
                Some((_, _, during)) => during.end = at + 1,
                None => found.push((key.0.clone(), dentry, at..at + 1)),
            }
            last.insert(key, position);
        }
    }
    Ok(found)
}

/// Translates a former name of the origin, if the fork's directory `dir` had it until an update.
async fn as_inherited(view: View<'_>, part: &Part, dir: u64, held: Held) -> Result<Option<Held>> {
    let (name, dentry, during) = held;
    let Some(ino) = part
        .shown(dentry.ino)
        .filter(|_| during.end > part.base().0)
    else {
        return Ok(None);
    };
    let Some(Revision(end)) = view.tree.update_with(part, Revision(during.end)).await? else {
        return Ok(None);
    };
    let before = view.as_of(Revision(end - 1));
    // If that state has been collected, a snapshot may still have an earlier one.
    let was = none_if(Kind::NotFound, before.dentry(dir, &name).await)?;
    let had_it = was.is_none_or(|was| was.is_some_and(|(it, _)| it.ino == ino));
    Ok(had_it.then_some((name, DentryRecord { ino, ..dentry }, during.start..end)))
}

/// Returns since when an entry may have had its name. An inherited name carries the revision of an update
/// of its fork, although a directory can have had entries under it before.
async fn named_since(
    view: View<'_>,
    parent: u64,
    dentry: DentryRecord,
    since: Revision,
) -> Result<u64> {
    if dentry.is_dir()
        && let Some(part) = view.part(parent).await?
        && view.tree.epoch(&part, Some(since)).await?.since == since
    {
        return Ok(part.since.0);
    }
    Ok(since.0)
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
