//! The stage: the changes of a run, as a map from paths to entries. A path without an entry shows
//! the real file.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ffi::OsStr;
use std::ops::Bound;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::file_state::{Body, Content, FileState, is_directory};
use crate::git::layout::{Pin, is_state};
use crate::paths::{self, parent, subtree};
use crate::sqlite;

/// A changed path. `None` means that nothing exists at the path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Entry {
    /// The state of the real file when the run first changed the path.
    pub(crate) before: Option<FileState>,
    pub(crate) now: Option<FileState>,
    /// Whether the real file had changed outside the run by then, without the run seeing that
    /// change. In a run in place, whether `now` may include the user's changes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) stale: bool,
    /// Present if the path is a git repository that the run has pinned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) pin: Option<Box<Pin>>,
    /// Whether the path is an SQLite database, whose real logs the run no longer sees.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) database: bool,
    /// Whether the path is an agent's state that another program has changed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) foreign: bool,
    /// Whether a sandbox in the run has created the path, to mount something on it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) placeholder: bool,
    /// Why an agent's state could not be saved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unsaved: Option<String>,
    /// If the path is a git directory, the references that a run in place has moved.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) moves: Moves,
}

/// The value of a git reference before a run in place first moved it, and now. `None` means that it does not exist.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Move {
    pub(crate) before: Option<String>,
    pub(crate) now: Option<String>,
}

/// Moves by the full names of their references.
pub(crate) type Moves = BTreeMap<String, Move>;

impl Entry {
    pub(crate) fn new(before: Option<FileState>, now: Option<FileState>) -> Self {
        Self {
            before,
            now,
            ..Self::default()
        }
    }

    /// Returns whether the entry only holds on to the state that the run found.
    pub(crate) fn is_untouched(&self) -> bool {
        let content = |state: &Option<FileState>| state.as_ref()?.content();
        let mode = |state: &Option<FileState>| state.as_ref().map(|it| (it.mode, it.uid, it.gid));
        let is_copy = content(&self.now).is_some() && content(&self.before) == content(&self.now);
        self.before == self.now || is_copy && mode(&self.before) == mode(&self.now)
    }

    /// Adds later moves. One that starts elsewhere than the last one ended includes a move by the user.
    pub(crate) fn add_moves(&mut self, later: Moves) {
        for (name, moved) in later {
            let known = self.moves.entry(name).or_insert_with(|| moved.clone());
            self.stale |= known.now != moved.before && known.now != moved.now;
            known.now = moved.now;
        }
    }

    /// In a run in place, returns whether the entry has a file or commits that may be the user's.
    pub(crate) fn has_work_of_user(&self) -> bool {
        let is_file = self.now.as_ref().and_then(FileState::git_mode).is_some();
        self.stale && (is_file || !self.moves.is_empty())
    }

    pub(crate) fn change_at(&self, path: &Path) -> Change {
        Change {
            path: path.to_owned(),
            from: self.before.clone(),
            to: self.now.clone(),
        }
    }
}

/// An update that sets or removes the entry for a path.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Set(
    #[serde(with = "paths::escaped")] pub(crate) PathBuf,
    pub(crate) Option<Entry>,
);

impl Set {
    /// Creates an update. A path that was created and then removed leaves no entry.
    pub(crate) fn new(path: &Path, entry: Entry) -> Self {
        let is_something = entry.before.is_some() || entry.now.is_some();
        Self(path.to_owned(), is_something.then_some(entry))
    }
}

/// The transition of a path from one state to another.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Change {
    #[serde(with = "paths::escaped")]
    pub(crate) path: PathBuf,
    pub(crate) from: Option<FileState>,
    pub(crate) to: Option<FileState>,
}

impl Change {
    /// Returns whether the path was or is a file or a link.
    pub(crate) fn is_of_file(&self) -> bool {
        self.from
            .iter()
            .chain(&self.to)
            .any(|it| it.git_mode().is_some())
    }

    pub(crate) fn creates_directory(&self) -> bool {
        self.from.is_none() && is_directory(self.to.as_ref())
    }

    pub(crate) fn reversed(&self) -> Self {
        Self {
            path: self.path.clone(),
            from: self.to.clone(),
            to: self.from.clone(),
        }
    }

    pub(crate) fn creation(path: &Path, to: FileState) -> Self {
        Self {
            path: path.to_owned(),
            from: None,
            to: Some(to),
        }
    }
}

#[derive(Clone, Default)]
pub(crate) struct Stage {
    entries: BTreeMap<PathBuf, Entry>,
    /// The paths of the entries that have a pin.
    pinned: BTreeSet<PathBuf>,
    names: HashMap<Content, Vec<PathBuf>>,
    /// When an entry was last added to or removed from each directory.
    touched: HashMap<PathBuf, i64>,
    /// For each path updated since the last point, its entry at that point.
    at_point: BTreeMap<PathBuf, Option<Entry>>,
}

impl Stage {
    pub(crate) fn get(&self, path: &Path) -> Option<&Entry> {
        self.entries.get(path)
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = (&PathBuf, &Entry)> {
        self.entries.iter()
    }

    /// Returns the entries at and below a path.
    pub(crate) fn below<'a>(
        &'a self,
        top: &'a Path,
    ) -> impl Iterator<Item = (&'a PathBuf, &'a Entry)> {
        subtree(&self.entries, top)
    }

    /// Returns the pinned repositories that the run has not removed, outermost first.
    pub(crate) fn pins(&self) -> impl Iterator<Item = (&Path, &Pin)> {
        self.pinned.iter().filter_map(|path| {
            let entry = self
                .get(path)
                .filter(|entry| is_directory(entry.now.as_ref()))?;
            Some((path.as_path(), entry.pin.as_deref()?))
        })
    }

    /// Returns whether a path is a state file of a pinned repository, which never shows the real file.
    pub(crate) fn is_pinned(&self, path: &Path) -> bool {
        let mut repositories = self.pinned.iter();
        // Comparing bytes first is much faster than comparing components.
        let may_contain = |top: &Path| {
            path.as_os_str()
                .as_encoded_bytes()
                .starts_with(top.as_os_str().as_encoded_bytes())
        };
        repositories.any(|top| may_contain(top) && path.strip_prefix(top).is_ok_and(is_state))
    }

    /// Returns the pinned database that a path belongs to, or else the path itself.
    pub(crate) fn unit_of<'a>(&self, path: &'a Path) -> &'a Path {
        let is_pinned = |database: &&Path| self.get(database).is_some_and(|it| it.database);
        sqlite::database_of(path).filter(is_pinned).unwrap_or(path)
    }

    /// Returns a path, followed by those of its logs if it is a pinned database.
    pub(crate) fn files_of(&self, unit: &Path) -> Vec<PathBuf> {
        match self.get(unit).is_some_and(|it| it.database) {
            true => sqlite::files_of(unit).into(),
            false => vec![unit.to_owned()],
        }
    }

    /// Returns the names in a directory at or below which there are entries.
    pub(crate) fn children<'a>(&'a self, directory: &'a Path) -> impl Iterator<Item = &'a OsStr> {
        let mut after = directory.to_owned();
        std::iter::from_fn(move || {
            let range = (Bound::Excluded(after.as_path()), Bound::Unbounded);
            let (path, _) = self.entries.range::<Path, _>(range).next()?;
            let name = path.strip_prefix(directory).ok()?.iter().next()?;
            // No name contains a NUL, so this sorts after all descendants of `name` and before
            // its next sibling.
            let mut past = name.to_owned();
            past.push("\0");
            after = directory.join(past);
            Some(name)
        })
    }

    /// Returns a directory for a path that has no entry but has staged files below it. It stands in for a
    /// real directory that was removed outside the run, as `git gc` removes those of objects.
    pub(crate) fn implied_directory(&self, path: &Path) -> Option<FileState> {
        let inside = self.below(path).find_map(|(_, entry)| entry.now.as_ref())?;
        Some(FileState {
            mode: 0o755,
            ..inside.with(Body::Directory)
        })
    }

    /// Returns all paths of a staged content.
    pub(crate) fn names(&self, content: Content) -> &[PathBuf] {
        self.names.get(&content).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn touched(&self, directory: &Path) -> Option<i64> {
        self.touched.get(directory).copied()
    }

    pub(crate) fn set(&mut self, Set(path, entry): Set, at: i64) {
        let content = |entry: Option<&Entry>| entry?.now.as_ref()?.content();
        let (named, is_there) = (
            content(entry.as_ref()),
            entry.as_ref().map(|e| e.now.is_some()),
        );
        let came_with_real = entry.as_ref().is_some_and(|entry| entry.before.is_some());
        match entry.as_ref().is_some_and(|entry| entry.pin.is_some()) {
            true => self.pinned.insert(path.clone()),
            false => self.pinned.remove(&path),
        };
        let old = match entry {
            Some(entry) => self.entries.insert(path.clone(), entry),
            None => self.entries.remove(&path),
        };
        if let Some(content) = content(old.as_ref())
            && let Some(names) = self.names.get_mut(&content)
        {
            names.retain(|name| *name != path);
            if names.is_empty() {
                self.names.remove(&content);
            }
        }
        if let Some(content) = named {
            self.names.entry(content).or_default().push(path.clone());
        }
        // The new entry carries its own modification time.
        self.touched.remove(&path);
        if is_there != Some(old.as_ref().map_or(came_with_real, |old| old.now.is_some())) {
            self.touched.insert(parent(&path).to_owned(), at);
        }
        self.at_point.entry(path).or_insert(old);
    }

    /// Returns the changes relative to the real files as the run found them, sorted by path. Some
    /// changes may have no net effect.
    pub(crate) fn changes(&self) -> impl Iterator<Item = Change> {
        self.entries().map(|(path, entry)| entry.change_at(path))
    }

    /// Returns the changes since the last point.
    pub(crate) fn changes_since_point(&self) -> impl Iterator<Item = Change> {
        self.at_point
            .iter()
            .filter_map(|(path, then)| self.change_from(path, then.as_ref()))
    }

    /// Returns the change from a path's state under the entry `then` to its current state.
    pub(crate) fn change_from(&self, path: &Path, then: Option<&Entry>) -> Option<Change> {
        let (from, to) = match (then.filter(|it| !it.placeholder), self.get(path)) {
            (Some(then), Some(now)) => (&then.now, &now.now),
            (Some(then), None) => (&then.now, &then.before),
            (None, Some(now)) => (&now.before, &now.now),
            (None, None) => return None,
        };
        Some(Change {
            path: path.to_owned(),
            from: from.clone(),
            to: to.clone(),
        })
    }

    pub(crate) fn has_moved_since_point(&self) -> bool {
        let is_only_pinned = |path: &Path, then: &Option<Entry>| {
            then.iter().chain(self.get(path)).all(Entry::is_untouched)
        };
        self.at_point
            .iter()
            .any(|(path, then)| !is_only_pinned(path, then))
    }

    pub(crate) fn mark_point(&mut self) {
        self.at_point.clear();
    }

    /// Returns the updates that turn this stage into `other`, sorted by path.
    pub(crate) fn sets_to(&self, other: &Self) -> Vec<Set> {
        let gone = self.entries().filter(|(path, _)| other.get(path).is_none());
        let differ = other
            .entries()
            .filter(|(path, entry)| self.get(path) != Some(entry));
        let gone = gone.map(|(path, _)| Set(path.clone(), None));
        let mut sets: Vec<_> = gone
            .chain(differ.map(|(path, entry)| Set(path.clone(), Some(entry.clone()))))
            .collect();
        sets.sort_by(|a, b| a.0.cmp(&b.0));
        sets
    }
}
