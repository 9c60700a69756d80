//! Limits an undo to the paths that the caller chose.

use std::collections::{BTreeSet, HashSet};

use nexus_kernel::{Error, Result};

use super::remainder::Remains;
use super::selection::{Act, Selection};
use crate::path;
use crate::session::Session;
use crate::types::At;

const PATHS_MAX: usize = 10_000;

/// Checks the paths to which an undo is limited.
///
/// # Errors
///
/// `InvalidArgument` for a malformed path, and `LimitExceeded` for more than 10,000 paths.
pub fn check_undo_paths(paths: &[String]) -> Result<()> {
    if paths.len() > PATHS_MAX {
        return Err(Error::limit(
            "an undo takes at most 10000 paths; name their directories instead",
        )
        .with("paths", paths.len()));
    }
    paths
        .iter()
        .try_for_each(|one| path::normalize(one).map(drop))
}

/// The paths to which an undo is limited.
pub(super) struct Scope {
    /// A move is selected only if both of its paths are at or below this one.
    prefix: String,
    /// If not empty, only these paths are selected, with the files that were moved to or from them.
    paths: BTreeSet<String>,
}

impl Scope {
    pub(super) fn new(prefix: Option<&str>, paths: &[String]) -> Result<Self> {
        check_undo_paths(paths)?;
        let normal = |path: &str| path::normalize(path).map(str::to_owned);
        Ok(Self {
            prefix: normal(prefix.unwrap_or("/"))?,
            paths: paths.iter().map(|it| normal(it)).collect::<Result<_>>()?,
        })
    }

    /// Makes a prefix that is a file into a chosen path, because a save moves other names onto it.
    pub(super) async fn widen_for_file(&mut self, session: &Session) {
        if let Some((parent, _)) = path::split(&self.prefix).filter(|_| self.paths.is_empty())
            && session
                .lstat(&self.prefix, At::Latest)
                .await
                .is_ok_and(|it| !it.is_dir())
        {
            let parent = parent.to_owned();
            self.paths
                .insert(std::mem::replace(&mut self.prefix, parent));
        }
    }

    pub(super) fn has_prefix(&self, path: &str) -> bool {
        path::is_within(path, &self.prefix)
    }

    /// Returns the outermost path that the caller asked for and that contains this one.
    pub(super) fn root_of(&self, path: &str) -> Option<&str> {
        let above = std::iter::successors(Some(path), |it| Some(path::split(it)?.0));
        let root = match self.paths.is_empty() {
            true => &self.prefix,
            false => above.filter_map(|it| self.paths.get(it)).last()?,
        };
        self.has_prefix(path).then_some(root)
    }

    /// Returns whether the caller asked for paths inside a directory, but not for all of it.
    pub(super) fn lies_below(&self, directory: &str) -> bool {
        // `0` is the character after `/`.
        let mut inside = self
            .paths
            .range(format!("{directory}/")..format!("{directory}0"));
        let contains_prefix = self.prefix != directory && path::is_within(&self.prefix, directory);
        self.root_of(directory).is_none() && (contains_prefix || inside.next().is_some())
    }

    /// Drops the changes outside the chosen paths. `hiding` has the paths below which changes are hidden
    /// from the caller. They are reported only where others are visible, so that no name can be guessed.
    pub(super) fn limit(&self, selection: &mut Selection, hiding: &BTreeSet<&str>) {
        let Selection {
            touches,
            operations,
            partial,
            hidden,
            remaining,
            ..
        } = selection;
        if !hiding.is_empty()
            && touches
                .iter()
                .filter_map(|it| self.root_of(&it.path))
                .any(|it| hiding.contains(it))
        {
            remaining.insert(Remains::Hidden.at(None));
        }
        if self.paths.is_empty() {
            return;
        }
        // An editor writes a temporary file and renames it, so a moved file is followed by inode.
        let moves = touches
            .iter()
            .filter(|it| it.act == Act::Move && self.root_of(&it.path).is_some());
        let moved: HashSet<u64> = moves.map(|it| it.ino).collect();
        let dropped = Vec::from_iter(touches.extract_if(.., |it| {
            !moved.contains(&it.ino) && self.root_of(&it.path).is_none()
        }));
        *operations = touches.iter().map(|it| it.revision).collect();
        partial.extend(dropped.iter().map(|it| it.revision));
        hidden.retain(|_, by| operations.contains(by));
        hidden.extend(
            dropped
                .iter()
                .filter(|it| operations.contains(&it.revision))
                .map(|it| (it.ino, it.revision)),
        );
    }
}
